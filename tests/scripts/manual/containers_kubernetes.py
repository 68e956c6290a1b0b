"""The checks of containers.py for Kubernetes. Each stays within a new namespace."""

import shlex
from pathlib import Path

from containers_cluster import Client, Cluster, Writer
from containers_shell import Shell, wait_until
from pages import blocks

ROLLOUTS = 5
IN_CLIENT = "kubectl exec client -c client --"


def create_namespace(shell: Shell) -> None:
    context, name = shlex.quote(shell.options.kube_context), shell.name
    shell.prelude += f'kubectl() {{ command kubectl --context {context} --namespace {name} "$@"; }}\n'
    assert not shell.output(f"kubectl get namespace {name} --ignore-not-found"), f"the namespace {name} exists"
    shell.cleanup.callback(shell.output, f"kubectl delete namespace {name} --ignore-not-found")
    shell.run(f"kubectl version; kubectl create namespace {name}")
    shell.run(f"kubectl label namespace {name} pod-security.kubernetes.io/enforce=restricted")
    shell.diagnosis = """kubectl get pods,pvc,events
        for pod in $(kubectl get pods -o name); do kubectl logs --prefix --tail 100 "$pod" || true; done"""
    wait_until("the service account", lambda: shell.output("kubectl get serviceaccount default --ignore-not-found"))
    shell.copy_manifests()


def start(shell: Shell) -> Cluster:
    client = Path(__file__).with_name("containers_client.yaml")
    (shell.folder / "client.yaml").write_text(shell.adapt(client.read_text()))
    shell.run("kubectl apply -f client.yaml; kubectl wait --for condition=Ready --timeout 3m pod/client")
    # The page creates the secret with Docker, but the caller may have named no engine.
    shell.run(f"""{IN_CLIENT} sh -ec 'conclave secret create secret >&2
        conclave secret certificate secret > ca.pem
        conclave token create me admin -secret secret > token
        tar cf - secret ca.pem token' | tar xf -""")
    shell.follow("Start in Kubernetes")
    shell.run("kubectl expose service conclave --name writer --type NodePort --port 11000")
    cluster = Cluster(shell, "kubectl exec -i conclave-{} -- conclave", 3)
    cluster.add_keys()
    return cluster


def run_under_writes(cluster: Cluster, job: str, script: str) -> None:
    """The writer uses a node port, because a port forward would bypass the service."""
    shell = cluster.shell
    host = shell.output("kubectl get pod client -o jsonpath='{.status.hostIP}'")
    port = shell.output("kubectl get service writer -o jsonpath='{.spec.ports[0].nodePort}'")
    client = Client(shell)
    # The certificate does not name the machine. Only this check's nodes have its authority.
    client.tls.check_hostname = False
    cluster.run_under_writes(job, script, Writer(client, [f"[{host}]:{port}" if ":" in host else f"{host}:{port}"]))
    restarts = shell.output("kubectl get pods -o jsonpath='{..restartCount}'")
    assert set(restarts.split()) == {"0"}, f"{job}: containers have crashed: {restarts}"


def rollout(shell: Shell) -> None:
    create_namespace(shell)
    cluster = start(shell)
    restart, _ = shell.commands("Roll out or upgrade in Kubernetes")
    for number in range(ROLLOUTS):
        # Pod 0 is the hardest case: it stops last, and its followers have had no reason to dial each other.
        leader = f"conclave-{number % 3}"
        cluster.call(0, f"members lead {leader}")
        run_under_writes(cluster, f"rollout {number + 1}, led by {leader}", restart)


def upgrade(shell: Shell) -> None:
    create_namespace(shell)
    shell.copy_old_manifest("conclave.yaml")
    cluster = start(shell)
    cluster.call(0, "members lead conclave-0")
    old = cluster.call(0, "--version")
    shell.copy_manifests()
    _, apply = shell.commands("Roll out or upgrade in Kubernetes")
    run_under_writes(cluster, f"upgrade from {old}", apply)
    assert all(cluster.call(node, "--version") != old for node in range(3)), f"a pod still runs {old}"


def scale(shell: Shell) -> None:
    create_namespace(shell)
    shell.uncomment_etcd_port("conclave.yaml")
    cluster = start(shell)
    up, down = shell.commands("Scale in Kubernetes")
    cluster.size = 5
    run_under_writes(cluster, "3 to 5", up)
    cluster.call(0, "members lead conclave-4")
    cluster.size = 3
    run_under_writes(cluster, "5 to 3", down)
    cluster.size = 5
    run_under_writes(cluster, "3 to 5 again", up)
    # `backup --from-etcd` is the only client of etcd's API in the image.
    shell.output(f"{IN_CLIENT} conclave token create etcd admin -secret secret -certificate client.pem")
    login = "--cacert ca.pem --cert client.pem --key client.pem"
    shell.run(f"{IN_CLIENT} conclave backup --from-etcd https://conclave:2379 {login} --out etcd.backup")


def bucket(shell: Shell) -> None:
    create_namespace(shell)
    cluster = start(shell)
    [(_, variables)] = blocks("kubernetes.md", "ini")
    (shell.folder / "bucket.env").write_text(variables.replace("https://s3.example.com", "http://minio:9000"))
    server = Path(__file__).with_name("containers_minio.yaml").read_text()
    (shell.folder / "minio.yaml").write_text(shell.adapt(server).replace("MINIO_IMAGE", shell.options.minio_image))
    shell.run("kubectl apply -f minio.yaml; kubectl wait --for condition=Ready --timeout 3m pod/minio")
    shell.run("kubectl expose pod minio --port 9000")
    schedule, now = shell.commands("Back up in Kubernetes")
    shell.run(schedule)
    logs = "kubectl logs --selector app.kubernetes.io/name=conclave --tail -1"
    wait_until("a backup of each node", lambda: shell.output(logs).count("saved the backup") >= 3)
    commands = shell.commands("Restore from a bucket in Kubernetes")
    # The verification of a file names no object, so it must not let the volumes be deleted.
    shell.run(now, shell.commands("Restore in Kubernetes")[0])
    assert not shell.attempt(commands[1]), "no object was verified"
    cluster.expect_keys("unverified object refused")
    cluster.expect_restore("restore from a bucket", commands)


def restore(shell: Shell) -> None:
    create_namespace(shell)
    cluster = start(shell)
    _, now = shell.commands("Back up in Kubernetes")
    commands = shell.commands("Restore in Kubernetes")
    shell.run(now)
    cluster.expect_refusal(commands)
    cluster.expect_restore("restore", commands)

    cluster.add_keys()
    cluster.expect_keys("before the loss of two volumes")
    shell.run("kubectl delete pvc/data-conclave-{0,1} pod/conclave-{0,1}")
    shell.follow("Recover a lost quorum in Kubernetes")
    shell.run(*commands)
    cluster.expect_keys("lost quorum")
