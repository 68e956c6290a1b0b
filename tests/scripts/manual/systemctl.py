#!/usr/bin/python3
"""Stands in for `systemctl` on the hosts of three_machines.py, which run no systemd.

It takes the command, the user, the umask, the environment file and the writable paths from the installed
unit, and waits for READY=1. It applies none of the unit's other restrictions.
"""

import os
import select
import signal
import socket
import subprocess
import sys
from pathlib import Path

PID = Path("/run/conclave.pid")
TIMEOUT_S = 30


def start() -> None:
    lines = Path("/lib/systemd/system/conclave.service").read_text().splitlines()
    unit = dict(line.split("=", 1) for line in lines if "=" in line)
    user, group, state = unit["User"], unit["Group"], f"/var/lib/{unit['StateDirectory']}"
    script = f"""
        install -d -m {unit["StateDirectoryMode"]} {state}; chown -R {user}:{group} {state}
        for path in {state} {unit["ReadWritePaths"].lstrip("-")}; do mount --rbind $path $path; done
        mount -o remount,bind,ro /
        umask {unit["UMask"]}
        exec setpriv --reuid {user} --regid {group} --clear-groups --no-new-privs {unit["ExecStart"]}"""
    # The test cannot wait an hour for a backup.
    variables = {"PATH": os.environ["PATH"], "NOTIFY_SOCKET": "@notify", "CONCLAVE_BACKUP_EVERY": "2s"}
    settings = Path(unit["EnvironmentFile"].lstrip("-")).read_text().splitlines()
    variables |= dict(line.split("=", 1) for line in settings)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager, open("/run/conclave.log", "a") as log:
        manager.bind("\0notify")
        command = ["unshare", "-m", "sh", "-ec", script]
        node = subprocess.Popen(command, cwd="/", env=variables, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        exited = os.pidfd_open(node.pid)
        while select.select([manager.fileno(), exited], [], [], TIMEOUT_S)[0] == [manager.fileno()]:
            if manager.recv(4096) == b"READY=1":
                PID.write_text(str(node.pid))
                return
        node.kill()
        sys.exit("the node has not started")


def stop(how: signal.Signals) -> None:
    if PID.exists():
        node = os.pidfd_open(int(PID.read_text()))
        signal.pidfd_send_signal(node, how)
        assert select.select([node], [], [], TIMEOUT_S)[0], "the node has not stopped"
        PID.unlink()


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["enable", "--now", "conclave"]:
            start()
        case ["restart", "conclave"]:
            stop(signal.SIGTERM)
            start()
        case ["try-restart", "conclave.service"]:
            if PID.exists():
                stop(signal.SIGTERM)
                start()
        case ["stop", "conclave"] | ["disable", "--now", "conclave"]:
            stop(signal.SIGTERM)
        case [*_, "daemon-reload"] | ["reset-failed", "conclave"]:
            pass
        case ["reload", "prometheus"]:
            os.kill(int(Path("/run/prometheus.pid").read_text()), signal.SIGHUP)
        case ["kill", "--signal=KILL", "conclave"]:
            stop(signal.SIGKILL)
        case unknown:
            sys.exit(f"the test's systemctl does not know {unknown}")
