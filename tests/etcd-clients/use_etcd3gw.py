"""Uses keys, leases, locks and watches through etcd3gw. The arguments are the ports of two nodes."""

import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from etcd3gw.client import Etcd3Client


def same(what: str, expected: object, found: object) -> None:
    if expected != found:
        sys.exit(f"FAIL: {what}: expected {expected!r}, found {found!r}")
    print(f"ok: {what}", flush=True)


def within(seconds: int, what: str, is_done: Callable[[], bool]) -> None:
    deadline = time.monotonic() + seconds
    while not is_done():
        if time.monotonic() > deadline:
            sys.exit(f"FAIL: {what}: not within {seconds} s")
        time.sleep(0.1)
    print(f"ok: {what}", flush=True)


def keys(one: Etcd3Client, other: Etcd3Client) -> None:
    same("members", 3, len(one.members()))
    same("status", "3.", one.status()["version"][:2])
    same("an absent key", [], one.get("/k/a"))
    binary = bytes(range(256))
    for key, value in [("/k/b", binary), ("/k/a", b"a1"), ("/k/c", b"c1")]:
        one.put(key, value)
    same("a binary value, at another node", [binary], other.get("/k/b"))
    same("create only once", [True, False], [one.create("/k/d", it) for it in "12"])
    same("replace", [True, False], [one.replace("/k/a", "a1", it) for it in "23"])
    found = one.get_prefix("/k/", sort_order="descend", sort_target="key")
    same("a sorted prefix", [b"1", b"c1", binary, b"2"], [it for it, _ in found])
    same("version", "2", one.get("/k/a", metadata=True)[0][1]["version"])
    same("delete", [True, False], [one.delete("/k/a"), one.delete("/k/a")])
    one.delete_prefix("/k/")
    same("delete a prefix", [], other.get_prefix("/k/"))


def leases(one: Etcd3Client, other: Etcd3Client) -> None:
    lease = one.lease(ttl=60)
    one.put("/l/a", "x", lease=lease)
    same("a lease's keys", [b"/l/a"], lease.keys())
    same("time to live", True, 40 < lease.ttl() <= 60)
    same("refresh", 60, lease.refresh())
    lease.revoke()
    same("revoke", [], other.get("/l/a"))
    same("refresh after the end", -1, lease.refresh())


def locks(one: Etcd3Client, other: Etcd3Client) -> None:
    first, second = one.lock("job", ttl=60), other.lock("job", ttl=3)
    same("one holder", [True, False], [first.acquire(), second.acquire()])
    same("who holds it", [True, False], [first.is_acquired(), second.is_acquired()])
    same("only the holder releases", [False, True], [second.release(), first.release()])
    same("the next holder", [True, False], [second.acquire(), first.acquire()])
    within(15, "a lock ends with its TTL", first.acquire)
    first.release()

    def count(client: Etcd3Client) -> None:
        for _ in range(5):
            lock = client.lock("counter", ttl=60)
            while not lock.acquire():
                time.sleep(0.02)
            client.put("/counter", str(int(client.get("/counter")[0]) + 1))
            lock.release()

    one.put("/counter", "0")
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(count, [one, other, one, other]))
    same("no update is lost under the lock", [b"20"], one.get("/counter"))


def watches(one: Etcd3Client, other: Etcd3Client) -> None:
    one.put("/w/a", "1")
    start = int(one.get("/w/a", metadata=True)[0][1]["mod_revision"])
    events, cancel = other.watch_prefix("/w/", start_revision=start)
    one.put("/elsewhere", "x")
    # Longer than one read of the socket: etcd3gw needs each message in one HTTP chunk.
    long = b"x" * 100_000
    one.put("/w/b", long)
    one.delete("/w/a")
    one.put("/w/c", "3", lease=one.lease(ttl=2))
    for what, expected in [
        ("an earlier put", (None, b"/w/a", b"1")),
        ("a long value", (None, b"/w/b", long)),
        ("a delete", ("DELETE", b"/w/a", None)),
        ("a put under a lease", (None, b"/w/c", b"3")),
        ("an expiry", ("DELETE", b"/w/c", None)),
    ]:
        event = next(events)
        found = (event.get("type"), event["kv"]["key"], event["kv"].get("value"))
        same(f"a watch sees {what}", expected, found)
    cancel()
    with ThreadPoolExecutor(1) as pool:
        once = pool.submit(other.watch_once, "/w/once", timeout=20)
        within(
            20, "a watch from now on", lambda: one.put("/w/once", "4") and once.done()
        )
    same("its event", b"4", once.result()["kv"]["value"])


def main() -> None:
    # Without `api_path`, the client asks the server for its version.
    one, other = (
        Etcd3Client("127.0.0.1", int(port), timeout=20, api_path=None)
        for port in sys.argv[1:]
    )
    for check in (keys, leases, locks, watches):
        check(one, other)


if __name__ == "__main__":
    main()
