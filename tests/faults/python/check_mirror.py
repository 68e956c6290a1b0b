"""The mapping of a folder, and the end of `follow`."""

import signal
import socket
import sys
import threading
import time
from collections.abc import MutableMapping
from concurrent.futures import ThreadPoolExecutor
from threading import Event

from checking import SOON, raised, run_checks, wait_until, warnings
from conclave_client import Conclave, Refused, Snapshot, Unavailable

cluster = Conclave()


def check_values_and_close() -> None:
    cluster.put("checks/a/text", "ü")
    cluster.put("checks/a/deep/bytes", b"\xff")
    cluster.put("checks/another", "no part of the folder")
    with cluster.mirror("checks/a") as mirror:
        before = mirror.snapshot()
        assert mirror == before == {"text": "ü", "deep/bytes": b"\xff"}
        assert mirror.get("absent", "off") == "off" and not isinstance(mirror, MutableMapping)
        wait_until(lambda: mirror.is_current)
        names = list(mirror.keys())
        revision = cluster.put("checks/a/text", "new")
        wait_until(lambda: mirror.revision == revision)
        assert [mirror[name] for name in names if name == "text"] == ["new"] and before["text"] == "ü"
    assert not mirror.is_current
    wait_until(lambda: threading.active_count() == 1)
    cluster.delete("checks/a/text")
    assert mirror["text"] == "new"


def check_only_a_real_change_is_yielded_and_earlier_results_stay() -> None:
    cluster.put("checks/e/a", "1")
    with cluster.follow("checks/e/") as updates:
        _, first = next(updates)
        cluster.put("checks/e/a", "1")
        revision = cluster.put("checks/e/b", "")
        second = next(updates)
        assert second == (revision, {"checks/e/a": "1", "checks/e/b": ""})
        second[1].clear()
        cluster.delete("checks/e/b")
        assert next(updates)[1] == first == {"checks/e/a": "1"}


def check_every_read_is_one_revision() -> None:
    def write(round_number: int) -> None:
        puts = [{"op": "put", "key": f"checks/b/{round_number}/{it}", "value": str(round_number)} for it in range(100)]
        cluster.transaction(then=[{"op": "delete_prefix", "prefix": f"checks/b/{round_number - 1}/"}, *puts])

    def read() -> None:
        while not is_done.is_set():
            for values in dict(mirror).values(), {**mirror}.values(), mirror.values(), mirror.snapshot().values():
                assert len(values) == 100 and len(set(values)) == 1

    write(0)
    is_done, usual_interval = Event(), sys.getswitchinterval()
    sys.setswitchinterval(1e-5)
    with cluster.mirror("checks/b/") as mirror, ThreadPoolExecutor() as pool:
        readers = [pool.submit(read) for _ in range(2)]
        try:
            for round_number in range(1, 31):
                write(round_number)
            wait_until(lambda: "30/0" in mirror)
        finally:
            is_done.set()
        for reader in readers:
            reader.result()
    sys.setswitchinterval(usual_interval)


def check_a_slow_or_failing_function_delays_nothing() -> None:
    seen, may_return = [], Event()

    def on_change(snapshot: Snapshot) -> None:
        seen.append(snapshot["n"])
        assert may_return.wait(SOON)
        if len(seen) == 1:
            raise RuntimeError("a mistake of the program")

    cluster.put("checks/c/n", "0")
    with warnings() as log, cluster.mirror("checks/c/", on_change=on_change) as mirror:
        cluster.put("checks/c/n", "1")
        wait_until(lambda: seen)
        for value in "234":
            cluster.put("checks/c/n", value)
        wait_until(lambda: mirror["n"] == "4")
        may_return.set()
        wait_until(lambda: len(seen) > 1)
    assert seen == ["1", "4"]
    assert [it.exc_info and it.exc_info[0] for it in log] == [RuntimeError]


def check_a_start_that_cannot_succeed() -> None:
    assert raised(Refused, lambda: cluster.mirror("other/")).code == "forbidden"
    raised(ValueError, lambda: cluster.mirror("checks/", wait=-1))
    away = Conclave("127.0.0.1:1")
    assert "refused" in str(raised(Unavailable, lambda: away.mirror("checks/", wait=1)))
    wait_until(lambda: threading.active_count() == 1)


def check_another_thread_ends_follow() -> None:
    # The silent listener stands for a frozen node, with and without a TLS handshake.
    with socket.create_server(("127.0.0.1", 0)) as silent, ThreadPoolExecutor() as pool:
        frozen = f"127.0.0.1:{silent.getsockname()[1]}"
        for client in cluster, Conclave("127.0.0.1:1"), Conclave(frozen), Conclave(f"http://{frozen}"):
            updates = client.follow("checks/d/")
            loop = pool.submit(list, updates)
            raised(TimeoutError, lambda: loop.result(0.3))  # noqa: B023 - called at once
            began = time.monotonic()
            updates.close()
            loop.result(SOON)
            assert time.monotonic() - began < 1.5, "`close` has not interrupted the wait"


def check_a_signal_handler_ends_follow() -> None:
    for microseconds in range(20, 6000, 20):
        updates = cluster.follow("checks/d/")
        signal.signal(signal.SIGALRM, lambda *_: updates.close())  # noqa: B023 - called in this round
        signal.setitimer(signal.ITIMER_REAL, microseconds / 1e6)
        assert len(list(updates)) <= 1


def check_text_and_data() -> None:
    for value, text in (b"\0\5", "\0\5"), (b"a\xff", "a\ufffd"), (b"", ""):
        cluster.put("checks/record", value)
        record = cluster.get("checks/record")
        assert record and (record.data, record.text) == (value, text)


run_checks(globals())
