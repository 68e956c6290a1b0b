#!/usr/bin/env bash
# Copies Conclave's keys and leases into the etcd snapshot `back.db`: see docs/etcd-move.md#the-way-back.
# Run it in an empty folder. A temporary etcd listens on CLIENT_PORT and PEER_PORT of 127.0.0.1.
set -euo pipefail

if [[ ${1-} != http*://* ]]; then
  echo "usage: $0 URL_OF_THE_ETCD_API [CURL_OPTION...]" >&2
  exit 64
fi
hash curl jq etcd etcdctl etcdutl
conclave=${1%/}
curl_options=(-fsS "${@:2}")
local=http://127.0.0.1:${CLIENT_PORT:-23790}
peer=http://127.0.0.1:${PEER_PORT:-23800}

from() { curl "${curl_options[@]}" "$conclave/v3/$1" -d "$2"; }
# 404 means that the key's lease has ended.
to() {
  cat >bodies # bash would read a pipe one byte at a time
  while read -r body; do
    [[ $(curl -sS -o answer -w '%{http_code}' "$local/v3/$1" -d @- <<<"$body") =~ 200|404 ]] || { cat answer; exit 1; }
  done <bodies
}

# Read the keys in pages, and the leases.
revision=$(from kv/range '{"key": "AA=="}' | jq -r .header.revision)
start=AA==
while from kv/range "{\"key\": \"$start\", \"range_end\": \"AA==\", \"limit\": 20, \"revision\": $revision}" >page || exit; do
  jq -c '.kvs[]?' page
  jq -e .more page >/dev/null || break
  start=$({ jq -r '.kvs[-1].key' page | base64 -d; printf '\0'; } | base64 | tr -d '\n')
done >keys
from lease/leases '{}' | jq -c '.leases[]?' | while read -r lease; do from lease/timetolive "$lease"; done >leases

# Start a temporary etcd whose revisions are above Conclave's.
unset "${!ETCD@}"
export ETCDCTL_ENDPOINTS=$local
run() {
  etcd --data-dir "$1" --listen-client-urls "$local" --advertise-client-urls "$local" --listen-peer-urls "$peer" \
    --quota-backend-bytes 8000000000 2>>etcd.log &
  etcdctl --dial-timeout 30s --command-timeout 30s endpoint health
}
trap 'kill $!' EXIT
run empty
etcdctl snapshot save empty.db
kill $!; wait
etcdutl snapshot restore empty.db --data-dir copy --bump-revision $((revision + 1000000)) --mark-compacted
run copy

# Write leased keys last, when their leases start. The order of creation decides who holds a lock.
jq -c 'select(.lease == null) | {key, value}' keys | to kv/put
jq -c 'select(.grantedTTL) | {ID, TTL: .grantedTTL}' leases | to lease/grant
jq -cn '[inputs | select(.lease)] | sort_by(.create_revision | tonumber)[] | {key, value, lease}' keys | to kv/put
etcdctl snapshot save back.db
