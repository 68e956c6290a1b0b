"""Writes to the cluster of a check of containers.py, and asserts that nothing is lost."""

import json
import ssl
import threading
import time
from http.client import HTTPException, HTTPResponse
from itertools import cycle, pairwise
from urllib.request import HTTPSHandler, ProxyHandler, Request, build_opener

from containers_shell import Shell, wait_until

PAUSE_LIMIT_S = 3


class Client:
    """Uses TLS and the token if the page's commands have created one."""

    def __init__(self, shell: Shell) -> None:
        self.scheme, self.headers, self.tls = "http", {}, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if (token := shell.folder / "token").exists():
            self.scheme = "https"
            self.tls.load_verify_locations(shell.folder / "ca.pem")
            self.headers = {"Authorization": f"Bearer {token.read_text().strip()}"}
        self.opener = build_opener(ProxyHandler({}), HTTPSHandler(context=self.tls))

    def open(self, url: str, body: str | None = None) -> HTTPResponse:
        request = Request(f"{self.scheme}://{url}", body.encode() if body else None, self.headers)
        response: HTTPResponse = self.opener.open(request, timeout=10)
        return response

    def call(self, url: str, body: str | None = None) -> str:
        with self.open(url, body) as response:
            return response.read().decode()


class Writer(threading.Thread):
    """Puts one key at a time, each on a new connection. After an error, it takes the next address."""

    def __init__(self, client: Client, addresses: list[str]) -> None:
        super().__init__(daemon=True)
        self.client, self.addresses, self.done = client, cycle(addresses), threading.Event()
        self.acknowledged: dict[str, float] = {}
        self.failures = 0

    def run(self) -> None:
        address = next(self.addresses)
        while not self.done.wait(0.1):
            key = f"steady-{time.monotonic_ns()}"
            try:
                self.client.call(f"{address}/api/keys/{key}", f"value={key}")
                self.acknowledged[key] = time.monotonic()
            except (OSError, HTTPException) as error:
                print(time.strftime("%T"), f"a write to {address} failed: {error}")
                self.failures += 1
                address = next(self.addresses)

    def await_write(self) -> None:
        count = len(self.acknowledged)
        wait_until("an acknowledged write", lambda: len(self.acknowledged) > count)


class Cluster:
    """Compares the nodes with the writes that they have acknowledged."""

    def __init__(self, shell: Shell, program: str, size: int) -> None:
        """`program` runs `conclave` in the container whose number replaces `{}`."""
        self.shell, self.program, self.size = shell, program, size
        self.keys: set[str] = set()

    def call(self, node: int, arguments: str) -> str:
        return self.shell.output(f"{self.program.format(node)} {arguments}")

    def is_whole(self) -> bool:
        # Exit code 1 means that the cluster is not healthy.
        status = json.loads(self.call(0, "status --json || [ $? = 1 ]"))
        return bool(len(status["members"]) == status["quorum"]["voters"] == status["quorum"]["healthy"] == self.size)

    def add_keys(self) -> None:
        keys = [f"added-{len(self.keys) + number}" for number in range(100)]
        (self.shell.folder / "keys").write_text("".join(json.dumps({"key": it, "value": it}) + "\n" for it in keys))
        self.call(0, "import - < keys")
        self.keys.update(keys)

    def expect_keys(self, job: str) -> None:
        wait_until(f"exactly {self.size} healthy voters", self.is_whole)
        for node in range(self.size):
            entries = map(json.loads, self.call(node, "export --level consistent").splitlines())
            lost = self.keys - {it["key"] for it in entries if "key" in it and it["value"] == it["key"]}
            assert not lost, f"{job}: node {node} lacks {len(lost)} keys, such as {min(lost)}"
        self.shell.report(f"{job}: all {len(self.keys)} keys on {self.size} of {self.size} nodes")

    def run_under_writes(self, job: str, script: str, writer: Writer) -> None:
        """Acknowledged writes enclose the job, so that no pause is cut short."""
        writer.start()
        try:
            writer.await_write()
            self.shell.run(script)
            wait_until(f"exactly {self.size} healthy voters", self.is_whole)
            writer.await_write()
        finally:
            writer.done.set()
        writer.join()
        self.keys.update(writer.acknowledged)
        times = list(writer.acknowledged.values())
        pause, began = max((later - earlier, earlier - times[0]) for earlier, later in pairwise(times))
        self.shell.report(
            f"{job}: {len(times)} writes in {times[-1] - times[0]:.0f} s, {writer.failures} failed, "
            f"longest pause {pause:.2f} s (after {began:.0f} s)"
        )
        self.expect_keys(job)
        assert pause <= PAUSE_LIMIT_S, f"{job}: writes paused for {pause:.2f} s"

    def expect_refusal(self, restore: list[str]) -> None:
        """A reader who overlooks that the verification has failed must lose nothing."""
        file = self.shell.folder / "conclave.backup"
        whole = file.read_bytes()
        file.write_bytes(whole[: len(whole) // 2])
        for script in restore:
            assert not self.shell.attempt(script), "a damaged backup was accepted"
        file.write_bytes(whole)
        self.expect_keys("damaged backup refused")

    def expect_restore(self, job: str, restore: list[str]) -> None:
        """Deletes the keys first, so that they can only come from the backup."""
        self.call(0, "del --prefix added-")
        self.shell.run(*restore)
        self.call(0, "ready --wait 1m")
        self.expect_keys(job)
