"""Counters, locks with several holders, full quotas, and request ids that belong to a token's name."""

import json
import os
import subprocess
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import patch

from checking import SOON, command, raised, run_checks, wait_until
from conclave_client import Conclave, LockHeld, LockLost, Refused
from conclave_client._transport import Transport

RECIPE = Path(__file__).parent / "../../../docs/examples/elect-leader.mjs"
cluster = Conclave()


def new_token(name: str, permission: str) -> str:
    return command("token", "create", name, permission, "-secret", os.environ["SECRET_FILE"])


def quota(*arguments: str) -> None:
    Path("admin").write_text(new_token("operator", "admin"))
    command("quota", *arguments, "--token", "admin")


@contextmanager
def losing_one_response(meanwhile: Callable[[], object]) -> Iterator[None]:
    exchange, calls = Transport._exchange, [meanwhile]

    def lossy(*arguments: Any) -> object:
        if not calls:
            return exchange(*arguments)
        with suppress(Refused):
            exchange(*arguments)
        calls.pop()()
        raise ConnectionResetError

    with patch.object(Transport, "_exchange", lossy):
        yield
    assert not calls


def check_counters() -> None:
    with ThreadPoolExecutor(4) as pool:
        assert sorted(pool.map(cluster.increment, ["checks/n"] * 20)) == list(range(1, 21))
    assert [cluster.increment("checks/n", -5, request_id="once") for _ in range(2)] == [15, 15]
    assert raised(Refused, lambda: cluster.increment("checks/n", 2**63 - 1)).code == "counter_overflow"
    wrong_numbers: list[Any] = [None, 1.5, "1", True]
    for by in wrong_numbers:
        raised(TypeError, partial(cluster.increment, "checks/n", by))
    assert cluster.increment("checks/n", 0) == 15

    cluster.increment("checks/short", ttl=600)
    assert json.loads(command("get", "checks/short", "--json"))["ttl_ms"] > 0
    cluster.put("checks/text", "hello")
    assert raised(Refused, lambda: cluster.increment("checks/text")).code == "not_a_number"


def check_a_repetition_keeps_the_name_of_its_token() -> None:
    file = Path("renamed")
    file.write_text(new_token("old", "write:checks/"))
    client = Conclave(token_file=file)
    with losing_one_response(lambda: file.write_text(new_token("new", "write:checks/"))):
        assert client.increment("checks/renamed") == 1
    assert client.increment("checks/renamed") == 2
    assert json.loads(command("get", "checks/renamed", "--json"))["modified_by"] == "new"


def check_limits() -> None:
    wrong_limits: list[Any] = [0, 1001, None, 2.5]
    for limit in wrong_limits:
        raised(ValueError, cluster.lead("checks/pool", limit=limit).__enter__)
    with cluster.lead("checks/pool", limit=2, wait=0) as first, cluster.lead("checks/pool", limit=3, wait=0) as second:
        assert first.is_leading() and second.is_leading() and first.token < second.token
        raised(LockHeld, cluster.lead("checks/pool", limit=3, wait=0).__enter__)
        command("unlock", "checks/pool", "--if-token", str(first.token))
        raised(LockLost, lambda: cluster.increment("checks/fenced", fence=first))
        assert cluster.increment("checks/fenced", fence=second) == 1


def check_the_javascript_recipe_takes_a_limit() -> None:
    arguments = ["node", str(RECIPE), "checks/js", "checks/js"]
    wrong = subprocess.run([*arguments, "many"], capture_output=True, check=False, timeout=SOON)
    assert wrong.returncode and b"limit is NaN" in wrong.stderr
    with (
        cluster.lead("checks/js", limit=2) as leader,
        subprocess.Popen([*arguments, "2"], stdout=subprocess.DEVNULL) as js,
    ):
        try:
            wait_until(lambda: cluster.get("checks/js"))
            assert leader.is_leading()
        finally:
            js.terminate()


def check_a_full_quota() -> None:
    quota("set", "checks/full/", "0")
    with losing_one_response(lambda: None):
        refusal = raised(Refused, lambda: cluster.put("checks/full/a", ""))
    assert refusal.code == "quota_exceeded" and refusal.is_retryable
    with cluster.register("checks/full/a", "mine"):
        assert cluster.get("checks/full/a") is None
        quota("rm", "checks/full/")
        wait_until(lambda: cluster.get("checks/full/a"))


run_checks(globals())
