"""Runs the commands of docs/docker.md and docs/kubernetes.md in a Docker engine, a Kubernetes cluster, or both.

There is no default engine or cluster. Each check creates its own containers, project or namespace, and removes them.
"""

import argparse
import signal
import sys
import tempfile
import traceback
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import containers_compose as compose
import containers_docker as docker
import containers_kubernetes as kubernetes
from containers_shell import BUSYBOX, IMAGE, OLD_IMAGE, Shell

# Each check, with the options that it needs.
CHECKS: dict[str, tuple[Callable[[Shell], None], list[str]]] = {
    "demo": (docker.demo, ["docker"]),
    "one": (docker.one_container, ["docker"]),
    "etcd": (docker.etcd_port, ["docker"]),
    "five-open": (docker.five_open, ["docker"]),
    "five-secured": (docker.five_secured, ["docker"]),
    "compose-rollout": (compose.rollout, ["docker"]),
    "compose-upgrade": (compose.upgrade, ["docker", "old_image"]),
    "compose-scale": (compose.scale, ["docker"]),
    "compose-restore": (compose.restore, ["docker"]),
    "kubernetes-rollout": (kubernetes.rollout, ["kube_context"]),
    "kubernetes-upgrade": (kubernetes.upgrade, ["kube_context", "old_image"]),
    "kubernetes-scale": (kubernetes.scale, ["kube_context"]),
    "kubernetes-restore": (kubernetes.restore, ["kube_context"]),
    "kubernetes-bucket": (kubernetes.bucket, ["kube_context", "minio_image"]),
}


def missing_options(check: str, options: argparse.Namespace) -> str:
    return " and ".join("--" + it.replace("_", "-") for it in CHECKS[check][1] if not getattr(options, it))


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="cargo xtask containers", description=__doc__)
    add = parser.add_argument
    add("--docker", metavar="unix://PATH", help="an engine on this Linux machine; needs root, or sudo without a password")
    add("--kube-context", metavar="NAME", help="a context of kubectl")
    add("--image", default=IMAGE, help="the image to test, which must be there already (default: %(default)s)")
    add("--old-image", metavar="IMAGE", help=f"the image to upgrade from, which stands for {OLD_IMAGE}")
    add("--busybox-image", metavar="IMAGE", default=BUSYBOX, help="for helper pods (default: %(default)s)")
    add("--minio-image", metavar="IMAGE", help="an image with `minio` on its PATH, for backups in a bucket")
    add("--only", metavar="CHECK", action="append", choices=CHECKS, help="may be repeated: %(choices)s")
    options = parser.parse_args()
    if not options.docker and not options.kube_context:
        parser.error("name an engine with --docker, or a cluster with --kube-context")
    if options.docker and not options.docker.startswith("unix:///"):
        parser.error("--docker must be unix:///PATH, because the commands use this machine's files and ports")
    for check in options.only or []:
        if missing := missing_options(check, options):
            parser.error(f"{check} needs {missing}")
    return options


def on_signals(handler: Callable[..., object]) -> None:
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, handler)


def run_check(check: str, options: argparse.Namespace) -> list[str]:
    """Returns the check's figures. A signal during the cleanup takes effect after it."""
    postponed: list[int] = []
    try:
        with tempfile.TemporaryDirectory() as folder, ExitStack() as cleanup:
            shell = Shell(options, Path(folder), cleanup)
            try:
                on_signals(signal.default_int_handler)
                CHECKS[check][0](shell)
            except Exception:
                shell.attempt(shell.diagnosis)
                raise
            finally:
                on_signals(lambda number, _: postponed.append(number))
    finally:
        if postponed:
            raise KeyboardInterrupt
    return shell.figures


def main() -> int:
    options = parse_options()
    summary, status = [], 0
    for check in options.only or CHECKS:
        if missing := missing_options(check, options):
            summary.append(f"skipped {check}: needs {missing}")
            continue
        print(f"==> {check}")
        try:
            summary.append("\n          ".join([f"passed  {check}", *run_check(check, options)]))
        except KeyboardInterrupt:
            summary.append(f"stopped {check}")
            status = 130
            break
        except Exception as error:  # noqa: BLE001 - the other checks still run
            traceback.print_exc()
            summary.append(f"FAILED  {check}: {error}")
            status = 1
    print("", *summary, sep="\n")
    return status


if __name__ == "__main__":
    sys.exit(main())
