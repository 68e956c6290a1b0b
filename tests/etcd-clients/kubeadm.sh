#!/usr/bin/env bash
# kubeadm's preflight checks of an external etcd. The version that they require rises with Kubernetes.
# shellcheck source=tests/etcd-clients/common.sh
source "$(dirname "$0")/common.sh"

kubeadm=$(command -v kubeadm)
# preflight ENDPOINTS: prints the complaints about etcd. The checks of the machine fail here, so all
# errors become warnings. With an empty PATH, kubeadm runs neither modprobe nor systemctl.
preflight() {
  cat >kubeadm.yaml <<END
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: 192.0.2.1}
nodeRegistration: {name: localhost, criSocket: "unix://$work/no-runtime", imagePullPolicy: Never}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: $(kubeadm version -o short)
etcd: {external: {endpoints: ["http://${1//,/\", \"http://}"]}}
END
  timeout 120 env PATH= "$kubeadm" init phase preflight --config kubeadm.yaml --dry-run \
    --ignore-preflight-errors all >kubeadm.log 2>&1
  grep ExternalEtcd kubeadm.log || true
}
export KUBEADM_INIT_DRYRUN_DIR=$work

start_cluster 3
preflight "$endpoints" >complaints
same "kubeadm accepts every node" "" "$(<complaints)"
# kubeadm prints nothing about a check that passes. This proves that the check runs.
stop_node 2
preflight "$endpoints" >complaints
same "kubeadm reports a stopped node" 1 "$(grep -c "ExternalEtcdVersion.*${nodes[2]}" complaints)"
