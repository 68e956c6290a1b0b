"""The checks of containers.py for Compose. Each stays within a new project."""

import time
from ipaddress import IPv4Address

from containers_cluster import Client, Cluster, Writer
from containers_docker import address_of, use_engine
from containers_shell import Shell, wait_until

ETCD_PORTS = range(23790, 23793)


def create_project(shell: Shell) -> None:
    use_engine(shell, *range(11000, 11005), *ETCD_PORTS)
    shell.run("docker compose version")
    shell.follow("Create a secret")
    shell.copy_manifests()


def start(shell: Shell) -> Cluster:
    shell.follow("Start with Compose")
    cluster = Cluster(shell, "docker compose exec -T node{} conclave", 3)
    assert cluster.call(1, "get greeting") == "hello"
    cluster.add_keys()
    return cluster


def run_under_writes(cluster: Cluster, job: str, script: str) -> None:
    addresses = [f"localhost:1100{node}" for node in range(3)]
    cluster.run_under_writes(job, script, Writer(Client(cluster.shell), addresses))


def rollout(shell: Shell) -> None:
    create_project(shell)
    cluster = start(shell)
    shell.uncomment_etcd_port("compose.yaml")
    [command] = shell.commands("Roll out or upgrade with Compose")
    run_under_writes(cluster, "rollout", command)
    for port in ETCD_PORTS:
        assert "etcdserver" in Client(shell).call(f"localhost:{port}/version")
    warnings = [line for line in cluster.call(0, "doctor").splitlines() if line.startswith("warn ")]
    assert not any("addr" in line for line in warnings), warnings


def upgrade(shell: Shell) -> None:
    create_project(shell)
    [command] = shell.commands("Roll out or upgrade with Compose")

    def start_old_version() -> Cluster:
        shell.copy_old_manifest("compose.yaml")
        cluster = start(shell)
        shell.copy_manifests()
        return cluster

    cluster = start_old_version()
    old = cluster.call(0, "--version")
    run_under_writes(cluster, f"upgrade from {old}", command)
    assert all(cluster.call(node, "--version") != old for node in range(3)), f"a node still runs {old}"
    shell.run("docker compose down --volumes")
    cluster = start_old_version()
    shell.run("docker compose up --wait")
    cluster.expect_keys("upgrade of all nodes at once")


def scale(shell: Shell) -> None:
    create_project(shell)
    cluster = start(shell)
    up, down = shell.commands("Scale with Compose")
    cluster.call(0, "members lead node0")
    cluster.size = 5
    run_under_writes(cluster, "3 to 5", up)
    before = [IPv4Address(address_of(shell, f"{shell.name}-node{it}-1")) for it in (3, 4)]
    cluster.call(0, "members lead node4")
    cluster.size = 3
    run_under_writes(cluster, "5 to 3", down)
    cluster.size = 5
    # The two nodes swap their addresses, under the leader that has dialled the earlier ones.
    cluster.call(0, "members lead node0")
    first = "node4" if before[0] < before[1] else "node3"
    run_under_writes(cluster, "3 to 5 again", f"docker compose up --wait {first}\n{up}")


def restore(shell: Shell) -> None:
    create_project(shell)
    shell.edit("compose.yaml", "BACKUP_EVERY: 1h", "BACKUP_EVERY: 10s")
    cluster = start(shell)
    commands = shell.commands("Restore with Compose")
    shell.follow("Back up with Compose")
    # The first block only fetches the scheduled backups.
    cluster.expect_refusal(commands[1:])
    cluster.expect_restore("restore", commands)

    cluster.add_keys()
    earliest = shell.folder / time.strftime("backups/node0-%Y%m%dT%H%M%SZ", time.gmtime(time.time() + 1))

    def fetch_newer_backup() -> object:
        shell.follow("Back up with Compose")
        newest = max(shell.folder.glob("backups/node0-*.backup"), default=earliest)
        return newest > earliest and newest.replace(shell.folder / "conclave.backup")

    wait_until("a scheduled backup", fetch_newer_backup)
    cluster.expect_restore("restore of a scheduled backup", commands)

    cluster.add_keys()
    cluster.expect_keys("before the loss of two volumes")
    shell.run(f"docker compose kill; docker compose rm -f node0 node1; docker volume rm {shell.name}_data{{0,1}}")
    shell.follow("Recover a lost quorum with Compose")
    shell.run(*commands)
    cluster.expect_keys("lost quorum")
