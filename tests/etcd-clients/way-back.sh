#!/usr/bin/env bash
# packaging/back-to-etcd.sh copies keys and leases into a snapshot, from which etcd starts.
# shellcheck source=tests/etcd-clients/common.sh
source "$(dirname "$0")/common.sh"
PATH=$ETCD_TOOLS:$PATH

contents() { at "$1" get '' --prefix -w json | jq -c '.kvs[] | {key, value, lease}'; }

start_cluster 1
for number in {1..45}; do at "$endpoints" put "key/$number" "value $number" >/dev/null; done
at "$endpoints" put $'binary\xff' $'\xfe\n'
at "$endpoints" put leased '' --lease "$(at "$endpoints" lease grant 600 | cut -d' ' -f2)"
CLIENT_PORT=23799 "$here/../../packaging/back-to-etcd.sh" "http://$endpoints"

etcdutl snapshot restore back.db --data-dir restored
etcd --data-dir restored >restored.log 2>&1 &
within 30 "etcd starts from the snapshot" at 127.0.0.1:2379 endpoint health
same "the number of keys" 47 "$(contents 127.0.0.1:2379 | wc -l)"
same "keys, values and leases" "$(contents "$endpoints")" "$(contents 127.0.0.1:2379)"
