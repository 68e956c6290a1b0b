#!/usr/bin/env bash
# A service account of kube-apiserver logs in to secured nodes, and `conclave login --keep` outlasts
# two expiries of its token. The same nodes are the API server's store.
# shellcheck source=tests/etcd-clients/kube.sh
source "$(dirname "$0")/kube.sh"

ttl=10
conclave secret create secret >/dev/null
conclave secret certificate secret >ca.pem
conclave token create k8s write:/registry/ write:compact_rev_key -secret secret -certificate k8s.pem >/dev/null
admin_token=$(conclave token create ops admin -secret secret)
export CURL_CA_BUNDLE=$work/ca.pem XDG_CONFIG_HOME=$work/config
scheme=https
# The file of keys is missing until the API server runs. That must stop only log-ins.
cat >login.toml <<END
[provider.pods]
kind = "kubernetes"
issuer = "https://127.0.0.1"
audience = "conclave-test"
keys-file = "keys.json"
ttl = "${ttl}s"

[rule.shop]
provider = "pods"
when = { sub = "system:serviceaccount:test:shop" }
allow = ["write:shop/"]
END
node_flags=(-secret secret -login login.toml)
start_cluster 3
start_api "$endpoints" --etcd-cafile ca.pem --etcd-certfile k8s.pem --etcd-keyfile k8s.pem
k create namespace test >/dev/null
for account in shop blog; do k create serviceaccount $account >/dev/null; done
k get --raw /openid/v1/jwks >keys.json

cluster=(--addr "127.0.0.1:11000,127.0.0.1:11001,127.0.0.1:11002" --cacert ca.pem)
# project ACCOUNT FILE FLAGS...: replaces the file atomically, as the kubelet does.
project() { k create token "$1" "${@:3}" >projected && mv projected "$2"; }
# with FILE ARGUMENTS...: runs a command with a token.
with() { conclave "${@:2}" "${cluster[@]}" --token "$1"; }
logs_in_at() { conclave login --addr "127.0.0.1:1100$1" --cacert ca.pem --jwt shop.jwt --out once; }

echo "# logging in"
project shop shop.jwt --audience conclave-test
for n in 0 1 2; do within 60 "n$n accepts the service account" logs_in_at $n; done
with once put shop/a 1 >/dev/null
same "the author" 1 "$(with once history shop/a | grep -cE $'\tpods--[a-z2-7]{16}/')"
refused "a key beyond the rule" "write:blog/a" with once put blog/a 1
project blog blog.jwt --audience conclave-test
refused "another service account" "rule" conclave login "${cluster[@]}" --jwt blog.jwt --out none
project shop api.jwt
refused "a token for the API server" "aud" conclave login "${cluster[@]}" --jwt api.jwt --out none
[[ ! -e none ]] || fail "a refused log-in has written a file"

echo "# --keep"
"$STORE_BIN" login "${cluster[@]}" --jwt shop.jwt --out kept --keep >keep.log 2>&1 &
keeper=$!
within 30 "the first token" test -s kept
same "its mode" 600 "$(stat -c %a kept)"
"$STORE_BIN" hold shop/instance up --ttl 3s --until-signal "${cluster[@]}" --token kept >hold.log 2>&1 &
holder=$!
within 30 "the key is held" with kept get shop/instance

# outlasts_expiry WHAT: every write with the kept file succeeds until its present token has expired.
outlasts_expiry() {
  local said end=$((SECONDS + 3 * ttl))
  cp kept earlier
  while said=$(with earlier get shop/a 2>&1); do
    with kept incr shop/writes >/dev/null || fail "$1: the kept token was refused"
    ((SECONDS < end)) || fail "$1: the earlier token does not expire"
    sleep 0.25
  done
  [[ $said == *expired* ]] || fail "$1: $said"
  same "$1" up "$(with kept get shop/instance)"
}
outlasts_expiry "the first expiry"
project shop shop.jwt --audience conclave-test
outlasts_expiry "the second expiry, with a new JWT"
! has_ended $holder || fail "conclave hold has ended"
stop $holder TERM

# The command reads the JWT for each renewal, so it now fails.
cp blog.jwt projected && mv projected shop.jwt
within $((3 * ttl)) "a lasting refusal ends the command" has_ended $keeper
code=0
wait $keeper || code=$?
same "its exit code" 77 $code
