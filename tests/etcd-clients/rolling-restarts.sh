#!/usr/bin/env bash
# Every node restarts twice, one at a time, under etcd's Go client. rolling_load.go makes the load
# and judges the answers.
# shellcheck source=tests/etcd-clients/common.sh
source "$(dirname "$0")/common.sh"

reaches() { has_ended "$load" || (($(wc -l <progress) >= $1)); }
# load_continues PUTS: counts puts instead of seconds, so that a fast machine is not allowed more failures.
load_continues() {
  within 180 "$1 further puts" reaches $(($(wc -l <progress) + $1))
  ! has_ended "$load" || fail "the load has ended: $(<load.log)"
}

start_cluster 3
: >progress
"$ROLLING_LOAD" "${nodes[@]}" >progress 2>load.log &
load=$!
load_continues 500

leaders=0
for n in 0 1 2 0 1 2; do
  if is_leader "$n"; then leaders=$((leaders + 1)); fi
  stop_node "$n" TERM
  load_continues 500
  start_node "$n"
  load_continues 1500
done
echo "measured: $leaders of 6 restarts stopped the leader"

kill "$load"
status=0
wait "$load" || status=$?
grep -v '^{' load.log
same "the load's exit code" 0 "$status"
