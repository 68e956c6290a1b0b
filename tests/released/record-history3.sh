#!/bin/sh
# Records a data directory whose history has format 3, for histories.rs. Needs curl.
# Usage: record-history3.sh CONCLAVE NEW_FOLDER
set -eu
conclave=$1 folder=$2
http=127.83.17.6:18316 raft=127.83.17.6:18317

mkdir "$folder"
"$conclave" -id node0 -haddr "$http" -raddr "$raft" -history-age 876000h "$folder/node0" &
node=$!
trap 'kill "$node"; wait "$node"' EXIT

send() { curl -fsS -o /dev/null --retry 30 --retry-connrefused --retry-delay 1 -X "$1" "http://$http/api/$2" -d "${3:-}"; }

send PUT keys/gone first
send DELETE keys/gone
send PUT keys/gone second
send DELETE keys/gone
# These changes fill a run of the name index.
puts=$(seq -f '{"op":"put","key":"f/%g","value":""}' -s , 4200)
printf '{"then":[%s]}' "$puts" | send POST txn @-
send DELETE 'keys/f/?recursive=true'
send POST cluster/snapshot
