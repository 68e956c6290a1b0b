"""The time limit of `lead`, and writes under `conclave lock`."""

import json
import os
import runpy
import ssl
import subprocess
import sys
import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import redirect_stdout
from functools import partial
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any
from unittest.mock import patch

from checking import SOON, command, raised, run_checks, wait_until, warnings
from conclave_client import (
    Conclave,
    ConditionFailed,
    LockHeld,
    LockLost,
    Refused,
    Unavailable,
)

cluster = Conclave()
PUT: list[Mapping[str, str]] = [{"op": "put", "key": "checks/key", "value": "late"}]
NEVER = [{"key": "checks/absent", "exists": True}]


def check_a_wait_ends_and_leaves_the_queue() -> None:
    with cluster.lead("checks/a", wait=0) as leader, ThreadPoolExecutor() as pool:
        assert leader.is_leading()
        for wait in 0, 0.0001, 1.5:
            began = time.monotonic()
            refusal = pool.submit(raised, LockHeld, cluster.lead("checks/a", wait=wait).__enter__).result()
            assert refusal.code == "lock_held" and wait <= time.monotonic() - began < wait + 3
        wait_until(lambda: json.loads(command("locks", "checks/a", "--json"))["next"] == [], 5)
    with cluster.lead("checks/a", wait=0) as successor:
        assert successor.token > leader.token


def check_a_lock_inside_itself_never_queues() -> None:
    def refusal(client: Conclave, wait: float) -> str:
        return str(raised(LockHeld, client.lead("checks/nested", wait=wait).__enter__))

    def refusal_under(token: int, wait: float) -> str:
        with patch.dict(os.environ, CONCLAVE_LOCK_GUARD=f"checks/nested;token={token}"):
            return refusal(Conclave(), wait)

    with cluster.lead("checks/nested", limit=2) as leader, ThreadPoolExecutor() as pool:
        with cluster.lead("checks/nested", limit=2) as inner:
            assert inner.is_leading()
        assert "surrounding" in refusal(cluster, SOON)
        assert "surrounding" in pool.submit(refusal_under, leader.token, SOON).result()
        # This guard has ended, or is from another cluster.
        assert "surrounding" not in pool.submit(refusal_under, 1, 0.5).result()


def check_a_wait_ends_in_an_outage() -> None:
    away = Conclave("127.0.0.1:1", timeout=0.5)
    for wait in 0, 0.5:
        raised(Unavailable, away.lead("checks/a", wait=wait).__enter__)


def check_threads_have_different_owners() -> None:
    def lead_once() -> None:
        with cluster.lead("checks/b", wait=SOON):
            pass

    def lock() -> Any:
        return json.loads(command("locks", "checks/b", "--json"))

    with ThreadPoolExecutor() as pool:
        with cluster.lead("checks/b"):
            waiter = pool.submit(lead_once)
            wait_until(lambda: lock()["next"])
            holder = lock()["holder"]["owner"]
            assert holder.endswith(f":{os.getpid()}") and lock()["next"][0]["owner"] == f"{holder}#2"
        waiter.result()


def check_candidates_outlast_a_full_queue() -> None:
    def send(method: str, query: str, body: str | None = None) -> Any:
        node.request(method, f"/api/locks?name=checks/c{query}", body, {"Authorization": f"Bearer {token}"})
        return json.load(node.getresponse())

    def lead_once() -> None:
        with cluster.lead("checks/c", wait=2 * SOON):
            pass

    token = Path("token").read_text().strip()
    node = HTTPSConnection(os.environ["CONCLAVE_ADDR"], context=ssl.create_default_context(cafile="ca.pem"))
    claims = [send("POST", "", '{"ttl_ms": 600000, "wait_ms": 1}') for _ in range(1001)]
    recipe = Path(__file__).parent / "../../../docs/examples/elect-leader.mjs"
    with (
        warnings() as log,
        ThreadPoolExecutor() as pool,
        subprocess.Popen(["node", recipe, "checks/c", "checks/c"], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as js,
    ):
        try:
            python = pool.submit(lead_once)
            assert js.stderr and b"overloaded" in js.stderr.readline()
            wait_until(lambda: log)
            node.close()
            for claim in reversed(claims):
                send("DELETE", f"&session={claim.get('lock', claim)['session']}")
            wait_until(lambda: cluster.get("checks/c"))
        finally:
            js.terminate()
        python.result()


def check_the_examples_outlast_a_refused_write() -> None:
    real_lead, checkout = Conclave.lead, Path(__file__).parent / "../../.."
    for example in "client/python/examples/job.py", "docs/examples/elect_leader.py":
        refusals = [Refused(code, {"code": code}) for code in ("disk_full", "quota_exceeded", "memory_full", "forbidden")]
        with (
            patch.object(Conclave, "put", side_effect=refusals),
            patch.object(Conclave, "lead", lambda client, _, **options: real_lead(client, "checks/d", **options)),
            patch("sys.argv", ["", "lock", "key"]),
            redirect_stdout(None),
        ):
            run = partial(runpy.run_path, str(checkout / example), run_name="__main__")
            assert raised(Refused, run).code == "forbidden", example


def check_surrounding_locks() -> None:
    outer, inner = "checks/outer", "checks/inner ä%;"
    for locks, broken in ([inner], inner), ([outer, inner], outer), ([outer, inner], inner):
        # With this TTL, no command notices the broken lock while the program runs.
        commands = [word for lock in locks for word in (os.environ["CONCLAVE"], "lock", lock, "--ttl", "1h", "--")]
        subprocess.run([*commands, sys.executable, __file__, broken], check=False)
        assert cluster.delete("checks/done"), (locks, broken)


def write_under_locks(lock_to_break: str) -> None:
    guarded, unguarded = Conclave(), Conclave(guarded=False)
    revision = guarded.put("checks/key", b"\xff", if_revision=0, ttl=600, content_type="image/png")
    record = guarded.get("checks/key")
    assert record and (record.value, record.revision, record.content_type) == (b"\xff", revision, "image/png")
    raised(ConditionFailed, lambda: guarded.put("checks/key", "", if_value="other"))
    raised(ConditionFailed, lambda: guarded.delete("checks/key", if_revision=revision - 1))
    assert guarded.delete("checks/key") and not guarded.delete("checks/key")
    assert not guarded.transaction(conditions=NEVER, then=PUT, otherwise=[])["succeeded"]

    with guarded.lead("checks/own") as leader:
        guarded.put("checks/key", "kept", fence=leader)
        command("unlock", lock_to_break)
        late_writes: list[Callable[[], object]] = [
            lambda: guarded.put("checks/key", "late"),
            lambda: guarded.put("checks/key", "late", fence=leader),
            lambda: guarded.increment("checks/late"),
            lambda: guarded.delete("checks/key"),
            lambda: guarded.delete("checks/absent"),
            lambda: guarded.transaction(then=PUT),
            lambda: guarded.transaction(then=PUT, otherwise=[]),
            lambda: guarded.transaction(conditions=NEVER, then=[], otherwise=PUT),
            guarded.register("checks/key", "late").__enter__,
        ]
        for write in late_writes:
            raised(LockLost, write)
    assert unguarded.delete("checks/key", if_value="kept")
    unguarded.put("checks/done", "")


if sys.argv[1:]:
    write_under_locks(sys.argv[1])
else:
    run_checks(globals())
