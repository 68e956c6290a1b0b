#!/usr/bin/env bash
# The etcd port of a secured node: TLS, client certificates, and a restore that skips revisions.
# shellcheck source=tests/scripts/security/common.sh
source "$(dirname "$0")/common.sh"

conclave secret create secret >/dev/null
conclave secret certificate secret >ca.pem
conclave secret create foreign >/dev/null
token=$(conclave token create me admin -secret secret)
exits 0 wrote conclave token create app write:/app/ -secret secret -certificate app.pem
exits 73 'cannot create' conclave token create app write:/app/ -secret secret -certificate app.pem
conclave token create app admin -secret foreign -certificate foreign.pem >/dev/null
[ "$(stat -c %a app.pem)" = 600 ] || fail "$(ls -l)"
exits 64 'needs -etcd-addr' conclave -etcd-listen 0.0.0.0:2379 a
exits 64 '-etcd-listen' conclave -etcd-addr 0.0.0.0:2379 a

node=(-secret secret -etcd-addr "$IP:2379" -etcd-listen 0.0.0.0:2379)
start a "${node[@]}"
eventually curl --fail "https://$IP:2379/health"
put() { echo "{\"key\": \"$(printf %s "$1" | base64)\"}"; }
url=https://$IP:2379/v3
for version in --http1.1 --http2; do
  exits 0 revision curl --silent --fail $version --cert app.pem "$url/kv/put" -d "$(put /app/1)"
done
answers 403 'permission denied' --http1.1 --cert app.pem "$url/kv/put" -d "$(put /other)"
# A browser shows its certificate for the pages of any site.
page=(--http1.1 --cert app.pem -H 'Origin: https://other.example')
answers 403 other.example "${page[@]}" "$url/kv/put" -d "$(put /app/1)"
answers 403 other.example "${page[@]}" "$url/watch" -H 'Connection: Upgrade' -H 'Upgrade: websocket'
answers 400 'user name is empty' --http1.1 "$url/kv/put" -d "$(put /app/1)"
answers 400 'user name is empty' --http1.1 --cert a/certificate "$url/kv/put" -d "$(put /app/1)"
answers 403 'use https://' -H "Authorization: $token" "http://$IP:2379/v3/kv/put" -d "$(put /app/1)"
answers 401 unauthenticated --cert app.pem https://localhost:11000/api/keys?key=/app/1
if curl --silent --cert foreign.pem "$url/kv/put" -d "$(put /app/1)"; then fail "a foreign certificate is accepted"; fi

call() { curl --silent --no-buffer --max-time 2 -H "Authorization: $token" "$url/$1" -d "$2" || true; }
saved=$(call kv/put "$(put /app/saved)" | jq -r .header.revision)
conclave backup --from localhost:11000 -secret secret --out backup >/dev/null 2>&1
lost=$(call kv/put "$(put /app/lost)" | jq -r .header.revision)
stop a
rm -r a
conclave restore --in backup --out a --id a >/dev/null
start a "${node[@]}"
eventually curl --fail "https://$IP:2379/health"
all='"key": "AA==", "range_end": "AA=="'
exits 0 '"count":"2"' call kv/range "{$all, \"revision\": $saved}"
exits 0 'has been compacted' call kv/range "{$all, \"revision\": $lost}"
exits 0 compact_revision call watch "{\"create_request\": {$all, \"start_revision\": $((lost + 1))}}"

# A record ends the secret's certificates of its name.
conclave token create moved write:/app/ -secret secret -certificate moved.pem >/dev/null
answers 200 revision --http1.1 --cert moved.pem "$url/kv/put" -d "$(put /app/1)"
conclave token create moved write:/app/ --replace -secret secret --addr localhost:11000 >/dev/null
answers 401 'invalid auth token' --http1.1 --cert moved.pem "$url/kv/put" -d "$(put /app/1)"

conclave token revoke app -secret secret >/dev/null
answers 401 'invalid auth token' --http1.1 --cert app.pem "$url/kv/put" -d "$(put /app/1)"
