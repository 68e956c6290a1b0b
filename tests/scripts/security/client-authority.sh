#!/usr/bin/env bash
# The certificates of an etcd cluster keep working on the etcd port, and nowhere else.
# shellcheck source=tests/scripts/security/common.sh
source "$(dirname "$0")/common.sh"

# One RSA key in the older form, as kubeadm writes it, serves all clients.
openssl genrsa -traditional -out client.key 2048 2>/dev/null
authority() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout "$1.key" -out "$1.pem" -subj "/CN=$2" "${@:3}" 2>/dev/null; }
# issue FILE AUTHORITY NAME [EXTENSION [FLAGS...]]: without an extension, OpenSSL 3.0 writes X.509 version 1.
issue() {
  rm -f index*; touch index; echo "${4:-}" >extensions
  openssl req -new -utf8 -key client.key -subj "/O=system:masters/CN=$3" -out request
  openssl ca -batch -config ca.conf -cert "$2.pem" -keyfile "$2.key" -in request -out "$1.pem" -outdir . \
    -rand_serial -md sha256 -days 2 ${4:+-extfile extensions} "${@:5}" 2>/dev/null
}
printf '%s\n' '[ca]' default_ca=own '[own]' database=index serial=serial policy=any '[any]' O=optional CN=supplied >ca.conf
openssl req -x509 -newkey rsa:2048 -nodes -keyout old.key -out old.pem -subj /CN=etcd-ca 2>/dev/null
openssl req -x509 -key client.key -out self.pem -subj /CN=web
authority middle middle -CA old.pem -CAkey old.key
authority stranger etcd-ca
# A certificate in the file that is no authority admits only itself.
authority pinned web -config /dev/null -addext basicConstraints=critical,CA:FALSE
client=extendedKeyUsage=clientAuth k8s=kube-apiserver-etcd-client odd='system:x y,ü'
claims=$(printf '{"name":"web","allow":["admin"]}' | basenc --base64url | tr -d =)
issue server old $k8s "subjectAltName=IP:$IP,DNS:conclave.internal"
issue k8s old $k8s $client
issue root old root $client
issue odd middle "$odd" $client; cat middle.pem >>odd.pem
issue plain old web
issue unlisted old nobody "subjectAltName=URI:conclave:claims:$claims"
issue patroni old patroni $client
issue claiming old web "subjectAltName=URI:conclave:claims:$claims"
issue foreign stranger web $client
issue foreign-plain stranger web
issue forged pinned root $client
issue forged-plain pinned root
issue server-only old web extendedKeyUsage=serverAuth
issue expired old web '' -startdate 20200101000000Z -enddate 20200102000000Z
issue pinned-server stranger web extendedKeyUsage=serverAuth
issue pinned-both stranger web extendedKeyUsage=serverAuth,clientAuth
# Of version 1, only a root can sign.
issue pinned-plain stranger web; cp client.key pinned-plain.key
issue by-plain pinned-plain root $client
issue by-plain-plain pinned-plain root
cp stranger.key plain-root.key
openssl req -new -key plain-root.key -subj /CN=plain-root | openssl x509 -req -key plain-root.key -out plain-root.pem 2>/dev/null
issue by-root plain-root web $client
{ echo 'Bag Attributes'; printf %s "$(<self.pem)"; cat old.pem pinned*.pem plain-root.pem; } | sed 's/$/\r/' >bundle.pem

conclave secret create secret >/dev/null
exits 64 'needs a secured node' conclave -etcd-client-ca old.pem a
exits 64 'needs -etcd-client-ca' conclave -secure -etcd-client-allow web=admin a
exits 64 'expected NAME=PERMISSION' conclave -secure -etcd-client-ca old.pem -etcd-client-allow web=read:a,read:b a
exits 1 'no PEM certificate' conclave -secure -etcd-client-ca old.key b
CONCLAVE_ETCD_CLIENT_CA=bundle.pem conclave config -haddr "$IP:11000" -raddr "$IP:12000" -etcd-addr "$IP:2379" -secret secret \
  -tls-cert server.pem -tls-key client.key -etcd-client-allow "$k8s=write:/registry/ write:compact_rev_key,root=admin" \
  -etcd-client-allow "web=write:/web/,web=read:,${odd/,/%2C}=write:/odd/" >a.toml
start a -c a.toml
export CURL_CA_BUNDLE=old.pem
etcd=https://$IP:2379
eventually curl --fail "$etcd/health"

# puts STATUS CERTIFICATE KEY CURL_ARGUMENTS...
puts() { answers "$1" '' --http1.1 --cert "$2.pem" --key client.key "$etcd/v3/kv/put" -d "{\"key\": \"$(printf %s "$3" | base64)\"}" "${@:4}"; }
puts 200 k8s /registry/a; puts 200 k8s compact_rev_key; puts 403 k8s /web/a
puts 200 odd /odd/a; puts 200 root conclave/a; puts 200 self /web/a
puts 200 plain /web/a; puts 200 plain /web/a --tls-max 1.2
puts 200 claiming /web/a; puts 403 claiming /registry/a
# A program that has a token may still show its unlisted certificate. Only a refusal is logged.
token=$(conclave token create jobs write:/jobs/ read: -secret secret)
patroni=(--http1.1 --cert patroni.pem --key client.key)
answers 200 etcdserver "${patroni[@]}" "$etcd/version"
answers 200 "$token" "${patroni[@]}" "$etcd/v3/auth/authenticate" -d "{\"name\": \"jobs\", \"password\": \"$token\"}"
puts 200 patroni /jobs/a -H "Authorization: $token"
puts 403 unlisted /web/a
logs a 'the common name "nobody"'
if grep 'the common name "patroni"' a.log; then fail 'a client that was served is logged as refused'; fi
conclave token create own write:/own/ -secret secret -certificate own.pem >/dev/null
puts 200 own /own/a --key own.pem
puts 200 pinned /web/a --key pinned.key
puts 200 pinned-both /web/a; puts 200 pinned-plain /web/a
# OpenSSL 3.2 and later write no version 1.
if [[ $(openssl x509 -in plain-root.pem -noout -text) == *'Version: 1'* ]]; then puts 200 by-root /web/a; fi
for name in pinned-server by-plain by-plain-plain forged forged-plain foreign foreign-plain server-only expired; do
  if curl --silent --cert $name.pem --key client.key "$etcd/version"; then fail "$name was accepted"; fi
done
logs a 'its authority is not in -etcd-client-ca'; logs a 'it has expired'; logs a 'lacks clientAuth'
answers 200 'conclave_token_expiry_seconds{name="web"} 17' --http1.1 --cert root.pem --key client.key "$etcd/metrics"
grep -q 'conclave_refused_total{code="unauthenticated"} 9' out || fail "$(grep refused out)"

# etcd accepts these. A reason is logged once for each address, so each client has its own.
issue sha512 middle web $client -md sha512; cat middle.pem >>sha512.pem
issue sha512-plain plain-root web '' -md sha512
issue any-usage old web extendedKeyUsage=anyExtendedKeyUsage
issue policy old web certificatePolicies=critical,1.2.3.4
host=1
for refusal in sha512:SHA-512 sha512-plain:SHA-512 'any-usage:any usage' 'policy:critical extension'; do
  host=$((host + 1)) name=${refusal%:*}
  if curl --silent --interface 127.0.0.$host --cert "$name.pem" --key client.key "$etcd/version"; then fail "$name was accepted"; fi
  eventually grep "certificate of 127.0.0.$host: .*${refusal#*:}" a.log
done

# Neither the HTTP port nor the Raft port accepts the authority, even with the name of a node.
answers 401 unauthenticated --cert root.pem --key client.key "https://$IP:11000/api/keys"
exits 1 'unknown ca' openssl s_client -quiet -connect "$IP:12000" -alpn conclave -cert server.pem -key client.key

# A backup takes the flags and the variables of etcdctl.
exits 0 'keys 7' conclave backup --from-etcd "$IP:2379" --cacert bundle.pem --cert plain.pem --key client.key --out one
ETCDCTL_CACERT=old.pem ETCDCTL_USER=jobs:$token CONCLAVE_SECRET=secret exits 0 'keys 7' conclave backup --from-etcd "$etcd" --out two
exits 0 600 stat -c %a one
exits 69 'permission denied' conclave backup --from-etcd "$etcd" --cacert old.pem --cert k8s.pem --key client.key --out none
exits 69 'invalid peer certificate' conclave backup --from-etcd "$etcd" --cacert self.pem --out none
exits 65 'another certificate' conclave backup --from-etcd "$etcd" --cacert old.pem --cert k8s.pem --key old.key --out none
# The command cannot compare a version 1 certificate with its key, so the node must notice the wrong one.
if conclave backup --from-etcd "$etcd" --cacert old.pem --cert plain.pem --key old.key --out none 2>out; then fail 'a wrong key was accepted'; fi

exits 1 -etcd-client-allow conclave token create web status --replace --addr "$IP:11000" -secret secret
exits 0 $'web\tcertificate\tactive' conclave token list --can write:/web/ --addr "$IP:11000" -secret secret

revoke() { conclave token revoke "$@" -at "$IP:11000" -secret secret; }
exits 64 -common-name revoke root
exits 0 revoked revoke root -common-name; puts 401 root /web/a
exits 0 revoked revoke "$odd"; puts 401 odd /odd/a
exits 0 revoked revoke $k8s; puts 401 k8s /registry/a

# At its expiry, a certificate's connection is closed. A slow machine may need a longer life to open one.
for seconds in 3 20; do
  issue short old web $client -enddate "$(date -u -d "$seconds seconds" +%Y%m%d%H%M%SZ)"
  code=0
  curl --silent --max-time 60 --cert short.pem --key client.key "$etcd/v3/watch" -d '{"create_request": {"key": "YQ=="}}' >stream || code=$?
  if grep -q created stream; then break; fi
done
exits 0 created cat stream
exits 0 '' test "$code" != 28
