"""Elects a leader that writes with its fencing token: python3 elect_leader.py LOCK KEY"""

import json
import os
import signal
import socket
import ssl
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.client import HTTPException
from pathlib import Path
from threading import Event
from typing import Any
from urllib.error import HTTPError
from urllib.parse import quote
from urllib.request import Request, urlopen
from uuid import uuid4

ADDRESSES = [it.strip().rstrip("/") for it in os.getenv("CONCLAVE_ADDR", "localhost:11000").split(",")]
TOKEN_FILE = os.getenv("CONCLAVE_TOKEN_FILE")
LOGIN = {"Authorization": f"Bearer {Path(TOKEN_FILE).read_text().strip()}"} if TOKEN_FILE else {}
NODES = [it if "://" in it else f"{'https' if LOGIN else 'http'}://{it}" for it in ADDRESSES]
TLS = ssl.create_default_context(cafile=os.getenv("CONCLAVE_CACERT"))
LOCK, KEY = [quote(it, safe="") for it in sys.argv[1:]] if len(sys.argv) == 3 else sys.exit(__doc__)
OWNER = f"{socket.gethostname()[:50]}:{os.getpid()}"
TTL = 10  # Seconds, as are the next two.
TIMEOUT = 3
MARGIN = 4  # Leading stops this long before the TTL ends. One step of work must take less.

node_index = 0
grant = (0, 0.0)  # The fencing token, and the monotonic time until which this process may lead.
stopping = Event()


def call(method: str, path: str, body: object, headers: dict[str, str]) -> tuple[int, Any]:
    """Returns the status and the answer. After status 0 the outcome is unknown, and the next node is used."""
    global node_index
    index = node_index
    data = json.dumps(body).encode() if body is not None else None
    request = Request(NODES[index] + path, data, {"Content-Type": "application/json", **LOGIN, **headers}, method=method)
    try:
        try:
            return 200, json.load(urlopen(request, timeout=TIMEOUT, context=TLS))
        except HTTPError as error:
            text = error.read().decode()
            if error.code in (409, 412, 423):
                return error.code, json.loads(text)
            if error.code >= 500 or error.code in (408, 429) or '"read_only"' in text:
                raise
            raise RuntimeError(f"{NODES[index]}: {error.code} {text}") from None
    except (OSError, HTTPException, ValueError) as error:
        print(f"{NODES[index]}: {error}", file=sys.stderr)
        node_index = (index + 1) % len(NODES)
        return 0, None


def campaign() -> None:
    """Queues for the lock, renews it, and releases it at the end."""
    global grant
    session, request_id = None, str(uuid4())
    while not stopping.is_set():
        sent = time.monotonic()  # The TTL can start long before the answer arrives.
        claim = {"owner": OWNER, "ttl_ms": TTL * 1000, "wait_ms": 1000, "session": session}
        # If an answer is lost, Idempotency-Key keeps the retry from creating a second session.
        status, answer = call("POST", f"/api/locks/{LOCK}", claim, {} if session else {"Idempotency-Key": request_id})
        if status == 200:
            session, grant = answer["session"], (answer["token"], sent + TTL - MARGIN)
        elif status:  # 423 has a waiter's session. After 409 the session is gone.
            session, grant, request_id = answer.get("lock", {}).get("session"), (0, 0.0), str(uuid4())
        stopping.wait(2 if status == 200 else 0.25)
    for _ in NODES:
        if not session or call("DELETE", f"/api/locks/{LOCK}?session={session}", None, {})[0]:
            break


def work(token: int) -> None:
    """Does one step of the leader's work. Put yours here."""
    global grant
    fence = {"Conclave-Lock": f"{LOCK};token={token}"}
    if call("PUT", f"/api/keys?key={KEY}", {"owner": OWNER, "token": token}, fence)[0] in (412, 423):
        print(f"write refused: token {token} is old", flush=True)
        grant = (0, 0.0)


signal.signal(signal.SIGTERM, signal.default_int_handler)
with ThreadPoolExecutor() as pool, suppress(KeyboardInterrupt):
    try:
        election, previous = pool.submit(campaign), None
        while not election.done():
            granted, deadline = grant
            token = granted if time.monotonic() < deadline else None
            if token != previous:
                print(f"leading with token {token}" if token else "stopped leading", flush=True)
            if token:
                work(token)
            previous = token
            time.sleep(0.5)
        election.result()
    finally:
        stopping.set()  # The lock is released only after the work has stopped.
