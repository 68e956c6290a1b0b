"""Installs the client outside the checkout, and runs both web examples through a leader's kill.

The interpreter needs Flask, gunicorn, FastAPI, uvicorn, mypy and flit_core.
"""

import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from checking import SOON, wait_until
from conclave_client import Conclave

WORKERS = 2
USERS_PROGRAM = """
from conclave_client import Conclave, LockHeld, Mirror, Snapshot

def reload(flags: Snapshot) -> int:
    return flags.revision

cluster = Conclave(guarded=True)
flags: Mirror = cluster.mirror("flags/", on_change=reload, wait=5)
pool: int = int(flags.get("pool", "4"))
if record := cluster.get("address"):
    host: str = record.text.split(":")[0]
    cluster.put("address", record.data + b"0", if_value=record.text)
with cluster.follow("app/") as updates:
    for revision, config in updates:
        print(revision + 1, config.keys())
try:
    with cluster.lead("job", wait=0) as leader, cluster.register("service", "here"):
        cluster.transaction(then=[{"op": "delete", "key": "old"}], fence=leader)
except LockHeld as error:
    print(error.code)
"""


class WebServer:
    """A server on a listening socket that this process has opened, so that no port can collide."""

    def __init__(self, cleanup: ExitStack, command: str) -> None:
        listener = cleanup.enter_context(socket.create_server(("127.0.0.1", 0)))
        self.name, self.port = command.split()[0], listener.getsockname()[1]
        arguments = [sys.executable, "-m", *command.format(fd=listener.fileno()).split()]
        self.process = subprocess.Popen(arguments, pass_fds=[listener.fileno()], stdout=sys.stderr, process_group=0)
        cleanup.callback(self.signal, signal.SIGKILL)
        self.workers: set[int] = set()

    def signal(self, number: int) -> None:
        with suppress(ProcessLookupError):
            os.killpg(self.process.pid, number)

    def ask(self) -> Any:
        connection = HTTPConnection("127.0.0.1", self.port, timeout=SOON)
        connection.request("GET", "/", headers={"Connection": "close"})
        return json.load(connection.getresponse())

    def find_workers(self) -> bool:
        with ThreadPoolExecutor(8) as pool:
            self.workers |= {it["worker"] for it in pool.map(lambda _: self.ask(), range(8))}
        return len(self.workers) == WORKERS

    def wait_for_flag(self, is_on: bool) -> None:
        def has_flag() -> bool:
            with ThreadPoolExecutor(4) as pool:
                for answer in pool.map(lambda _: self.ask(), range(4)):
                    if answer["new_checkout"] == is_on and answer["is_current"]:
                        missing.discard(answer["worker"])
            return not missing

        missing = set(self.workers)
        wait_until(has_flag)


def install() -> None:
    shutil.copytree(os.environ["PYTHONPATH"], "source")
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-index", "--no-build-isolation"]
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", "venv"], check=True)
    packages = next(Path("venv").glob("lib/*/site-packages")).absolute()
    del os.environ["PYTHONPATH"]
    subprocess.run([*pip, "--target", packages, "./source"], check=True)
    for example in Path("source/examples").glob("*_app.py"):
        shutil.copy(example, ".")
    shutil.rmtree("source")

    Path("program.py").write_text(USERS_PROGRAM)
    mypy = [sys.executable, "-m", "mypy", "--strict", "--python-executable=venv/bin/python", "program.py"]
    subprocess.run(mypy, check=True, stdout=sys.stderr)
    os.environ["PYTHONPATH"] = str(packages)


def change_flag(servers: list[WebServer], is_on: bool, situation: str) -> None:
    cluster.put("flags/checkout", "on" if is_on else "off")
    written = time.monotonic()
    for server in servers:
        server.wait_for_flag(is_on)
    took = time.monotonic() - written
    print(f"{situation}, all workers of gunicorn and uvicorn have a change after {took:.2f} s")
    assert took < 1, took


cluster = Conclave()
os.environ["HOME"] = os.getcwd()  # gunicorn and pip write there.
install()
with ExitStack() as cleanup:
    servers = [
        WebServer(cleanup, f"gunicorn --preload --workers {WORKERS} --bind fd://{{fd}} flask_app:app"),
        WebServer(cleanup, f"uvicorn --workers {WORKERS} --fd {{fd}} --no-access-log fastapi_app:app"),
    ]
    for server in servers:
        wait_until(server.find_workers)
    change_flag(servers, True, "in a healthy cluster")
    os.kill(int(os.environ["LEADER_PID"]), signal.SIGKILL)
    change_flag(servers, False, "after the leader's kill")
    for server in servers:
        server.signal(signal.SIGINT)
        assert server.process.wait(10) == 0, server.name
        wait_until(lambda: not any(Path("/proc", str(it)).exists() for it in server.workers))  # noqa: B023
