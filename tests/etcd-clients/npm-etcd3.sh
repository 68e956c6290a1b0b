#!/usr/bin/env bash
# The npm package etcd3, which has another gRPC implementation than Go's clients, on three nodes.
# shellcheck source=tests/etcd-clients/common.sh
source "$(dirname "$0")/common.sh"

start_cluster 3
timeout 180 node --test-reporter=spec "$here/use-etcd3.mjs" "${nodes[@]}"
