#!/usr/bin/env bash
# The Lock and Election services through the crate etcd-client, on the two followers.
# shellcheck source=tests/etcd-clients/common.sh
source "$(dirname "$0")/common.sh"

start_cluster 3
make_leader 0
"$RUST_LOCKS" "${nodes[1]}" "${nodes[2]}"
