"""Follows docs/three-machines.md: a secured cluster changes its secret under load, loses all disks, and is restored.

A machine's disk is an overlay in memory over this machine's root, so `dpkg -i` changes nothing here.
Without PACKAGE, the program in CONCLAVE is packed with the files of packaging/.

As root, in an empty directory: unshare -npf --mount-proc python3 SCRIPT [PACKAGE]
"""

import json
import os
import re
import shlex
import sys
import time
from pathlib import Path

from hosts import Host, hosts_file, start_bridge
from pages import REPOSITORY, TIMEOUT_S, blocks, is_shown, shell, wait_for

PAGE = "three-machines.md"
DOMAIN = ".example.com"
VERSION = re.findall(r'(?m)^version = "(.*)"', (REPOSITORY / "Cargo.toml").read_text())[0]
# Prints each key that was written, and ends with an error at the first write that fails.
WRITER = """n=0; until [ -e stop ]; do
  n=$((n + 1)); conclave put load/{0}/$n x >/dev/null; echo load/{0}/$n >>written
done"""


def pack() -> Path:
    files = shlex.quote(str(REPOSITORY / "packaging"))
    shell(f"""mkdir -p package/etc/conclave; cd package
        install -D "$CONCLAVE" usr/bin/conclave
        install -D -t DEBIAN {files}/debian/postinst
        install -Dm644 -t lib/systemd/system {files}/conclave.service
        install -Dm644 -t usr/share/doc/conclave {files}/alerts.yml
        install -Dm644 {files}/conclave.sysusers usr/lib/sysusers.d/conclave.conf
        printf '%s: %s\\n' Package conclave Version {VERSION} Architecture all \\
          Maintainer test Description test >DEBIAN/control
        dpkg-deb -Znone --build . ../package.deb""")
    return Path("package.deb")


class Lesson:
    def __init__(self, package: Path) -> None:
        self.nodes = [Host(f"node{number}", number) for number in (1, 2, 3)]
        self.admin = Host("admin", 4)
        self.blocks = blocks(PAGE, "sh")
        self.not_run = {block for _, block in self.blocks}
        for host in [self.admin, *self.nodes]:
            self.install_system(host)
        (self.admin.root / f"root/conclave_{VERSION}_amd64.deb").write_bytes(package.read_bytes())
        logins = "".join(f'{it.name}{DOMAIN}) exec {shlex.join(it.enter())} "${{login[@]}}" ;;\n' for it in self.nodes)
        login = 'login=(env -i HOME=/root "PATH=$PATH" bash -c "cd; ${*:2}")'
        ssh = self.admin.root / "usr/local/bin/ssh"
        ssh.write_text(f"#!/bin/bash\n{login}\ncase $1 in\n{logins}esac\nexit 255\n")
        ssh.chmod(0o755)

    def install_system(self, host: Host) -> None:
        """Gives a host a new disk, with nothing of Conclave on it."""
        root = host.root
        shell(f"""disk=$(mktemp -dp "$PWD"); mkdir $disk/{{upper,work}}
            mount -t overlay -o lowerdir=/,upperdir=$disk/upper,workdir=$disk/work none {root}
            mount -t proc none {root}/proc
            for folder in dev root run usr/local/bin; do mount -t tmpfs -o mode=755 none {root}/$folder; done
            cp -a /dev/{{null,urandom,fd}} {root}/dev
            rm -rf {root}/{{etc,var/lib,var/backups}}/conclave {root}/etc/{{hosts,dpkg/dpkg.cfg.d}}
            mkdir -p {root}/etc/cron.hourly; touch {root}/root/.profile
            install '{REPOSITORY}/tests/scripts/manual/systemctl.py' {root}/usr/local/bin/systemctl""")
        # As Debian's installer does it, a machine's own name leads to a loopback address.
        (root / "etc/hosts").write_text(hosts_file(self.nodes, DOMAIN).replace(host.address, "127.0.1.1"))

    def follow(self, section: str, part: slice | None = None) -> None:
        """Runs a section's blocks where their first lines say. Later comments are lines of the output."""
        chosen = [block for heading, block in self.blocks if heading == section][part or slice(None)]
        assert chosen, f"{PAGE} has no commands under `{section}`"
        print(f"== {section}", flush=True)
        for block in chosen:
            where, *shown = re.findall(r"(?m)^# (.*)", block)
            for host in {"On the admin machine": [self.admin], "On each node": self.nodes}[where]:
                output = host.run(block)
                for line in shown:
                    assert any(is_shown(it, line) for it in output.splitlines()), f"{block}\nprints\n{output}"
            self.not_run.discard(block)

    def start_nodes(self) -> None:
        self.follow("Start the nodes")
        for node in self.nodes:
            assert node.run("stat -c %U /proc/$(cat /run/conclave.pid)") == "conclave\n"
            node.run("timeout 60 sh -c 'until conclave status -c /etc/conclave/conclave.toml | grep \"3 of 3\"; do :; done'")
        self.wait_for_backups()

    def wait_for_backups(self) -> None:
        """Waits until each node has a backup that was begun after this call."""

        def newest(node: Host) -> int:
            files = node.root.glob("var/backups/conclave/*.backup")
            return max((int(file.stem.rpartition("-")[2]) for file in files), default=0)

        before = {node: newest(node) for node in self.nodes}
        wait_for("scheduled backups", lambda: all(newest(node) >= count + 2 for node, count in before.items()))

    def start_prometheus(self) -> None:
        [(_, settings)] = blocks(PAGE, "yaml")
        (self.admin.root / "etc/prometheus/prometheus.yml").write_text("global: {scrape_interval: 2s}\n" + settings)
        self.admin.start("cd /; setpriv --reuid prometheus prometheus --log.level warn")
        wait_for("the alert rules", lambda: "ConclaveBackupOverdue" in self.ask_prometheus("rules"))

    def ask_prometheus(self, request: str) -> str:
        return self.admin.run(f"curl -s localhost:9090/api/v1/{request} || true")

    def wait_for_scrapes(self) -> None:
        query = f"query -d 'query=timestamp(conclave_backup_age_seconds)>{time.time()}'"
        wait_for("a scrape of each node", lambda: len(json.loads(self.ask_prometheus(query))["data"]["result"]) == 3)

    def change_secret_under_load(self) -> None:
        old_token = self.admin.run("cat ops.token").strip()
        writers = [self.admin.start(WRITER.format(number)) for number in range(3)]
        wait_for("the first write", (self.admin.root / "root/written").exists)
        self.follow("Change the secret")
        self.admin.run("touch stop")
        assert all(writer.wait(TIMEOUT_S) == 0 for writer in writers), "a write has failed"
        assert "Secrets of" not in self.admin.run("conclave status")
        for node in self.nodes:
            for credentials in ["", f"--oauth2-bearer {old_token}"]:
                url = f"https://{node.name}{DOMAIN}:11000/api/keys/greeting"
                answer = self.admin.run(f"curl -sS --cacert ca.pem {credentials} {url}")
                assert "unauthenticated" in answer, answer

    def lose_all_disks(self) -> None:
        for node in self.nodes:
            node.run("systemctl kill --signal=KILL conclave")
        for node in self.nodes:
            shell(f"umount --lazy {node.root}")
            self.install_system(node)

    def run(self) -> None:
        self.follow("Install the package")
        self.follow("Prepare the nodes")
        self.start_nodes()
        self.follow("Connect a client")
        self.follow("Keep the backups elsewhere")
        self.follow("Set up alerts")
        self.start_prometheus()
        self.wait_for_scrapes()

        self.change_secret_under_load()
        self.admin.run("conclave put --multi cart apples")
        self.wait_for_scrapes()
        self.wait_for_backups()
        self.admin.run("/etc/cron.hourly/conclave-backups")

        self.follow("Restore after losing all disks", slice(1))
        # A real loss leaves only the scheduled backups.
        self.admin.run("conclave export --backup backups/now.backup | grep greeting; rm backups/now.*")
        self.lose_all_disks()
        self.follow("Prepare the nodes")
        self.follow("Restore after losing all disks", slice(1, 2))
        self.start_nodes()
        self.follow("Restore after losing all disks", slice(2, None))
        self.wait_for_scrapes()
        written = set(self.admin.run("cat written").split())
        assert set(self.admin.run("conclave ls -r load/").split()) == written
        assert self.admin.run("conclave get --multi cart") == "apples"
        assert not self.not_run, self.not_run
        print(f"{len(written)} writes during the change of secret: none failed, and all were restored")


def main() -> None:
    package = Path(sys.argv[1]).absolute() if sys.argv[1:] else None
    os.umask(0o022)
    start_bridge()
    lesson = Lesson(package or pack())
    try:
        lesson.run()
    except Exception:
        print(shell("tail -n 25 node?/run/conclave.log || true"))
        raise


if __name__ == "__main__":
    main()
