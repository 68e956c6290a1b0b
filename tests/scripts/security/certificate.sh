#!/usr/bin/env bash
# A certificate of a company: shown by a node, renewed without a restart, and shown by a proxy.
# shellcheck source=tests/scripts/security/common.sh
source "$(dirname "$0")/common.sh"

issue() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout "$1.key" -out "$1.pem" -subj "/CN=$1" "${@:2}" 2>/dev/null; }
issue company
for leaf in first:5 second:90; do
  issue "${leaf%:*}" -days "${leaf#*:}" -CA company.pem -CAkey company.key \
    -addext "subjectAltName=IP:$IP" -addext basicConstraints=CA:FALSE
done
shows() { [[ $(curl --silent --verbose --cacert company.pem "https://$IP:11000/livez" 2>&1) == *"subject: CN=$1"* ]]; }
conclave secret create secret >/dev/null
conclave secret certificate secret >ca.pem
token=$(conclave token create me admin -secret secret)
echo "$token" >token
node=(-haddr "$IP:11000" -raddr "$IP:12000" -secret secret -tls-cert cert.pem -tls-key key.pem)

exits 64 'needs -tls-key' conclave -secure -tls-cert first.pem a
exits 64 'needs a secured node' conclave -tls-cert first.pem -tls-key first.key a

# Files that do not fit never stop a node.
cp first.pem cert.pem; cp second.key key.pem
start b -haddr "$IP:11001" -raddr "$IP:12001" -secret secret -tls-cert first.pem -tls-key second.key -hosts '*.lan'
logs b "does not fit"; logs b "wildcard directly below"
eventually curl --fail "https://$IP:11001/readyz"
exits 0 'FAIL  certificate' doctor "${node[@]}" a
stop b

# An issuer that ends first is named, and a certificate of the future does not replace a valid one.
issue middle -days 2; cat second.pem middle.pem >chain.pem
start c -haddr "$IP:11002" -raddr "$IP:12002" -secret secret -tls-cert chain.pem -tls-key second.key
logs c '"middle" in the chain of -tls-cert expires within 2 days'; ready "$IP:11002"
exits 0 'conclave_certificate_expiry_seconds 17' curl --silent --cacert company.pem -H "Authorization: Bearer $token" "https://$IP:11002/metrics"
printf '%s\n' '[ca]' default_ca=own '[own]' database=index serial=serial policy=any '[any]' CN=supplied >ca.conf; touch index
openssl req -new -key second.key -subj /CN=future -out request; echo basicConstraints=CA:FALSE >extensions
openssl ca -batch -config ca.conf -cert company.pem -keyfile company.key -in request -out chain.pem -outdir . \
  -rand_serial -md sha256 -extfile extensions -startdate 21000101000000Z -enddate 21010101000000Z 2>/dev/null

# Keys are also saved in the older form, and with Windows line ends.
openssl ec -in first.key 2>/dev/null | sed 's/$/\r/' >key.pem
start a "${node[@]}"; ready "$IP:11000"
shows first || fail "the certificate is not shown"
logs a "expires within 5 days"
exits 0 'warn  certificate' doctor "${node[@]}" a
exits 0 'conclave_certificate_expiry_seconds 43' curl --silent --cacert company.pem -H "Authorization: Bearer $(<token)" "https://$IP:11000/metrics"

# Tools reach it with either authority. With the company's, the node stands for a proxy.
exits 0 saved conclave backup --from "$IP:11000" -secret secret --out 1
exits 0 saved conclave backup --from "$IP:11000" -token token -cacert company.pem --out 2
SSL_CERT_FILE=company.pem exits 0 saved conclave backup --from "$IP:11000" -token token --out 4
exits 0 revoked conclave token revoke old -at "$IP:11000" -secret secret -cacert company.pem
exits 69 'cannot be verified' conclave backup --from "$IP:11000" -token token -cacert second.pem --out 3
[ "$(stat -c %a 1 2 a | xargs)" = '600 600 700' ] || fail "$(ls -l)"

cp second.pem cert.pem
logs a "clients see the previous certificate"
shows first || fail "a broken pair has replaced the certificate"
exits 0 'the running node does not use the files' doctor -haddr "$IP:11000" -secret secret -tls-cert second.pem -tls-key second.key a
logs c "is not valid yet: wait, or check this machine's clock; clients see the previous certificate"
cp second.key key.pem; SECONDS=0
eventually shows second
[ $SECONDS -le 15 ] || fail "the renewal took $SECONDS s"
