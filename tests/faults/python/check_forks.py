"""What a forked child can use, and what it must leave to its parent."""

import ctypes
import os
import signal
import time
from contextlib import ExitStack
from functools import partial
from threading import Event

from checking import SOON, assert_succeeds, in_child, raised, run_checks, wait_until
from conclave_client import Conclave, LockHeld

cluster = Conclave()


def check_a_mirror_continues_without_being_read() -> None:
    has_changed = Event()

    def wait_for_change() -> None:
        cluster.put("checks/a/flag", "on")
        assert has_changed.wait(SOON) and mirror["flag"] == "on"
        mirror.close()

    with cluster.mirror("checks/a/", on_change=lambda _: has_changed.set()) as mirror:
        assert_succeeds(in_child(wait_for_change))
        cluster.put("checks/a/flag", "off")
        wait_until(lambda: mirror.get("flag") == "off")


def check_a_fork_without_handlers() -> None:
    def change_and_read() -> None:
        cluster.put("checks/b/flag", "on")
        wait_until(lambda: mirror.get("flag") == "on" and mirror.is_current)

    with cluster.mirror("checks/b/") as mirror:
        # uWSGI forks like this. The mirror's thread must be waiting for its stream, not for the interpreter.
        wait_until(lambda: mirror.is_current)
        time.sleep(0.2)
        assert_succeeds(in_child(change_and_read, ctypes.PyDLL(None).fork))


def check_parent_and_child_share_no_connection() -> None:
    def read_own_key(name: str) -> None:
        for _ in range(200):
            record = cluster.get(f"checks/c/{name}")
            assert record and record.value == name

    def follow_in_child() -> None:
        read_own_key("child")
        cluster.put("checks/c/last", "")
        assert "checks/c/last" in next(updates)[1]
        updates.close()

    with cluster.follow("checks/c/") as updates:
        next(updates)
        for name in "parent", "child":
            cluster.put(f"checks/c/{name}", name)
            next(updates)
        child = in_child(follow_in_child)
        read_own_key("parent")
        assert_succeeds(child)
        assert "checks/c/last" in next(updates)[1]


def check_a_child_that_leaves_the_blocks_releases_nothing() -> None:
    with ExitStack() as blocks:
        leader = blocks.enter_context(cluster.lead("checks/d"))
        blocks.enter_context(cluster.register("checks/d", "here"))
        assert_succeeds(in_child(blocks.close))
        assert leader.is_leading() and cluster.get("checks/d")
        cluster.put("checks/d/fenced", "", fence=leader)
        raised(LockHeld, cluster.lead("checks/d", wait=0).__enter__)


def check_a_child_sees_whether_its_parent_leads() -> None:
    def watch_parent() -> None:
        time.sleep(3.5)  # The deadline at the time of the fork is over.
        assert leader.is_leading()
        cluster.put("checks/e/seen", "")
        wait_until(lambda: cluster.get("checks/e/released"))
        assert not leader.is_leading()

    with cluster.lead("checks/e", ttl=5) as leader:
        child = in_child(watch_parent)
        wait_until(lambda: cluster.get("checks/e/seen"))
    cluster.put("checks/e/released", "")
    assert_succeeds(child)


def check_a_child_renews_nothing_for_its_dead_parent() -> None:
    def hold_fork_and_die() -> None:
        with cluster.lead("checks/f", ttl=2), cluster.register("checks/f", "here", ttl=2):
            cluster.put("checks/f/child", str(in_child(partial(time.sleep, 2 * SOON))))
            os._exit(0)

    assert_succeeds(in_child(hold_fork_and_die))
    orphan = cluster.get("checks/f/child")
    assert orphan
    try:
        with cluster.lead("checks/f", wait=SOON):
            wait_until(lambda: cluster.get("checks/f") is None)
    finally:
        os.kill(int(orphan.text), signal.SIGKILL)


run_checks(globals())
