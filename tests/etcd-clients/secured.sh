#!/usr/bin/env bash
# The etcd API of secured nodes: etcdctl logs in with a token, and kube-apiserver with a certificate.
# shellcheck source=tests/etcd-clients/kube.sh
source "$(dirname "$0")/kube.sh"

conclave secret create secret >/dev/null
conclave secret certificate secret >ca.pem
declare -A tokens
tokens[ops]=$(conclave token create ops admin -secret secret)
for name in app other; do tokens[$name]=$(conclave token create $name "write:/$name/" -secret secret); done
conclave token create k8s write:/registry/ write:compact_rev_key -secret secret -certificate k8s.pem >/dev/null
export CURL_CA_BUNDLE=$work/ca.pem
scheme=https
node_flags=(-secret secret)
admin_token=${tokens[ops]}
start_cluster 3
make_leader 0

# A follower must enforce the rules for the writes that it forwards.
follower=https://${nodes[1]}
ctl=(timeout 60 etcdctl --endpoints "$follower" --cacert ca.pem --dial-timeout 10s --command-timeout 15s)
certificate=(--cert k8s.pem --key k8s.pem)
# as NAME ARGUMENTS...
as() { "${ctl[@]}" --user "$1:${tokens[$1]}" "${@:2}"; }
value() { as ops get --print-value-only "$1"; }
denied() { refused "$1" "permission denied" "${@:2}"; }

echo "# logging in"
same "put with a token" OK "$(as app put /app/a 1)"
same "get with a token" 1 "$(as app get --prefix --print-value-only /app/)"
as other put /other/a private >/dev/null
refused "no token" "user name is empty" "${ctl[@]}" get /app/a
refused "a wrong password" "authentication failed" "${ctl[@]}" --user app:wrong get /app/a
same "any user name" 1 "$("${ctl[@]}" --user "root:${tokens[app]}" get --print-value-only /app/a)"
denied "the name of a wider token" "${ctl[@]}" --user "ops:${tokens[app]}" get /other/a
same "put with a certificate" OK "$("${ctl[@]}" "${certificate[@]}" put /registry/probe 1)"
denied "a certificate beyond its prefix" "${ctl[@]}" "${certificate[@]}" get /app/a
# It has the names of the real certificate, but not the secret's signature.
openssl x509 -in k8s.pem -signkey key -out forged.pem 2>/dev/null
refused "a self-signed certificate" "" "${ctl[@]}" --dial-timeout 2s --command-timeout 2s --cert forged.pem --key key get /registry/probe

echo "# prefixes"
denied "get of another key" as app get /other/a
denied "put of another key" as app put /other/a x
denied "a span that ends beyond the prefix" as app get /app/ /other/b
denied "a span that begins before the prefix" as app get /a /app/b
denied "a span without an end" as app get --from-key /app/
denied "a delete beyond the prefix" as app del /app/ /other/b
denied "a watch beyond the prefix" as app watch --prefix /
denied "compaction" as app compaction 2
txn() { printf '%s\n\n' "$@" | as app txn; }
denied "a comparison beyond the prefix" txn 'val("/other/a") = "private"' 'put /app/b 1' 'put /app/b 2'
denied "a branch that is not taken" txn 'val("/app/a") = "1"' 'put /app/b 1' 'put /other/a x'
# nested BRANCH OPERATION KEY: etcdctl cannot nest transactions, so this uses JSON. Prints the status.
nested() {
  jq -n --arg branch "$1" --arg operation "$2" --arg key "$3" \
    '{success: [{request_txn: {($branch): [{request_txn: {success: [{($operation): {key: $key | @base64}}]}}]}}]}' |
    curl -sS -o /dev/null -w '%{http_code}' -H "Authorization: ${tokens[app]}" -d @- "$follower/v3/kv/txn"
}
for branch in success failure; do
  for operation in request_range request_put request_delete_range; do
    same "a nested $operation in $branch, within and beyond the prefix" "200 403" \
      "$(nested $branch $operation /app/nested) $(nested $branch $operation /other/a)"
  done
done
same "refused requests changed nothing" "1,,private" "$(value /app/a),$(value /app/b),$(value /other/a)"

echo "# leases"
lease=$(as other lease grant 300 | cut -d' ' -f2)
as other put --lease "$lease" /other/leased kept >/dev/null
denied "revoking another's lease" as app lease revoke "$lease"
same "its key stays" kept "$(value /other/leased)"
as other lease revoke "$lease" >/dev/null
same "its owner revokes it" "" "$(value /other/leased)"

echo "# revocation"
# revocation_ends_watch NAME KEY LOGIN_FLAGS...
revocation_ends_watch() {
  local watcher deadline
  "${ctl[@]}" "${@:3}" watch --rev "$(as ops put -w json "$2" before | jq .header.revision)" "$2" >"watch-$1.log" 2>&1 &
  watcher=$!
  within 20 "$1 watches" grep -x before "watch-$1.log"
  deadline=$((${EPOCHREALTIME//[.,]/} + 5000000))
  conclave token revoke "$1" -at 127.0.0.1:11000 -secret secret >/dev/null
  until has_ended $watcher; do
    ((${EPOCHREALTIME//[.,]/} < deadline)) || fail "the watch of $1 outlives its revocation by 5 s"
    sleep 0.1
  done
  echo "ok: revocation ends the watch of $1"
}
revocation_ends_watch app /app/watched --user "app:${tokens[app]}"
refused "a revoked token" "authentication failed" as app get /app/a

echo "# recorded tokens"
manage() { conclave token "$@" --addr 127.0.0.1:11000 -secret secret; }
tokens[web]=$(manage create web write:/web/ write:/old/)
same "put with a recorded token" OK "$(as web put /old/a 1)"
manage set web write:/web/ >/dev/null
denied "a narrowed token" as web put /old/a 2
as ops del "" --prefix >/dev/null
same "the token outlives a delete of all keys" OK "$(as web put /web/a 1)"
manage create web --replace >/dev/null
refused "a replaced token" "authentication failed" as web get /web/a

echo "# the Raft port"
# greet PEM: sends the greeting of a node of another cluster, and prints the length of the answer.
greet() {
  { printf '\0\0\0\x30CNCL\3'; head -c 43 /dev/zero; } |
    { timeout 10 openssl s_client -quiet -alpn conclave -connect 127.0.0.1:12000 -cert "$1" -key "$1" 2>>greet.log || true; } | wc -c
}
same "a node's certificate gets an answer" 1 $(($(greet data/n1/certificate) > 0))
same "a client's certificate gets none" 0 "$(greet k8s.pem)"

echo "# kube-apiserver"
start_api "$endpoints" --etcd-cafile ca.pem --etcd-certfile k8s.pem --etcd-keyfile k8s.pem --etcd-compaction-interval=5s
k create namespace test >/dev/null
k create configmap first --from-literal v=1 >/dev/null
same "an object" 1 "$(k get configmaps -o 'jsonpath={.items[*].data.v}')"
same "a consistent list came from the cache" 1 $(($(cached_lists configmaps false) >= 1))
same "an event, which needs a lease" 201 \
  "$(code /api/v1/namespaces/test/events -d '{"metadata":{"name":"e"},"involvedObject":{"namespace":"test"}}')"
early=$(as ops put -w json /early 1 | jq .header.revision)
is_compacted() { [[ $(as ops get --rev "$early" /early 2>&1) == *"has been compacted"* ]]; }
within 60 "it compacts the store" is_compacted
same "nothing was refused" "" "$(logged 'compact failed|PermissionDenied')"
no_complaints
stop "$server"
revocation_ends_watch k8s /registry/watched "${certificate[@]}"
refused "a revoked certificate" "invalid auth token" "${ctl[@]}" "${certificate[@]}" get /registry/probe
