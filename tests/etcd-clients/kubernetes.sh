#!/usr/bin/env bash
# Runs kube-apiserver on three nodes: with its watch cache, then without, so that pages and watches
# reach the store. EXPECT_PROGRESS=0 accepts an etcd before 3.5.13, where no consistent list comes
# from the cache.
# shellcheck source=tests/etcd-clients/kube.sh
source "$(dirname "$0")/kube.sh"
: "${EXPECT_PROGRESS:=1}"

maps=/api/v1/namespaces/test/configmaps
add() { api $maps -f -o /dev/null -d "{\"metadata\":{\"name\":\"$1\"},\"data\":{\"v\":\"1\"}}"; }
change() { code "$maps/$1" -XPUT -d "{\"metadata\":{\"name\":\"$1\",\"resourceVersion\":\"${3:-}\"},\"data\":{\"v\":\"$2\"}}"; }
version() { api "$1" -f | jq -r .metadata.resourceVersion; }
items='.items[] | "\(.metadata.name)=\(.data.v)"'
seen() { [[ $(jq -r '"\(.type):\(.object.metadata.name):\(.object.data.v)"' "$work/watch" | xargs) == "$1" ]]; }

# Changes three objects between the pages of a list. The pages must not show it; a watch must.
pages_and_watch() {
  local added=$1 changed=$2 deleted=$3 before page next listed watcher
  before=$(api $maps | jq -r "$items" | xargs)
  page=$(api "$maps?limit=7")
  same "remaining items" 23 "$(jq .metadata.remainingItemCount <<<"$page")"
  listed=$(jq -r .metadata.resourceVersion <<<"$page")
  add "$added"
  "${http[@]}" "$url$maps?watch=1&resourceVersion=$listed" >"$work/watch" & watcher=$!
  same "update" 200 "$(change "$changed" 2)"
  k delete configmap "$deleted" >/dev/null
  jq -r "$items" <<<"$page" >"$work/pages"
  while next=$(jq -er .metadata.continue <<<"$page"); do
    page=$(api "$maps?limit=7&continue=$next" -f)
    jq -r "$items" <<<"$page" >>"$work/pages"
  done
  same "all pages are of one revision" "$before" "$(xargs <"$work/pages")"
  same "list at an exact revision" "$before" "$(api "$maps?resourceVersion=$listed&resourceVersionMatch=Exact" | jq -r "$items" | xargs)"
  within 20 "watch from the list on" seen "ADDED:$added:1 MODIFIED:$changed:2 DELETED:$deleted:1"
  stop "$watcher"
  same "kubectl pages" 30 "$(k get configmaps --chunk-size 4 -o name | wc -l)"
}

start_cluster 3
start_api "$endpoints" --etcd-compaction-interval=0
k create namespace test >/dev/null
for n in {10..39}; do add "m$n"; done
refused "create twice" "already exists" k create configmap m10
old=$(version $maps/m10)
same "one of two updates wins" "200 409" "$(change m10 2 "$old") $(change m10 3 "$old")"
pages_and_watch m40 m30 m31
k create deployment web --image none >/dev/null
k scale deployment web --replicas 3 >/dev/null
k create service clusterip web --tcp 80 >/dev/null
head -c 1048576 /dev/urandom >"$work/big"
k create secret generic big --from-file "v=$work/big" >/dev/null

k create --validate=false -f - >/dev/null <<'END'
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ballots.conclave.example}
spec:
  group: conclave.example
  scope: Namespaced
  names: {kind: Ballot, plural: ballots}
  versions:
    - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {round: {type: integer}}}}}
END
ballots=/apis/conclave.example/v1/namespaces/test/ballots
within 60 "a custom resource is served" answers 200 $ballots
same "and created" 201 "$(code $ballots -d '{"apiVersion":"conclave.example/v1","kind":"Ballot","metadata":{"name":"b"},"round":1}')"
within 30 "and patched" k patch ballots.conclave.example b --type merge -p '{"round":2}'

# After a write to another resource, only a progress message brings the cache of services up to date.
for n in {1..5}; do
  same "consistent list of a quiet resource" "200 200" "$(change m11 "q$n") $(code /api/v1/namespaces/test/services)"
done
same "no list gave up on the cache" 0 "$(cached_lists services true)"
[[ $EXPECT_PROGRESS == 0 ]] || same "consistent lists came from the cache" 1 $(($(cached_lists services false) >= 5))

events=/api/v1/namespaces/test/events
listed=$(version $events)
"${http[@]}" "$url$events?watch=1&resourceVersion=$listed&fieldSelector=metadata.name=e" >"$work/watch" & watcher=$!
began=$SECONDS
same "an event" 201 "$(code $events -d '{"metadata":{"name":"e"},"involvedObject":{"namespace":"test"}}')"
within 30 "expires, and a watch sees it" seen "ADDED:e:null DELETED:e:null"
((SECONDS - began >= 5)) || fail "the event expired early"
stop "$watcher"

if is_conclave; then
  same "a value to erase, and its successor" "200 200" "$(change m12 stored-by-mistake) $(change m12 3)"
  grep -rqa stored-by-mistake data || fail "no file has the value before the erasure"
  "${http[@]}" "$url$maps?watch=1&resourceVersion=$(version $maps)" >"$work/watch" & watcher=$!
  conclave erase-history --yes --addr 127.0.0.1:11000 >/dev/null
  same "no file has the erased value" "" "$(grep -rla stored-by-mistake data || true)"
  same "an update after the erasure" 200 "$(change m12 4)"
  within 20 "reaches a watch from before it" seen "MODIFIED:m12:4"
  same "and the server stays ready" 200 "$(code /readyz)"
  stop "$watcher"
fi
stop "$server"

start_api "$endpoints" --watch-cache=false --etcd-compaction-interval=20s
same "objects outlive the server" "3 2" "$(k get deployment web -o 'jsonpath={.spec.replicas}') $(api $ballots/b | jq .round)"
same "a secret of 1 MiB" "$(cksum <"$work/big")" "$(k get secret big -o 'jsonpath={.data.v}' | base64 -d | cksum)"
next=$(api "$maps?limit=1" | jq -r .metadata.continue)
pages_and_watch m41 m32 m33
within 100 "compaction ends an old list" answers 410 "$maps?limit=1&continue=$next"
same "and an old watch" 410 "$(api "$maps?watch=1&resourceVersion=$old&timeoutSeconds=10" | jq .object.code)"
k delete customresourcedefinition ballots.conclave.example >/dev/null
same "delete a collection" "200 0" "$(code $maps -XDELETE) $(api $maps | jq '.items | length')"
same "still ready" 200 "$(code /readyz)"
same "no compaction failed" "" "$(logged 'compact failed')"
no_complaints
