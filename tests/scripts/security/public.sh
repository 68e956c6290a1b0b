#!/usr/bin/env bash
# Without credentials or -insecure, a public address gets only the probes, on every port.
# shellcheck source=tests/scripts/security/load.sh
source "$(dirname "$0")/load.sh"

# A connection to one of these addresses also comes from it.
PUBLIC=203.0.113.1
ip address add $PUBLIC/32 dev lo
ip address add 2001:db8::1/128 dev lo nodad
conclave secret create secret
conclave secret certificate secret >ca.pem
login=(-H "Authorization: Bearer $(conclave token create ops admin -secret secret)")

# On `[::]`, IPv4 callers have mapped addresses.
start_a() {
  start a -haddr "$IP:11000" -raddr "$IP:12000" -etcd-addr "$IP:13000" -hosts $PUBLIC \
    -hlisten '[::]:11000' -rlisten '[::]:12000' -etcd-listen '[::]:13000' "$@"
  ready "$IP:11000"
}
# grpc STATUS HOST METHOD CURL_ARGUMENTS...: sends an empty message.
grpc() {
  printf '\0\0\0\0\0' >message
  exits 0 "grpc-status: $1" curl --silent --http2-prior-knowledge --dump-header - --output reply \
    -H 'Content-Type: application/grpc' --data-binary @message "http://$2:13000/$3" "${@:4}"
}
# is_refused TEXT HOST CURL_ARGUMENTS...: uses the statuses in $http, $json and $code.
is_refused() {
  answers "$http" "$1" "${@:3}" "$2:11000/api/keys/k"
  answers "$http" "$1" "${@:3}" "$2:11000/k" -X DELETE
  answers "$http" "$1" "${@:3}" "$2:11000/metrics"
  answers "$json" "$1" "${@:3}" "$2:13000/v3/kv/range" -d "$(put k)"
  answers "$json" "$1" "${@:3}" "$2:13000/v3/watch" -H 'Connection: Upgrade' -H 'Upgrade: websocket' \
    -H 'Sec-WebSocket-Version: 13' -H 'Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==' --max-time 20
  answers "$json" '' "${@:3}" "$2:13000/metrics"
  grpc "$code" "$2" etcdserverpb.Maintenance/Status "${@:3}"
  for probe in 11000/livez 11000/readyz/ 13000/health 13000/livez 13000/readyz/serializable_read; do
    answers 200 '' "${@:3}" "$2:$probe"
  done
  answers 204 '' "${@:3}" -X OPTIONS "$2:11000/"
  grpc 0 "$2" grpc.health.v1.Health/Check "${@:3}"
}
b=(-haddr "$IP:11001" -raddr "$IP:12001")

# A node that listens only on public addresses starts only if it may have clients.
e=(-haddr "$PUBLIC:11005" -raddr "$PUBLIC:12005")
exits 78 "$PUBLIC is a public address" conclave -id e "${e[@]}" e
exits 78 'add -hlisten [::]:11005' conclave -id e -haddr '[2001:db8::1]:11005' e
for flag in -secure -hlisten=0.0.0.0:11005 "-rlisten=$IP:12005" -insecure; do
  rm -rf e
  start e "${e[@]}" "$flag"
  ready $PUBLIC:11005
  stop e
done
start e "${e[@]}"
ready $PUBLIC:11005
logs e "$PUBLIC is a public address"
answers 201 '' --interface "$IP" -X PUT $PUBLIC:11005/api/keys/k -d private
stop e

start_a
answers 201 '' -X PUT "$IP:11000/api/keys/k" -d kept -H 'X-Forwarded-For: 192.168.0.7'
http=403 json=403 code=7
why='is a public address, and a node without a secret admits only private ones: start all nodes with -secret FILE, or with -insecure'
is_refused "$PUBLIC $why" $PUBLIC -H 'X-Forwarded-For: 127.0.0.1'
is_refused "2001:db8::1 $why" '[2001:db8::1]'
is_refused "198.51.100.7 $why" "$IP" -H 'X-Forwarded-For: 10.0.0.7, 198.51.100.7'
is_refused "2001:db8::7 $why" localhost -H 'Forwarded: for="[2001:db8::7]:80"'
answers 403 "$why" $PUBLIC:11000/health
logs a "refused a client: $PUBLIC $why"
exits 77 "$why" conclave get k -a $PUBLIC:11000
for port in 11000 12000; do
  exits 1 "$PUBLIC $why" conclave -id b "${b[@]}" -join $PUBLIC:$port b
done
start c -haddr "$IP:11002" -raddr "$IP:12002" -cluster "$PUBLIC:11000,$IP:11002,$IP:11003"
logs c "$PUBLIC $why"
stop c
answers 200 kept "$IP:11000/api/keys/k"
stop a

start_a -insecure
answers 200 kept $PUBLIC:11000/api/keys/k -H 'X-Forwarded-For: 198.51.100.7'
grpc 0 $PUBLIC etcdserverpb.Maintenance/Status
start d -haddr "$IP:11004" -raddr "$IP:12004" -join $PUBLIC:12000 -non-voter
ready "$IP:11004"
stop d
stop a

start_a -secret secret -securing
answers 200 kept "$IP:11000/api/keys/k"
http=403 json=401 code=16
why='is a public address, and -securing admits only private ones without credentials'
is_refused "$PUBLIC $why" $PUBLIC
is_refused "198.51.100.7 $why" "$IP" -H 'X-Forwarded-For: 198.51.100.7'
answers 401 "$why" https://$PUBLIC:11000/api/keys/k
answers 200 kept "${login[@]}" https://$PUBLIC:11000/api/keys/k
answers 200 a2VwdA== --http1.1 "${login[@]}" https://$PUBLIC:13000/v3/kv/range -d "$(put k)"
exits 1 "$why" conclave -id b "${b[@]}" -join $PUBLIC:12000 b
exits 1 'start with -secret' conclave -id b "${b[@]}" -join $PUBLIC:11000 b
start b "${b[@]}" -join $PUBLIC:12000 -secret secret -securing
ready "$IP:11001"
