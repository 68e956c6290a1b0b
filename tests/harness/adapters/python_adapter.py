"""Does a job with the Python client, for the table in `tests/faults/clients`: python_adapter.py JOB NAME ID

`tests/faults/clients/adapter.rs` describes the output.
"""

import logging
import os
import signal
import sys
import time
from collections.abc import Mapping
from threading import Lock
from typing import Any, NoReturn

from conclave_client import Conclave, ConclaveError, Leader, LockLost

STEP = 0.5
job, name, own_id = sys.argv[1:]


class WorkFailed(BaseException):
    """An exception in the program's own work."""


def fail(*_: object) -> NoReturn:
    raise WorkFailed


def say(text: str) -> None:
    os.write(1, f"{own_id} {text}\n".encode())


def show(revision: int, values: Mapping[str, str | bytes]) -> None:
    marks = sorted((key, value) for key, value in values.items() if not key.startswith("f"))
    words = [f"{key}={(value.encode() if isinstance(value, str) else value).hex()}" for key, value in marks]
    say(" ".join(["state", str(revision), str(len(values)), *words]))


def follow() -> None:
    for revision, values in Conclave().follow(name):
        show(revision, {key.removeprefix(name): value for key, value in values.items()})


def mirror() -> None:
    showing, shown = Lock(), []

    def on_change(snapshot: Any) -> None:
        with showing:
            shown.append(snapshot.revision)
            show(snapshot.revision, snapshot)

    flags = Conclave().mirror(name, on_change=on_change)
    try:
        was_current = None
        while True:
            with showing:
                if not shown and len(first := flags.snapshot()):
                    shown.append(first.revision)
                    show(first.revision, first)
            if (is_current := flags.is_current) != was_current:
                say(f"current {'yes' if is_current else 'no'}")
            was_current = is_current
            time.sleep(0.1)
    finally:
        flags.close()


def work(writer: Conclave, leader: Leader) -> None:
    try:
        writer.put(name, str(leader.token), fence=leader)
        say("wrote")
    except LockLost:
        say("refused")
    except ConclaveError:
        pass
    time.sleep(STEP)


def lead() -> None:
    cluster, writer = Conclave(), Conclave(timeout=1.5)
    options: dict[str, Any] = {"limit": int(limit)} if (limit := os.environ.get("LOCK_LIMIT")) else {}
    while True:
        with cluster.lead(name, **options) as leader:
            say(f"leading {leader.token}")
            try:
                while leader.is_leading():
                    work(writer, leader)
            except (KeyboardInterrupt, WorkFailed):
                time.sleep(2 * STEP)
                raise
            finally:
                say("stopped")


def register() -> None:
    with Conclave().register(name, own_id):
        say("serving")
        while True:
            time.sleep(STEP)


logging.basicConfig(level=logging.INFO, format="%(levelname)s %(message)s")
signal.signal(signal.SIGTERM, signal.default_int_handler)
signal.signal(signal.SIGUSR2, fail)
try:
    {"follow": follow, "mirror": mirror, "lead": lead, "register": register}[job]()
except KeyboardInterrupt:
    pass
except WorkFailed:
    sys.exit(3)
except Exception as error:
    say(f"error {error!r}")
    raise
