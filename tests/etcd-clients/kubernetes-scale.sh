#!/usr/bin/env bash
# Measures kube-apiserver with 50,000 config maps of 1 KiB. Nothing else should run on the machine.
# shellcheck source=tests/etcd-clients/kube.sh
source "$(dirname "$0")/kube.sh"

objects=50000
measure() { TOKEN=$token python3 "$here/kubernetes_scale.py" "${url#https://}" "$objects" "$@"; }

start_cluster 3
start_api "$endpoints"
k create namespace test >/dev/null
measure create get
stop "$server"
# Without the watch cache, every page of a list comes from the store.
start_api "$endpoints" --watch-cache=false
measure list
no_complaints
for pid in "${node_pids[@]}"; do awk '/^VmRSS/ { print int($2 * 1024 / 1e6) }' "/proc/$pid/status"; done >memory
echo "measured: the largest node has $(sort -n memory | tail -1) MB"
for pid in "${node_pids[@]}"; do cat "/proc/$pid/stat"; done |
  awk -v hertz="$(getconf CLK_TCK)" '{ ticks += $14 + $15 } END { print "measured: the nodes took " int(ticks / hertz) " s of processor time" }'
