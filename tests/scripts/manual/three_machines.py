"""Follows docs/three-machines.md: a secured cluster is upgraded, changes its secret, and loses three, one and two disks.

A machine's disk is an overlay in memory over this machine's root, so `dpkg -i` changes nothing here.
Without PACKAGE, the program in CONCLAVE is packed with the files of packaging/.
The bucket is in the MinIO that CONCLAVE_TEST_MINIO names. Each machine trusts its authority as one of the system's.

As root, in an empty directory: unshare -npf --mount-proc python3 SCRIPT [PACKAGE]
"""

import json
import os
import re
import shlex
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from hosts import Host, hosts_file, start_bridge
from pages import REPOSITORY, TIMEOUT_S, blocks, is_shown, shell, wait_for

PAGE = "three-machines.md"
DOMAIN = ".example.com"
# The address of the bridge.
BUCKET_ADDRESS = "10.98.0.254"
VERSION = re.findall(r'(?m)^version = "(.*)"', (REPOSITORY / "Cargo.toml").read_text())[0]
READY = "conclave ready --wait 1m -c /etc/conclave/conclave.toml"
# Prints each key that was written, and ends with an error at the first write that fails.
WRITER = """n=0; until [ -e stop ]; do
  n=$((n + 1)); conclave put load/{0}/$n x >/dev/null; echo load/{0}/$n >>written
done"""


def pack() -> Path:
    files = shlex.quote(str(REPOSITORY / "packaging"))
    shell(f"""mkdir -p package/etc/conclave; cd package
        install -D "$CONCLAVE" usr/bin/conclave
        install -D -t DEBIAN {files}/debian/postinst
        # As in the part that cargo-deb adds, an upgrade restarts a running node, and ignores a failure.
        echo '[ -z "$2" ] || deb-systemd-invoke try-restart conclave.service || true' >>DEBIAN/postinst
        install -Dm644 -t lib/systemd/system {files}/conclave.service
        install -Dm644 -t usr/share/doc/conclave {files}/alerts.yml
        install -Dm644 {files}/conclave.sysusers usr/lib/sysusers.d/conclave.conf
        printf '%s: %s\\n' Package conclave Version {VERSION} Architecture all \\
          Maintainer test Description test >DEBIAN/control
        dpkg-deb -Znone --build . ../package.deb""")
    return Path("package.deb")


def start_bucket(folder: Path) -> None:
    """Starts MinIO with the page's host name, bucket and keys. It ends with this process."""
    script = REPOSITORY / "tests/scripts/buckets/certificates.sh"
    subprocess.run(["bash", script, folder, f"DNS:s3{DOMAIN}"], check=True, capture_output=True)
    (folder / "objects/acme").mkdir(parents=True)
    variables = {
        "HOME": str(folder),
        "MINIO_ROOT_USER": "your-key-id",
        "MINIO_ROOT_PASSWORD": "your-secret-key",
        "MINIO_UPDATE": "off",
        "MINIO_BROWSER": "off",
    }
    flags = ["--quiet", "--certs-dir", ".", "--address", f"{BUCKET_ADDRESS}:443"]
    subprocess.Popen([os.environ["CONCLAVE_TEST_MINIO"], "server", *flags, "objects"], cwd=folder, env=variables)
    probe = f"curl -fs --noproxy '*' --insecure https://{BUCKET_ADDRESS}/minio/health/ready && echo ready || true"
    wait_for("MinIO", lambda: shell(probe))


class Lesson:
    def __init__(self, package: Path, bucket: Path) -> None:
        self.bucket = bucket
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
            # A package restarts its service only under systemd, and if no policy forbids that.
            mkdir -p {root}/run/systemd/system; rm -f {root}/usr/sbin/policy-rc.d
            touch {root}/root/.profile
            cat '{self.bucket}/authority.pem' >>{root}/etc/ssl/certs/ca-certificates.crt
            install '{REPOSITORY}/tests/scripts/manual/systemctl.py' {root}/usr/local/bin/systemctl""")
        # As Debian's installer does it, a machine's own name leads to a loopback address.
        names = hosts_file(self.nodes, DOMAIN).replace(host.address, "127.0.1.1")
        (root / "etc/hosts").write_text(f"{names}{BUCKET_ADDRESS} s3{DOMAIN}\n")

    def follow(self, section: str, part: slice | None = None, nodes: list[Host] | None = None) -> None:
        """Runs a section's blocks where their first lines say. Later comments are lines of the output.

        With `nodes`, the blocks leave the other nodes out.
        """
        nodes = nodes or self.nodes
        hosts = {"On the admin machine": [self.admin], "On each node": nodes}
        hosts |= dict.fromkeys(["On the first node", "On the remaining node", "On that node"], nodes[:1])
        names = " ".join(node.name + DOMAIN for node in nodes)
        chosen = [block for heading, block in self.blocks if heading == section][part or slice(None)]
        assert chosen, f"{PAGE} has no commands under `{section}`"
        print(f"== {section}", flush=True)
        for block in chosen:
            where, *shown = re.findall(r"(?m)^# (.*)", block)
            for host in hosts[where]:
                output = host.run(block if nodes == self.nodes else block.replace("node{1,2,3}" + DOMAIN, names))
                for line in shown:
                    assert any(is_shown(it, line) for it in output.splitlines()), f"{block}\nprints\n{output}"
            self.not_run.discard(block)

    def start_nodes(self, nodes: list[Host] | None = None) -> None:
        self.follow("Start the nodes", nodes=nodes)
        self.wait_for_voters()
        self.wait_for_backups()

    def wait_for_voters(self) -> None:
        for node in self.nodes:
            assert node.run("stat -c %U /proc/$(cat /run/conclave.pid)") == "conclave\n"
            node.run("timeout 60 sh -c 'until conclave status -c /etc/conclave/conclave.toml | grep \"3 of 3\"; do :; done'")

    def wait_for_backups(self) -> None:
        """Waits until each node has a backup that was begun after this call."""

        def saved(node: Host) -> int:
            return (node.root / "run/conclave.log").read_text().count("saved the backup `s3://")

        before = {node: saved(node) for node in self.nodes}
        wait_for("scheduled backups", lambda: all(saved(node) >= count + 2 for node, count in before.items()))

    def start_prometheus(self) -> None:
        [(_, settings)] = blocks(PAGE, "yaml")
        (self.admin.root / "etc/prometheus/prometheus.yml").write_text("global: {scrape_interval: 2s}\n" + settings)
        self.admin.start("cd /; echo $$ >/run/prometheus.pid; exec setpriv --reuid prometheus prometheus --log.level warn")
        wait_for("the alert rules", lambda: "ConclaveBackupOverdue" in self.ask_prometheus("rules"))

    def ask_prometheus(self, request: str) -> str:
        return self.admin.run(f"curl -s localhost:9090/api/v1/{request} || true")

    def wait_for_scrapes(self) -> None:
        query = f"query -d 'query=timestamp(conclave_backup_age_seconds)>{time.time()}'"
        wait_for("a scrape of each node", lambda: len(json.loads(self.ask_prometheus(query))["data"]["result"]) == 3)

    @contextmanager
    def load(self, name: str) -> Iterator[None]:
        """Writes keys meanwhile. No write may fail."""
        self.admin.run("rm -f stop; touch written")
        writers = [self.admin.start(WRITER.format(f"{name}-{number}")) for number in range(3)]
        wait_for("the first write", lambda: name in (self.admin.root / "root/written").read_text())
        yield
        self.admin.run("touch stop")
        assert all(writer.wait(TIMEOUT_S) == 0 for writer in writers), "a write has failed"

    def expect_keys(self) -> None:
        assert set(self.admin.run("conclave ls -r load/").split()) == set(self.admin.run("cat written").split())
        assert self.admin.run("conclave get --multi cart") == "apples"

    def processes(self) -> list[str]:
        return [node.run("cat /run/conclave.pid 2>/dev/null || true") for node in self.nodes]

    def upgrade(self) -> None:
        old = f"conclave_{VERSION}_amd64.deb"
        self.admin.run(f"""dpkg-deb --raw-extract {old} next; sed -i '/^Version/s/$/+1/' next/DEBIAN/control
            dpkg-deb -Znone --build next conclave_NEW_amd64.deb
            cp /bin/false next/usr/bin/conclave; dpkg-deb -Znone --build next broken.deb; rm -r next""")
        self.follow("Upgrade", slice(2))

        # While the last node is down, a restart of the first would stop all writes.
        self.nodes[2].run("systemctl stop conclave")
        before = self.processes()
        self.admin.run("if ./roll-package conclave_NEW_amd64.deb; then exit 1; fi")
        assert self.processes() == before, "a node was restarted while another was down"
        self.nodes[2].run(f"systemctl restart conclave; {READY}")

        before = self.processes()
        self.admin.run("if ./roll-package broken.deb; then exit 1; fi; conclave put greeting hello")
        assert self.processes() == ["", *before[1:]], "the upgrade must stop at the first node that fails"
        self.nodes[0].run(f"dpkg -i {old}; systemctl reset-failed conclave; systemctl restart conclave; {READY}")

        before = self.processes()
        with self.load("upgrade"):
            self.follow("Upgrade", slice(2, None))
        assert not set(before) & set(self.processes()), "a node still runs the old program"
        for host in [self.admin, *self.nodes]:
            assert host.run("dpkg-query -Wf '${Version}' conclave").endswith("+1")
        self.wait_for_voters()

    def change_secret(self) -> None:
        old_token = self.admin.run("cat ops.token").strip()
        with self.load("secret"):
            self.follow("Change the secret")
        assert "Secrets of" not in self.admin.run("conclave status")
        for node in self.nodes:
            for credentials in ["", f"--oauth2-bearer {old_token}"]:
                url = f"https://{node.name}{DOMAIN}:11000/api/keys/greeting"
                answer = self.admin.run(f"curl -sS --cacert ca.pem {credentials} {url}")
                assert "unauthenticated" in answer, answer

    def lose_disks(self, nodes: list[Host]) -> None:
        for node in nodes:
            node.run("systemctl kill --signal=KILL conclave")
        for node in nodes:
            shell(f"umount --lazy {node.root}")
            self.install_system(node)

    def restore(self) -> None:
        self.follow("Rehearse the restore")
        # A real loss leaves only the scheduled backups.
        self.admin.run("conclave export --backup now.backup | grep greeting; rm now.*")
        self.lose_disks(self.nodes)
        self.follow("Prepare the nodes")
        self.follow("Restore after losing all disks", slice(1))
        self.start_nodes()
        self.follow("Restore after losing all disks", slice(1, None))

    def replace_machine(self) -> None:
        lost = self.nodes[:1]
        self.lose_disks(lost)
        self.follow("Prepare the nodes", nodes=lost)
        self.start_nodes(lost)

    def recover(self) -> None:
        """The second machine is given up as lost, but then returns with its directory."""
        lost, returning, remaining = ([node] for node in self.nodes)
        self.admin.run("conclave put load/last x; echo load/last >>written")
        remaining[0].run("conclave get load/last --level consistent -c /etc/conclave/conclave.toml")
        self.lose_disks(lost)
        returning[0].run("systemctl disable --now conclave")
        self.follow("Recover from a lost quorum", slice(2), remaining)
        # Another machine must reach the recovered node, with its earlier token.
        self.admin.run("conclave put load/alone x; echo load/alone >>written")
        assert not remaining[0].run("find /var/lib/conclave ! -user conclave")
        self.follow("Reset a node", nodes=returning)
        self.follow("Prepare the nodes", nodes=lost)
        self.start_nodes(lost)
        self.follow("Recover from a lost quorum", slice(2, None))

    def run(self) -> None:
        self.follow("Install the package")
        self.follow("Prepare the nodes")
        self.start_nodes()
        self.follow("Connect a client")
        self.follow("Check the backups")
        self.follow("Set up alerts")
        self.start_prometheus()
        self.wait_for_scrapes()

        self.upgrade()
        self.change_secret()
        self.admin.run("conclave put --multi cart apples")
        self.wait_for_scrapes()
        self.wait_for_backups()

        for repair in self.restore, self.replace_machine, self.recover:
            repair()
            self.wait_for_scrapes()
            self.expect_keys()
        assert not self.not_run, self.not_run
        written = self.admin.run("wc -l <written").strip()
        print(f"{written} writes: none failed, and all have outlasted the loss of three, one and two disks")


def main() -> None:
    package = Path(sys.argv[1]).absolute() if sys.argv[1:] else None
    os.umask(0o022)
    bucket = Path("bucket").absolute()
    start_bridge()
    start_bucket(bucket)
    lesson = Lesson(package or pack(), bucket)
    try:
        lesson.run()
    except Exception:
        print(shell("tail -n 25 node?/run/conclave.log || true"))
        raise


if __name__ == "__main__":
    main()
