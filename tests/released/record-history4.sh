#!/bin/sh
# Records a data directory whose history has format 4, for histories.rs. Needs curl.
# Usage: record-history4.sh CONCLAVE NEW_FOLDER
set -eu
conclave=$1 folder=$2
http=127.83.17.6:18316 raft=127.83.17.6:18317

mkdir "$folder"
"$conclave" -id node0 -haddr "$http" -raddr "$raft" -history-age 876000h -history-revisions 4 "$folder/node0" &
node=$!
trap 'kill "$node"; wait "$node"' EXIT

send() { curl -fsS -o /dev/null --retry 30 --retry-connrefused --retry-delay 1 -X "$1" "http://$http/api/$2" -d "${3:-}"; }
letters() { printf "%$1s" '' | tr ' ' "$2"; }

send PUT keys/kept/changed good
send PUT keys/kept/deleted good
send PUT keys/kept/changed wrong
send DELETE keys/kept/deleted
send PUT keys/referring "$(letters 200 a)"
# This value has a page of its own, so all changes above are trimmed, and none below.
send PUT keys/filler "$(letters 20000 x)"
send PUT keys/referring "$(letters 200 b)"
send PUT keys/referring "$(letters 200 c)"
send DELETE keys/referring
send POST cluster/snapshot
