"""Runs the services of packaging/compose.yaml without Docker, as `docker-compose config` resolves them.

A container is a host with a read-only root, its volumes and its secret. The user, the variables and
the folders are those of packaging/Containerfile. The operator's commands are those of docs/docker.md.

As root, in an empty directory: CONCLAVE=/path/to/conclave unshare -npf --mount-proc python3 SCRIPT
"""

import os
import re
import subprocess
from pathlib import Path
from typing import Any

import yaml  # type: ignore[import-untyped]
from hosts import PATH, Host, hosts_file, start_bridge
from pages import REPOSITORY, TIMEOUT_S, blocks, shell, wait_for

RECIPE = (REPOSITORY / "packaging/Containerfile").read_text()
USER = re.findall(r"USER (.*)", RECIPE)[0]


class Container(Host):
    def __init__(self, name: str, number: int, project: dict[str, Any]) -> None:
        super().__init__(name, number)
        self.service, self.secrets = project["services"][name], project["secrets"]
        image = dict(re.findall(r"(CONCLAVE_\w+)=(\S+)", RECIPE))
        self.variables = {"PATH": PATH, **image, **self.service["environment"]}

    def up(self, names: str) -> None:
        root, secret = self.root, self.service["secrets"][0]["source"]
        shell(f"""mkdir -p {root}/{{etc,run/secrets,usr/bin}}; cp "$CONCLAVE" {root}/usr/bin/conclave
                  for file in $(ldd "$CONCLAVE" | grep -o '/[^ ]*'); do cp --parents -L "$file" {root}; done
                  cp -p {self.secrets[secret]["file"]} {root}/run/secrets/{secret}""")
        (root / "etc/hosts").write_text(names)
        for owner, folder in re.findall(r"COPY --chown=(\S+) data (\S+)", RECIPE):
            shell(f"mkdir {root}{folder}; chown {owner} {root}{folder}")
        shell(f"mount --bind -o ro {root} {root}")
        for volume in self.service["volumes"]:
            # Version 1 of docker-compose prints the short form, and version 2 the long one.
            name, folder = volume.split(":")[:2] if isinstance(volume, str) else (volume["source"], volume["target"])
            # As in Docker, a new volume gets the owner of the image's folder.
            shell(f"[ -d {name} ] || cp -a {root}{folder} {name}; mount --bind {name} {root}{folder}")
        subprocess.Popen([*self.enter(USER), "conclave"], env=self.variables)

    def is_healthy(self) -> bool:
        command = [*self.enter(USER), *self.service["healthcheck"]["test"][1:]]
        return subprocess.call(command, env=self.variables, timeout=TIMEOUT_S) == 0


def main() -> None:
    os.umask(0o022)
    start_bridge()
    Path("conclave").symlink_to(os.environ["CONCLAVE"])
    os.environ.update(PATH=f"{os.getcwd()}:{PATH}", no_proxy="*")
    Path("compose.yaml").write_text((REPOSITORY / "packaging/compose.yaml").read_text())
    commands = dict(blocks("docker.md", "sh"))
    # Stands in for `docker run --rm -u USER -v "$PWD:/w" IMAGE`.
    shell('docker() { shift 7; conclave "${@#/w/}"; }\n' + commands["Create a secret"])
    before, after = commands["Start with Compose"].split("docker compose up --wait\n")
    shell(before.replace("sudo ", ""))
    project = yaml.safe_load(shell("docker-compose -f compose.yaml config"))
    names = [name for name, service in project["services"].items() if "profiles" not in service]
    nodes = [Container(name, number, project) for number, name in enumerate(names, 1)]
    assert len(nodes) == 3
    for node in nodes:
        node.up(hosts_file([*nodes]))
    for node in nodes:
        wait_for(f"{node.name} to be healthy", node.is_healthy)
    for version, node in enumerate(nodes, 1):
        # `--connect-to` stands in for the published port.
        curl = f'curl() {{ command curl -sS --connect-to ::{node.address}: "$@"; }}\n'
        written = shell(curl + after)
        assert f'"version":{version},' in written, written
        refused = shell(curl + "curl --cacert ca.pem https://localhost:11000/api/keys/greeting")
        assert "unauthenticated" in refused, refused
    wait_for("a backup of each node", lambda: all(any(Path("backups").glob(f"{it.name}-*.backup")) for it in nodes))


if __name__ == "__main__":
    main()
