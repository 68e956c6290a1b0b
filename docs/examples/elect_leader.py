"""Elects a leader that writes with its fencing token: python3 elect_leader.py LOCK KEY"""

import json
import logging
import os
import signal
import socket
import sys
import time
from contextlib import suppress
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent / "../../client/python"))  # Not needed after `pip install`.
from conclave_client import Conclave, ConclaveError, Leader, LockLost

OWNER = f"{socket.gethostname()[:50]}:{os.getpid()}"


def work(cluster: Conclave, leader: Leader, key: str) -> None:
    """Does one step of the leader's work, in less than 4 s. Put yours here."""
    try:
        state = json.dumps({"owner": OWNER, "token": leader.token})
        cluster.put(key, state, content_type="application/json", fence=leader)
    except LockLost:
        print(f"write refused: token {leader.token} is old", flush=True)
    except ConclaveError as error:
        if not error.is_retryable:
            raise
        print(error, file=sys.stderr)


if __name__ == "__main__":
    lock, key = sys.argv[1:] if len(sys.argv) == 3 else sys.exit(__doc__)
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    cluster = Conclave(timeout=2)
    with suppress(KeyboardInterrupt):
        while True:
            with cluster.lead(lock, owner=OWNER) as leader:
                print(f"leading with token {leader.token}", flush=True)
                while leader.is_leading():
                    work(cluster, leader, key)
                    time.sleep(0.5)
                print("stopped leading", flush=True)
