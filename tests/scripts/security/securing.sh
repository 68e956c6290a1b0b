#!/usr/bin/env bash
# An open cluster is secured node by node, under load on both client ports.
# shellcheck source=tests/scripts/security/load.sh
source "$(dirname "$0")/load.sh"

conclave secret create secret >/dev/null
conclave secret certificate secret >ca.pem
exits 78 '-securing needs a secret' conclave -securing x
other=$(conclave token create other write:other/ -secret secret)
api=$IP:11000/api etcd=$IP:13000/v3

form -insecure
for id in 1 2; do
  answers 201 '' "$api/leases" -d "{\"id\": \"$id\", \"ttl_ms\": 600000}"
  answers 201 '' -X PUT "$api/keys/app/leased$id?lease=$id" -d x
done
session=$(curl --silent "$api/locks/app" -d '{"ttl_ms": 180000}' | jq -r .session)
once=(-X PUT -H 'Idempotency-Key: once' -d x)
answers 201 '' "${once[@]}" "$api/keys/app/once"

# A forgotten -securing cuts the node off and refuses its clients, so the writers start later.
# The flag alone does not open a secured node.
restart 0 -secret secret
logs n0 'no secret'
eventually status_is 1 'their secrets differ' -a "$IP:11001"
eventually status_is 1 'their secrets differ' -a "$IP:11000" -secret secret
stop n0
exits 78 'already secured' conclave -id n0 -securing n0
rm n0/certificate

eventually conclave put ready x
start_writers
with_node start 0 -secret secret -securing
ready "$IP:11000"
writes_go_on
logs n0 '-securing is set'
eventually status_is 0 Healthy -secret secret
exits 0 'has no secret yet' with_node examine 0 -securing
answers 200 '"security":"securing"' "$api/status"
answers 200 '' "$IP:11000/ui/" --compressed --head
answers 200 '"http://' "$etcd/cluster/member/list" -d '{}'
answers 200 '"https://' --http1.1 "https://$etcd/cluster/member/list" -d '{}'
# Tokens are judged. Other credentials are ignored, as on an open node.
answers 200 '' --user proxy:password "https://$api/keys/app/once"
answers 403 forbidden -H "Authorization: Bearer $other" "https://$api/keys/app/once"
answers 401 invalid -H "Authorization: Bearer ${other}x" "https://$api/keys/app/once"
answers 403 tls_required -H "Authorization: Bearer $other" "$api/status"
answers 403 'permission denied' --http1.1 -H "Authorization: $other" "https://$etcd/kv/put" -d "$(put app/x)"
exits 0 'not enabled' curl --silent "$etcd/auth/authenticate" -d '{"name": "a", "password": "b"}'
exits 0 "$other" curl --silent "https://$etcd/auth/authenticate" -d "{\"name\": \"other\", \"password\": \"$other\"}"
for n in 1 2; do step $n -securing -secret secret; done

move_clients secret
app=(--http1.1 -H "Authorization: Bearer $(<token)")
metric() { curl --silent "${app[@]}" "https://$IP:11000/metrics" | sed -n "s/^conclave_open_$1 //p"; }
has_open_clients() { [ "$(metric clients)" = "$1" ]; }
eventually has_open_clients 0
before=$(metric requests_total)
curl --silent "$etcd/watch" -d '{"create_request": {"key": "AA=="}}' >/dev/null &
eventually has_open_clients 1
kill $!
ready "$IP:11000"
answers 200 '' "$api/status"
[ "$(metric requests_total)" = $((before + 2)) ] || fail "$before, then $(metric requests_total) open requests"
[ "$(grep -c "without credentials from $IP" n0.log)" = 1 ] || fail "expected one line for the address"

certificate=$(openssl x509 -in n0/certificate)
for n in 0 1 2; do step $n; done
[ "$(openssl x509 -in n0/certificate)" = "$certificate" ] || fail "the certificate has changed"
finish_writers

# What a client had in the open cluster is still its own.
answers 403 '' -H "Authorization: Bearer $other" -X POST "https://$api/leases/1/renew"
answers 403 '' -H "Authorization: Bearer $other" -X DELETE "https://$api/leases/1"
answers 200 '' "${app[@]}" -X POST "https://$api/leases/1/renew"
for _ in 1 2; do answers 200 '' "${app[@]}" -H 'Idempotency-Key: end' -X DELETE "https://$api/leases/1"; done
exits 0 '"TTL":"600"' curl --silent --cert client.pem "https://$etcd/lease/keepalive" -d '{"ID": 2}'
answers 200 '' "${app[@]}" "https://$api/locks/app/renew" -d "{\"session\": \"$session\"}"
answers 201 'eplayed' "${app[@]}" "${once[@]}" "https://$api/keys/app/once"

for n in 0 1 2; do
  answers 403 tls_required "$IP:1100$n/api/status"
  answers 401 unauthenticated "https://$IP:1100$n/api/status"
  answers 403 'use https://' "$IP:1300$n/v3/kv/put" -d "$(put app/x)"
  answers 400 'user name is empty' --http1.1 "https://$IP:1300$n/v3/kv/put" -d "$(put app/x)"
  exits 1 'its cluster has a secret' conclave -id x -haddr "$IP:11009" -raddr "$IP:12009" -join "$IP:1200$n" "x$n"
done
exits 0 'already secured' with_node examine 0 -securing
