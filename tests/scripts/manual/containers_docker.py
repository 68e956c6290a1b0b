"""The checks of containers.py for `docker run`.

The page's containers and volumes must be named `conclave-…`: that prefix is replaced by the check's own.
"""

import json
import os
import pty
import random
import shlex
import socket
import time
from http.client import HTTPResponse

from containers_cluster import Client, Cluster
from containers_shell import Shell, wait_until

FORMATION_LIMIT_S = 15


def use_engine(shell: Shell, *ports: int) -> None:
    """Refuses ports that are in use, so that no request reaches another program."""
    for port in ports:
        socket.create_server(("", port)).close()
    name = shell.name
    shell.replacements["conclave-"] = f"{name}-"
    shell.prelude += f"""export DOCKER_HOST={shlex.quote(shell.options.docker)} COMPOSE_PROJECT_NAME={name} no_proxy='*'
        sudo() {{ if [ $EUID = 0 ]; then "$@"; else command sudo -n "$@"; fi; }}
        docker() {{
          [ "$1" != run ] || set -- run --label {name} -e CONCLAVE_ENV={name} "${{@:2}}"
          command docker "$@"
        }}\n"""
    shell.run("docker version -f 'Docker {{.Server.Version}}'")
    for image in filter(None, [shell.options.image, shell.options.old_image]):
        shell.output(f"docker image inspect {shlex.quote(image)}")
    containers = f"{{ docker ps -aqf label={name}; docker ps -aqf name={name}; }} | sort -u"
    for listing, removal in [
        (f"docker network ls -qf name={name}", "docker network rm"),
        (f"docker volume ls -qf name={name}", "docker volume rm"),
        (containers, "docker rm -fv"),
    ]:
        assert not shell.output(listing), f"the name {name} is in use"
        shell.cleanup.callback(shell.output, f"{listing} | xargs -r {removal}")
    shell.diagnosis = f"{containers} | xargs -rtn 1 docker logs --tail 100"


def address_of(shell: Shell, container: str) -> str:
    address = shell.output("docker inspect -f '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' " + container)
    assert address, f"{container} has ended"
    return address


def demo(shell: Shell) -> None:
    ports = range(11000, 11003)
    use_engine(shell, *ports)
    client = Client(shell)
    [command] = shell.commands("Run the demo")
    keyboard, terminal = pty.openpty()
    for descriptor in keyboard, terminal:
        shell.cleanup.callback(os.close, descriptor)
    with shell.spawn(command, terminal, None) as process:
        wait_until("sample keys", lambda: all('"key"' in client.call(f"127.0.0.1:{it}/api/keys") for it in ports))
        assert "<html" in client.call("localhost:11000/ui/")
        os.write(keyboard, b"\x03")
        assert process.wait(30) == 0, f"Ctrl-C ended the demo with {process.returncode}"


def one_container(shell: Shell) -> None:
    use_engine(shell, 11000)
    shell.follow("Run one container")
    cluster = Cluster(shell, f"docker exec -i -e CONCLAVE_SECRET=/data/secret {shell.name}-node conclave", 1)
    cluster.add_keys()
    client = Client(shell)
    wait_until("a backup", lambda: "\nconclave_backup_size_bytes" in client.call("localhost:11000/metrics"))
    backup, *restore = shell.commands("Back up and restore one container")
    shell.run(backup)
    assert any(shell.folder.glob("backups/*.backup")), "no scheduled backup was fetched"
    cluster.expect_refusal(restore)
    cluster.expect_restore("restore", restore)
    # The token and the certificate from before the restore still work.
    assert client.call("localhost:11000/api/keys/added-0") == "added-0"


def etcd_port(shell: Shell) -> None:
    use_engine(shell, 2379)
    shell.follow("Publish etcd's port")
    client = Client(shell)
    wait_until("a put", lambda: client.call("localhost:2379/v3/kv/put", '{"key": "YQ==", "value": "Yg=="}'))
    assert shell.output(f"docker exec {shell.name}-etcd conclave get a") == "b"


def five_open(shell: Shell) -> None:
    use_engine(shell)
    command, _ = shell.commands("Run five containers")
    loop, example = shell.commands("Tansu's quick start", "compatibility.md")
    assert loop in command, "compatibility.md has another loop"
    five_containers(shell, command)
    assert shell.output(example).endswith("world")


def five_secured(shell: Shell) -> None:
    use_engine(shell)
    shell.follow("Create a secret")
    _, command = shell.commands("Run five containers")
    five_containers(shell, command)


def five_containers(shell: Shell, command: str) -> None:
    client, names = Client(shell), [f"{shell.name}-{number}" for number in range(1, 6)]

    def start(job: str, script: str) -> tuple[list[str], float]:
        began = time.monotonic()
        shell.run(script)
        nodes = [f"{address_of(shell, it)}:11000" for it in names]
        wait_until("one cluster of five", lambda: all(has_five_voters(client, it) for it in nodes))
        elapsed = time.monotonic() - began
        shell.report(f"{job}: five healthy voters {elapsed:.1f} s after the first command")
        use_as_tansu(client, nodes, job)
        return nodes, elapsed

    before, elapsed = start("start", command)
    assert elapsed <= FORMATION_LIMIT_S, f"the cluster formed after {elapsed:.1f} s"
    volumes = shell.output(f"docker volume ls -qf name={shell.name}").split()
    assert sorted(volumes) == names, f"the containers have the named volumes {volumes}"
    shell.run(f"docker stop {' '.join(names)}")
    # Docker assigns the lowest free address, so a rotation changes all five.
    shift = random.randrange(1, 5)
    after, _ = start("restart", "; ".join(f"docker start {it}" for it in names[shift:] + names[:shift]))
    assert all(old != new for old, new in zip(before, after, strict=True)), f"an address stayed: {before}, {after}"
    assert all(client.call(f"{it}/api/keys/start") == "world" for it in after)


def has_five_voters(client: Client, node: str) -> bool:
    client.call(f"{node}/readyz")
    quorum = json.loads(client.call(f"{node}/api/cluster")).get("quorum")
    return bool(quorum and quorum["voters"] == quorum["healthy"] == 5)


def use_as_tansu(client: Client, nodes: list[str], name: str) -> None:
    watcher, writer, reader, holder, waiter = random.sample(nodes, 5)
    print(f"{watcher=} {writer=} {reader=} {holder=} {waiter=}")
    with client.open(f"{watcher}/api/keys/{name}?stream=true") as stream:
        client.call(f"{writer}/api/keys/{name}", "value=world")
        expect_event(stream, "set")
    assert client.call(f"{reader}/api/keys/{name}") == "world"
    with client.open(f"{holder}/api/locks/{name}") as first:
        expect_event(first, "granted")
        with client.open(f"{waiter}/api/locks/{name}") as second:
            expect_event(second, "not_granted")
            first.close()
            expect_event(second, "granted")


def expect_event(stream: HTTPResponse, name: str) -> None:
    deadline, lines = time.monotonic() + 10, []
    while (line := stream.readline().decode()).split() != ["event:", name]:
        lines.append(line)
        assert line and time.monotonic() < deadline, f"no event `{name}` in {lines}"
