#!/usr/bin/env bash
# Python's etcd3gw, which uses the JSON API, on a follower.
# shellcheck source=tests/etcd-clients/common.sh
source "$(dirname "$0")/common.sh"

start_cluster 3
make_leader 0
timeout 120 "$ETCD3GW_PYTHON" "$here/use_etcd3gw.py" "${nodes[1]#*:}" "${nodes[2]#*:}"
