#!/bin/sh
# Records a data directory and a backup of data format 4 for format4.rs. Needs curl and etcdctl.
# Usage: record-format4.sh CONCLAVE NEW_FOLDER
set -eu
conclave=$1 folder=$2
http=127.83.17.4:18316 raft=127.83.17.4:18317 etcd=127.83.17.4:18318

mkdir "$folder"
"$conclave" -id node0 -haddr "$http" -raddr "$raft" -etcd-addr "$etcd" -history-age 876000h "$folder/node0" &
node=$!
trap 'kill "$node"; wait "$node"' EXIT

api() { curl -fsS --retry 30 --retry-connrefused --retry-delay 1 -X "$1" "http://$http/api/$2" -d "${3:-}"; }
ctl() { etcdctl --endpoints "$etcd" "$@"; }
grant() { api POST leases "{\"id\":\"$1\",\"ttl_ms\":$2}"; }

# Writes one of each kind of entry. Names end in $1, the leases are $2 and $3, and $4 is the compaction.
fill() {
    grant "$2" 3600000
    grant "$3" 3600000
    api PUT "keys/leased-$1?lease=$2" "$1"
    api PUT "keys/revoked-$1?lease=$3" "$1"
    api PUT "keys/%2Fslash-$1" "$1"
    api POST "leases/$2/renew"
    api DELETE "leases/$3"
    ctl put "/deleted-$1" "$1"
    printf 'version("/deleted-%s") = "1"\n\nput /batch-%s %s --lease=%s\ndel /deleted-%s\nget /slash-%s\n\nput /else-%s no\n\n' \
        "$1" "$1" "$1" "$2" "$1" "$1" "$1" | ctl txn
    ctl compact "$4"
}

fill snapshot 1 2 5
api POST cluster/snapshot
fill log 3 4 9
# This lease expires after the directory is opened.
grant 5 2000
api PUT "keys/short-lived?lease=5" "gone soon"

# The backup of a running node would replace the snapshot, and leave no log after it.
trap - EXIT
kill "$node"
wait "$node"
"$conclave" backup --data-dir "$folder/node0" --out "$folder/backup.snap"
