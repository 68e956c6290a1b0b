#!/usr/bin/env bash
# Two API servers and a controller manager, under faults of the store. API server `all` uses all
# nodes. API server `n0` uses only n0, and every fault hits n0, so that no fault can miss it.
# kubernetes_load.py makes the load and judges the answers.
# shellcheck source=tests/etcd-clients/kube.sh
source "$(dirname "$0")/kube.sh"

# n0 runs as another user, by which a routing rule recognises its outgoing connections.
chmod 755 .
install -d -o 65534 data
install "$STORE_BIN" store
STORE_BIN=$work/store
n0_wrapper=("${as_nobody[@]}")
# The log is then purged soon after a snapshot.
node_flags=(-snapshot-log-bytes 1048576)

# The rule for local addresses must come after those of the cut.
ip rule add pref 100 lookup local
ip rule del pref 0
# cut_rules add|del: clients still reach n0, but its peers do not.
cut_rules() {
  ip rule "$1" pref 10 ipproto tcp dport 12000 blackhole
  ip rule "$1" pref 11 ipproto tcp sport 12000 blackhole
  ip rule "$1" pref 12 uidrange 65534-65534 ipproto tcp dport 11001-12002 blackhole
}
another_leads() { is_leader 1 || is_leader 2; }
status() { curl -fsS "http://127.0.0.1:1100$1/api/status" | jq ".$2"; }
has_purged() { curl -fsS -XPOST "http://127.0.0.1:1100$1/api/cluster/snapshot" && (($(status "$1" purged_index) >= $2)); }
# evict_changes N...: leaves the changes so far only in these nodes' histories. A snapshot has the
# newest 8 MiB of changes, and the log keeps as many bytes as the snapshot has.
evict_changes() {
  local n index
  index=$(status "$1" last_log_index)
  for _ in {1..20}; do
    head -c 1000000 /dev/zero | curl -fsS -XPUT --data-binary @- "http://127.0.0.1:1100$1/api/keys/filler" >/dev/null
  done
  for n; do within 60 "n$n has purged its log" has_purged "$n" "$index"; done
}

pods() { [[ $(api /api/v1/namespaces/test/pods -f | jq '.items | length') == "$1" ]]; }
scale() {
  k scale deployment web --replicas "$1" >/dev/null
  url=$second_url within 120 "the deployment has $1 pods" pods "$1"
}

successes() { grep -cx "$1" progress || true; }
reaches() { has_ended "$load" || (($(successes "$1") >= $2)); }
# load_continues SERVER...: waits for further writes, lists and events through each API server.
load_continues() {
  local name kind
  local -A before
  for name; do
    for kind in write list event; do before[$name $kind]=$(successes "$name $kind"); done
  done
  for kind in "${!before[@]}"; do
    within 120 "load continues: $kind" reaches "$kind" $((${before[$kind]} + 30))
  done
  ! has_ended "$load" || fail "the load has ended: $(<load.log)"
}

start_cluster 3
second_url=https://127.0.0.1:16444
start_api "$endpoints" --etcd-compaction-interval=90s
url=$second_url start_api "${nodes[0]}" --etcd-compaction-interval=0
start_controller_manager
k create namespace test >/dev/null
k create deployment web --image none >/dev/null
scale 5

: >progress
TOKEN=$token python3 "$here/kubernetes_load.py" "all=$url" "n0=$second_url" >progress 2>load.log &
load=$!
load_continues all n0

echo "# the leader is killed"
make_leader 0
stop_node 0
within 30 "another node leads" another_leads
load_continues all
# n0 must then catch up by a snapshot, which leaves a gap in its events.
if is_conclave; then evict_changes 1 2; fi
start_node 0
load_continues all n0

echo "# the leader is cut off"
make_leader 0
cut_rules add
within 30 "another node leads" another_leads
load_continues all
# Longer than a node waits before it ends the watches that need a leader.
sleep 8
refused "n0 has no consistent read" "" at "${nodes[0]}" --command-timeout 2s get x
cut_rules del
load_continues all n0

if is_conclave; then
  echo "# a history is deleted"
  early=$(at "${nodes[1]}" put -w json probe early | jq .header.revision)
  at "${nodes[1]}" put probe late >/dev/null
  # Otherwise n0 would rebuild its history from its snapshot and its log.
  evict_changes 0
  stop_node 0 TERM
  rm -r data/n0/history
  load_continues all
  start_node 0
  load_continues all n0
  same "n0 has lost its history" 1 $(($(status 0 oldest_revision) > early))
  refused "n0 refuses a read of its lost history" "has been compacted" at "${nodes[0]}" get --rev "$early" probe
fi

kill "$load"
wait "$load" || fail "$(<load.log)"
cat load.log
scale 12
scale 2
same "consistent lists came from the cache" 1 $(($(url=$second_url cached_lists configmaps false) >= 10))
no_complaints
