"""Checks "Addresses without flags" (docs/reference/cluster.md) and "Move a node to another address" (docs/cluster.md).

Each node has a network namespace and the variables of packaging/Containerfile, as in a container.

In an empty directory: CONCLAVE=/path/to/conclave unshare -rnpf --mount-proc python3 SCRIPT SCENARIO
"""

import http.client
import json
import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

from hosts import PATH, Host, hosts_file, start_bridge
from pages import REPOSITORY, shell, wait_for

IMAGE = dict(re.findall(r"(CONCLAVE_\w+)=(\S+)", (REPOSITORY / "packaging/Containerfile").read_text()))
DISCOVER = "-secure=false -discover mdns"


class Machine(Host):
    def __init__(self, number: int) -> None:
        super().__init__(f"c{number}", number)
        self.log = self.root / "log"

    def launch(self, arguments: str, **variables: str) -> None:
        """Starts the program. An empty variable counts as unset, so the data directory is the default one."""
        command = ["nsenter", f"-t{self.holder.pid}", "-n", "-u", os.environ["CONCLAVE"], *arguments.split()]
        settings = {"PATH": PATH, "TMPDIR": str(self.root), **IMAGE, "CONCLAVE_DATA_DIR": "", **variables}
        with self.log.open("w") as log:
            self.process = subprocess.Popen(command, env=settings, cwd=self.root, stdout=log, stderr=log)

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait()

    def inside(self, command: str) -> str:
        return shell(f"nsenter -t {self.holder.pid} -n {command}")

    def move(self, number: int) -> None:
        self.address = f"10.98.0.{number}"
        self.inside("ip -4 address flush dev eth0")
        self.inside(f"ip address add {self.address}/24 dev eth0")
        self.inside("ip neighbour flush all")
        shell("ip neighbour flush all")

    def ask(self, path: str, body: str | None = None, port: int = 11000) -> str | None:
        """Returns the body of a successful answer."""
        link = http.client.HTTPConnection(self.address, port, timeout=5)
        try:
            link.request("GET" if body is None else "POST", path, body)
            answer = link.getresponse()
            return answer.read().decode() if answer.status < 300 else None
        except OSError:
            return None
        finally:
            link.close()

    def status(self) -> dict[str, Any]:
        return json.loads(self.ask("/api/status") or "{}")

    def wait_for_log(self, text: str) -> None:
        wait_for(f"`{text}` in the log of {self.name}", lambda: text in self.log.read_text())

    def wait_for_voters(self, addresses: list[str]) -> None:
        def has_them() -> bool:
            status = self.status()
            voters = sorted(it["http"] for it in status.get("members", []) if it["voter"])
            return voters == sorted(addresses) and bool(status["leader"]) and not status.get("joint")

        wait_for(f"the voters {addresses} on {self.name}", has_them)


def wait_for_cluster(machines: list[Machine]) -> None:
    for machine in machines:
        machine.wait_for_voters([f"{it.address}:11000" for it in machines])


def discovery() -> None:
    """Equal command lines form one cluster, which survives new addresses and swapped ones."""
    machines = [Machine(number) for number in (1, 2, 3)]
    for count, machine in enumerate(machines, 1):
        machine.launch(f"{DISCOVER} -expect 1")
        wait_for_cluster(machines[:count])
    names = [machine.status()["node"] for machine in machines]
    assert all(re.fullmatch(r"c\d-[0-9a-f]{6}", name) for name in names), names
    wait_for("a write", lambda: machines[0].ask("/api/keys/hello", "world"))
    for numbers in (11, 12, 13), (12, 13, 11):
        for machine in machines:
            machine.process.kill()
            machine.process.wait()
        for machine, number in zip(machines, numbers, strict=True):
            machine.move(number)
        for machine in machines:
            machine.launch(f"{DISCOVER} -expect 1")
        wait_for_cluster(machines)
        assert [machine.status()["node"] for machine in machines] == names
    wait_for("the key", lambda: machines[2].ask("/api/keys/hello") == "world")
    assert [it.name for it in (machines[0].root / "data").iterdir()] == ["localhost_12000"]


def listed() -> None:
    """Each node advertises its own entry of a shared list."""
    machines = [Machine(1), Machine(2)]
    Path("names").write_text(hosts_file([*machines]))
    shell("mount --bind names /etc/hosts")
    for machine in machines:
        machine.launch("-insecure -cluster c1:11000,c2:11000")
    machines[0].wait_for_voters(["c1:11000", "c2:11000"])


def plain_first() -> None:
    """A first node without flags is found at its listed address, but not by discovery."""
    first, second = Machine(1), Machine(2)
    for number in 12, 22:
        second.move(number)
        first.launch("-insecure")
        second.launch(f"-insecure -join {first.address}:11000")
        second.wait_for_voters(["localhost:11000", f"{second.address}:11000"])
        first.stop()
        second.stop()
    first.launch(DISCOVER + " -haddr :11000")
    first.wait_for_log("is up")
    second.launch(f"{DISCOVER} -expect 1 new")
    second.wait_for_log("advertises a cluster at localhost:12000")


def returning() -> None:
    """A member returns at a new address, to a leader that it has never seen, and once without its flags."""
    machines = first, second, away, late = [Machine(number) for number in (1, 2, 3, 4)]
    join = f"-insecure -join {first.address}:11000"
    first.launch(f"-insecure -haddr {first.address}:11000 -raddr {first.address}:12000")
    second.launch(join)
    away.launch(join)
    wait_for_cluster(machines[:3])
    away.stop()
    late.launch(f"{join} -id late")
    wait_for("the promotion", lambda: first.ask("/api/cluster/members/late/promote", "") or is_voter(late))
    wait_for("the handover", lambda: late.ask("/api/cluster/transfer", '{"to": "late"}'))
    away.move(13)
    away.launch(join)
    wait_for_cluster(machines)

    away.stop()
    away.launch("-insecure", CONCLAVE_HLISTEN="", CONCLAVE_RLISTEN="")
    first.wait_for_voters(["localhost:11000", *(f"{it.address}:11000" for it in (first, second, late))])
    away.stop()
    away.launch(join)
    wait_for_cluster(machines)

    away.stop()
    away.inside("ip address add 10.97.0.1/24 dev eth0")
    away.inside("ip address add 10.96.0.1/24 dev eth0")
    away.inside(f"ip address delete {away.address}/24 dev eth0")
    away.launch(join)
    away.wait_for_log("several addresses (10.96.0.1, 10.97.0.1): set -haddr and -raddr")
    assert away.process.wait(30) == 1, "a member must not fall back to localhost"


def is_voter(machine: Machine) -> bool:
    status = machine.status()
    return any(it["voter"] and it["id"] == status["id"] for it in status.get("members", []))


def loopback() -> None:
    """A cluster on loopback stays there, and so does a new node that cannot choose."""
    machine = Machine(1)
    machine.launch("-insecure -haddr :11001 -raddr :12001", CONCLAVE_HLISTEN="", CONCLAVE_RLISTEN="")
    for flags in "-insecure -join :11001", DISCOVER:
        machine.launch(flags)
        machine.wait_for_voters(["localhost:11000", "localhost:11001"])
        assert json.loads(machine.ask("/api/cluster/here") or "")["raft"] == "localhost:12000"
        machine.stop()
    machine.inside("ip address add 10.97.0.1/24 dev eth0")
    machine.launch(f"{DISCOVER} new")
    machine.wait_for_log("reachable; this machine has several addresses (10.97.0.1, 10.98.0.1): set -haddr")


def ports() -> None:
    """Only in the image, the etcd port and the demo can be reached from outside."""
    machine = Machine(1)
    for address, in_image, is_open in (":2379", "true", True), ("localhost:2379", "true", False), (":2379", "", False):
        machine.launch(f"-secure=false -inmem -etcd-addr {address}", CONCLAVE_IN_IMAGE=in_image, PORT="80")
        machine.wait_for_log("etcd's API is at")
        assert bool(machine.ask("/version", port=2379)) == is_open, (address, in_image)
        assert ("-hlisten [::]:80" in machine.log.read_text()) == bool(in_image)
        machine.stop()
    for in_image in "true", "":
        machine.launch("demo", CONCLAVE_IN_IMAGE=in_image)
        machine.wait_for_log("is the leader")
        assert bool(machine.status()) == bool(in_image)
        public = "curl -s --noproxy '*' -H 'X-Forwarded-For: 203.0.113.7' localhost:11000/api/status"
        assert "is a public address" in machine.inside(public)
        assert ("kill -9" in machine.log.read_text()) != bool(in_image)
        machine.stop()


if __name__ == "__main__":
    start_bridge()
    try:
        {it.__name__: it for it in (discovery, listed, plain_first, returning, loopback, ports)}[sys.argv[1]]()
    finally:
        print(shell("tail -v -n 30 */log"))
