"""Hosts on a private bridge: each has its own network namespace, host name and root directory."""

import os
import subprocess
import sys
from pathlib import Path

from pages import TIMEOUT_S, shell, start_network

PATH = "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


def start_bridge() -> None:
    """Creates the bridge, and changes to a directory in memory. Both end with this process."""
    if os.getpid() != 1:
        sys.exit("run this script with unshare, as its first lines show")
    start_network()
    shell("""ip link add bridge0 up type bridge; ip address add 10.98.0.254/24 dev bridge0
             mkdir hosts; mount -t tmpfs none hosts""")
    os.chdir("hosts")


class Host:
    def __init__(self, name: str, number: int) -> None:
        self.name, self.address, self.root = name, f"10.98.0.{number}", Path(name).absolute()
        self.root.mkdir()
        # This process keeps the namespaces alive.
        script = f"hostname {name} && echo && exec sleep infinity"
        self.holder = subprocess.Popen(["unshare", "-nu", "sh", "-c", script], stdout=subprocess.PIPE)
        assert self.holder.stdout and self.holder.stdout.readline()
        inside = f"nsenter -t {self.holder.pid} -n"
        shell(f"""ip link add {name} up master bridge0 type veth peer eth0 netns {self.holder.pid}
                  {inside} ip address add {self.address}/24 dev eth0
                  {inside} ip link set eth0 up; {inside} ip link set lo up""")

    def enter(self, user: str = "0:0") -> list[str]:
        """Returns the words before a command that runs on this host. They work from other hosts too."""
        namespaces = ["nsenter", "--target", str(self.holder.pid), "--net", "--uts", "--mount"]
        return [*namespaces, "chroot", f"--userspec={user}", str(self.root)]

    def start(self, script: str) -> subprocess.Popen[str]:
        """Starts a script in root's login shell, which ends at the first command that fails."""
        command = [*self.enter(), "bash", "-euo", "pipefail", "-c", f"cd; source .profile\n{script}"]
        variables = {"PATH": PATH, "HOME": "/root"}
        return subprocess.Popen(command, env=variables, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True)

    def run(self, script: str) -> str:
        process = self.start(script)
        output, _ = process.communicate(timeout=3 * TIMEOUT_S)
        assert process.returncode == 0, f"on {self.name}:\n{script}\n{output}"
        return output


def hosts_file(hosts: list[Host], domain: str = "") -> str:
    return "127.0.0.1 localhost\n" + "".join(f"{host.address} {host.name}{domain}\n" for host in hosts)
