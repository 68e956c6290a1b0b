#!/bin/sh
# Records a data directory and a backup of data format 5 for format5.rs. Needs curl.
# Usage: record-format5.sh CONCLAVE NEW_FOLDER
set -eu
conclave=$1 folder=$2
http=127.83.17.5:18316 raft=127.83.17.5:18317 etcd=127.83.17.5:18318

mkdir "$folder"
"$conclave" -id node0 -haddr "$http" -raddr "$raft" -etcd-addr "$etcd" -history-age 876000h "$folder/node0" &
node=$!
trap 'kill "$node"; wait "$node"' EXIT

post() { curl -fsS -o /dev/null --retry 30 --retry-connrefused --retry-delay 1 "http://$1" -d "${2:-}"; }
encoded() { base64 | tr -d '\n'; }

# Writes a binary key under a lease, a deleted binary key, a long key and a long transaction.
fill() {
    value=$(printf %s "$1" | encoded) gone=$(printf '\376%s' "$1" | encoded)
    post "$etcd/v3/kv/put" "{\"key\":\"$(printf '\377%s' "$1" | encoded)\",\"value\":\"$value\",\"lease\":1}"
    post "$etcd/v3/kv/put" "{\"key\":\"$(printf %4096s "$1" | encoded)\",\"value\":\"$value\"}"
    puts=$(seq -f "{\"op\":\"put\",\"key\":\"$1/%g\",\"value\":\"\"}," 200)
    post "$http/api/txn" "{\"then\":[$puts{\"op\":\"put\",\"key_base64\":\"$gone\",\"value\":\"$1\"}]}"
    post "$etcd/v3/kv/deleterange" "{\"key\":\"$gone\"}"
}

post "$etcd/v3/lease/grant" '{"ID":1,"TTL":3600}'
fill snapshot
post "$http/api/cluster/snapshot"
fill log

# The backup of a running node would replace the snapshot, and leave no log after it.
trap - EXIT
kill "$node"
wait "$node"
"$conclave" backup --data-dir "$folder/node0" --out "$folder/backup.snap"
