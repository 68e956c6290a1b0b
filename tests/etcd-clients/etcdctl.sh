#!/usr/bin/env bash
# Checks the etcd API with etcdctl 3.4 or 3.5. The argument says what etcdctl talks to: `one` node,
# `three` nodes, or one `follower` of three. Revisions must rise, but may have gaps.
# shellcheck source=tests/etcd-clients/common.sh
source "$(dirname "$0")/common.sh"

case $1 in
  one) start_cluster 1 ;;
  three) start_cluster 3 ;;
  follower) start_cluster 3; make_leader 0; endpoints=${nodes[1]}; nodes=("$endpoints") ;;
  *) fail "unknown argument $1" ;;
esac

ctl=(etcdctl --endpoints "$endpoints" --dial-timeout 10s --command-timeout 15s)
e() { timeout 40 "${ctl[@]}" "$@"; }
# field FILTER ARGUMENTS...
field() { e -w json "${@:2}" | jq -cr "$1"; }
put() { field .header.revision put "$@"; }
values() { e get --print-value-only "$@" | xargs; }
has_keys() { [[ $(field '.count // 0' get --prefix "$2") == "$1" ]]; }
txn() { printf '%b\n' "${1:+$1\n}" "${2:+$2\n}" "${3:+$3\n}" | e txn -w json; }
grant() { e lease grant "$1" | cut -d' ' -f2; }
p=/etcdctl

echo "# cluster"
within 30 "endpoint health" e endpoint health
e endpoint status -w fields >"$work/status"
distinct() { grep "^\"$1\"" "$work/status" | grep -v ': 0$' | sort -u | wc -l; }
same "one cluster, one leader, a member id each" "1 1 ${#nodes[@]}" \
  "$(distinct ClusterID) $(distinct Leader) $(distinct MemberID)"
same "a version of three numbers" true "$(field 'all(.Status.version | test("^3\\.\\d+\\.\\d+$"))' endpoint status)"
same "members have client URLs" true "$(field "[.members[].clientURLs[0] | strings] | length >= ${#nodes[@]}" member list)"
within 10 "those URLs answer" e endpoint health --cluster
same "no alarm" "" "$(e alarm list)"

echo "# keys"
r1=$(put "$p/k/b" b1); r2=$(put "$p/k/a" a1); r3=$(put "$p/k/c" c1); r4=$(put "$p/k/b" b2)
((0 < r1 && r1 < r2 && r2 < r3 && r3 < r4)) || fail "revisions do not rise"
same "stamps" "[$r1,$r4,2]" "$(field '.kvs[0] | [.create_revision, .mod_revision, .version]' get "$p/k/b")"
put "${p#/}/k/a" other >/dev/null
same "a leading slash counts" "a1 other" "$(values "$p/k/a") $(values "${p#/}/k/a")"
same "prefix" "a1 b2 c1" "$(values --prefix "$p/k/")"
same "the end is left out" "a1 b2" "$(values "$p/k/a" "$p/k/c")"
same "from a key on" "b2 c1" "$(values --from-key --limit 2 "$p/k/b")"
same "count ignores the limit" "[1,true,3]" "$(field '[(.kvs | length), .more, .count]' get --prefix --limit 1 "$p/k/")"
same "keys only" "[null,null,null]" "$(field '[.kvs[].value]' get --prefix --keys-only "$p/k/")"
same "sort, then limit" "b2 c1" "$(values --prefix --sort-by MODIFY --order DESCEND --limit 2 "$p/k/")"
same "previous value" c1 "$(field '.prev_kv.value | @base64d' put --prev-kv "$p/k/c" c2)"
same "delete" '[1,"a1"]' "$(field '[.deleted, (.prev_kvs[0].value | @base64d)]' del --prev-kv "$p/k/a")"
same "delete an absent key" 0 "$(e del "$p/k/a")"
head -c 1400000 /dev/urandom >"$work/big"
put "$p/big" <"$work/big" >/dev/null
same "1.4 MB of binary" "$(cksum <"$work/big")" "$(field '.kvs[0].value' get "$p/big" | base64 -d | cksum)"
head -c 1800000 /dev/zero >"$work/big"
refused "1.8 MB" "request is too large" e put "$p/big" <"$work/big"
refused "empty key" "key is not provided" e put "" x

echo "# past revisions"
put "$p/k/d" d1 >/dev/null
for node in "${nodes[@]}"; do
  same "past range at $node" "a1 b1 c1" "$(at "$node" get --prefix --print-value-only --rev "$r3" "$p/k/" | xargs)"
  same "serializable at $node" d1 "$(at "$node" get --consistency s --print-value-only "$p/k/d")"
done
same "past count, present header" "[2,true]" "$(field "[.count, .header.revision > $r4]" get --prefix --limit 1 --rev "$r2" "$p/k/")"
refused "future revision" "future revision" e get --rev $((r4 + 1000000000)) "$p/k/b"

echo "# transactions"
create=("mod(\"$p/t/a\") = \"0\"" "put $p/t/a 1\nput $p/t/b 2" "get $p/t/a")
rt=$(txn "${create[@]}" | jq 'select(.succeeded).header.revision')
same "one revision" "[$rt,$rt]" "$(field '[.kvs[].mod_revision]' get --prefix "$p/t/")"
same "the other branch" '[null,"1"]' "$(txn "${create[@]}" | jq -c '[.succeeded, (.. | .value? | strings | @base64d)]')"
same "four comparisons" true "$(txn "ver(\"$p/k/b\") > \"1\"\ncreate(\"$p/k/b\") < \"$r2\"\nval(\"$p/k/b\") != \"x\"\nmod(\"$p/k/b\") = \"$r4\"" "del $p/t/b" "" | jq .succeeded)"
refused "one key twice" "duplicate key" txn "" "put $p/t/x 1\nput $p/t/x 2" ""

echo "# watches"
"${ctl[@]}" watch -w json --prefix --prev-kv --rev "$r3" "$p/k/" >"$work/watch" & watcher=$!
events() { jq -r '.Events[] | "\(.prev_kv.value // "" | @base64d)>\(.kv.value // "" | @base64d)"' "$work/watch" | xargs; }
seen() { [[ $(events) == "$1" ]]; }
within 15 "past events, the first included" seen ">c1 b1>b2 c1>c2 a1> >d1"
rd=$(field .header.revision del --prefix "$p/k/")
within 15 "new events" seen ">c1 b1>b2 c1>c2 a1> >d1 b2> c2> d1>"
same "a revision is one message" "[[1,$rd],[1,$rd],[1,$rd]]" "$(tail -1 "$work/watch" | jq -c '[.Events[] | [.type, .kv.mod_revision]]')"
stop "$watcher"
mkfifo "$work/in"
"${ctl[@]}" watch -i <"$work/in" >"$work/progress" 2>&1 & watcher=$!
exec 3>"$work/in"
echo "watch $p/quiet" >&3
rp=$(put "$p/elsewhere" x)
progressed() { echo progress >&3; (($(awk '/progress notify/ { n = $3 } END { print n + 0 }' "$work/progress") >= rp)); }
within 15 "progress on request" progressed
stop "$watcher"; exec 3>&-

echo "# leases"
lease=$(grant 300)
for key in a b c; do put --lease "$lease" "$p/l/$key" $key >/dev/null; done
put "$p/l/c" free >/dev/null
same "time to live" "[300,true,2]" "$(field '[.["granted-ttl"], .ttl > 240, (.keys | length)]' lease timetolive --keys "$lease")"
same "listed" 1 "$(e lease list | grep -c "$lease")"
e lease revoke "$lease" >/dev/null
same "revoking deletes attached keys only" free "$(values --prefix "$p/l/")"
same "an ended lease" -1 "$(field .ttl lease timetolive "$lease")"
refused "put under it" "requested lease not found" e put --lease "$lease" "$p/l/a" x
refused "renew it" "requested lease not found" e lease keep-alive --once "$lease"
lease=$(grant 4)
"${ctl[@]}" lease keep-alive "$lease" >/dev/null & keeper=$!
put --lease "$lease" "$p/alive" yes >/dev/null
sleep 6
same "kept beyond its TTL" yes "$(values "$p/alive")"
stop "$keeper"
within 10 "expired" has_keys 0 "$p/alive"

echo "# locks and elections"
pids=()
for _ in 1 2 3 4; do
  timeout 40 "${ctl[@]}" lock "$p/lock" -- sh -c "echo in >>'$work/order'; sleep 0.3; echo out >>'$work/order'" & pids+=($!)
done
for pid in "${pids[@]}"; do wait "$pid"; done
same "one holder at a time" "in out in out in out in out" "$(xargs <"$work/order")"
"${ctl[@]}" lock --ttl 3 "$p/lock" >"$work/holder" & holder=$!
within 15 "held" test -s "$work/holder"
stop "$holder"
same "a dead holder's lock passes on" next "$(e lock "$p/lock" echo next)"
"${ctl[@]}" elect "$p/vote" first >"$work/first" & first=$!
within 15 "elected" grep -x first "$work/first"
"${ctl[@]}" elect "$p/vote" second >"$work/second" & second=$!
"${ctl[@]}" elect -l "$p/vote" >"$work/observed" & observer=$!
within 15 "two candidates" has_keys 2 "$p/vote/"
within 15 "observed" grep -x first "$work/observed"
same "the second waits" "" "$(cat "$work/second")"
stop "$first" TERM
within 15 "the second is elected" grep -x second "$work/second"
within 15 "and observed" grep -x second "$work/observed"
stop "$observer"; stop "$second" TERM

echo "# compaction"
e compaction "$r4" >/dev/null
for node in "${nodes[@]}"; do
  refused "read below it at $node" "has been compacted" at "$node" get --rev "$r3" "$p/k/b"
done
same "read at it" "a1 b2 c1" "$(values --prefix --rev "$r4" "$p/k/")"
refused "watch below it" "has been compacted" e watch --rev "$r3" "$p/k/b"
refused "compact twice" "has been compacted" e compaction "$r4"

e del --prefix "$p/" >/dev/null; e del --prefix "${p#/}/" >/dev/null
