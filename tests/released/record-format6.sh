#!/bin/sh
# Records a data directory, a backup and tokens of data format 6 for format6.rs. Needs curl.
# The node is secured, and its secret serves only that test.
# Usage: record-format6.sh CONCLAVE NEW_FOLDER
set -eu
conclave=$1 folder=$2
http=127.83.17.7:18316 raft=127.83.17.7:18317

mkdir "$folder"
"$conclave" -secure -id node0 -haddr "$http" -raddr "$raft" -history-age 876000h "$folder/node0" &
node=$!
trap 'kill "$node"; wait "$node"' EXIT
curl -fsS -o /dev/null --retry 30 --retry-connrefused --retry-delay 1 "http://$http/readyz"
"$conclave" token create ops admin -secret "$folder/node0/secret" >"$folder/ops.token"
"$conclave" secret certificate "$folder/node0/secret" >"$folder/ca.pem"

# Each function takes the name of a token first. A node takes plain HTTP from a loopback address.
run() {
    name=$1
    shift
    "$conclave" "$@" --addr "$http" --cacert "$folder/ca.pem" --token "$folder/$name.token"
}
send() { curl -fsS -H "Authorization: Bearer $(cat "$folder/$1.token")" -X "$2" "http://$http/api/$3" -d "${4:-}"; }
claim() { send "$1" POST "locks/$1%2Fpool" "{\"owner\":\"$2\",\"limit\":$3,\"ttl_ms\":3600000,\"wait_ms\":1}"; }

fill() {
    run ops token create "$1" "read:$1/" >"$folder/$1-replaced.token"
    run ops token create "$1" --replace >"$folder/$1.token"
    run ops token set "$1" "write:$1/" "lock:$1/"
    run ops token create "$1-deleted" status >"$folder/$1-deleted.token"
    run ops token delete "$1-deleted"

    run ops quota set "$1/" 1KiB
    run ops quota set "$1/removed/" 1KiB
    run ops quota rm "$1/removed/"

    run "$1" put "$1/note" "$1" --client ada
    # Both tokens use the same request id.
    run "$1" incr "$1/count" --by 5 --id once

    session=$(claim "$1" released 3 | sed 's/.*"session":"\([0-9]*\)".*/\1/')
    claim "$1" first 3 >"$folder/$1-grant.json"
    send "$1" DELETE "locks/$1%2Fpool?session=$session&owner=released"
    claim "$1" second 2
    # The second holder's limit makes this claim wait, with status 423.
    if claim "$1" waiter 3; then exit 1; fi
}

# An erasure takes a snapshot, so only the snapshot can have one.
run ops put password leaked >"$folder/erased-revision"
run ops put password changed
run ops erase-history --yes
fill snapshot
send ops POST cluster/snapshot
fill log

# The backup of a running node would replace the snapshot, and leave no log after it.
trap - EXIT
kill "$node"
wait "$node"
rm "$folder/ca.pem"
"$conclave" backup --data-dir "$folder/node0" --out "$folder/backup.snap"
