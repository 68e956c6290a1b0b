#!/usr/bin/env bash
# Three PostgreSQL servers under Patroni, which uses the JSON API. There must never be two primaries
# while the primary and the store's leader are killed, and a new primary must come.
# shellcheck source=tests/etcd-clients/common.sh
source "$(dirname "$0")/common.sh"

# PostgreSQL refuses to run as root, and another user may be unable to read root's tools.
chmod 755 .
cp -r "$PATRONI_VENV/." venv
chmod -R a+rX venv
install -d -o 65534 pg
ttl=20
patroni_pids=()

# Member N has the ports 543N (PostgreSQL) and 800N (Patroni).
start_member() {
  cat >"p$1.yml" <<END
scope: test
name: p$1
etcd3: {hosts: "$endpoints"}
restapi: {listen: "127.0.0.1:800$1", connect_address: "127.0.0.1:800$1"}
watchdog: {mode: "off"}
bootstrap:
  dcs: {ttl: $ttl, loop_wait: 2, retry_timeout: 9, postgresql: {use_pg_rewind: true}}
  initdb: [no-sync, {locale: C}, {auth: trust}]
postgresql:
  listen: 127.0.0.1:543$1
  connect_address: 127.0.0.1:543$1
  data_dir: $work/pg/p$1
  pgpass: $work/pg/pgpass$1
  authentication: {superuser: {username: postgres}, replication: {username: replicator}}
  basebackup: {checkpoint: fast}
  # Shared memory in /dev/shm would outlive a killed server.
  parameters: {unix_socket_directories: "", shared_buffers: 16MB, dynamic_shared_memory_type: mmap}
END
  chmod 644 "p$1.yml"
  HOME=$work/pg "${as_nobody[@]}" venv/bin/python -m patroni "p$1.yml" >>"p$1.log" 2>&1 &
  patroni_pids[$1]=$!
}
# Patroni goes first, so that it can neither restart PostgreSQL nor release its leader key.
kill_member() {
  local postmaster children
  postmaster=$(head -1 "pg/p$1/postmaster.pid")
  stop "${patroni_pids[$1]}"
  kill -STOP "$postmaster"
  read -ra children <<<"$(pgrep -d ' ' -P "$postmaster")"
  kill -KILL "$postmaster" "${children[@]}" 2>/dev/null || true
}
sql() { PGCONNECT_TIMEOUT=5 psql -XAtq -h 127.0.0.1 -p "543$1" -U postgres -c "$2"; }
has_rows() { [[ $(sql "$1" 'select count(*) from marks') == "$2" ]]; }
# The last line of `primaries` names the members that accept writes.
primary() { tail -1 primaries; }
has_primary_other_than() { primary | grep -x '[0-2]' | grep -vx "$1"; }
all_have_rows() { for n in 0 1 2; do within 120 "p$n has $1 rows" has_rows "$n" "$1"; done; }

start_cluster 3
venv/bin/python "$here/poll_primaries.py" 5430 5431 5432 >primaries 2>poll.log &
poller=$!
for n in 0 1 2; do start_member "$n"; done
within 120 "a primary" has_primary_other_than none
old=$(primary)
sql "$old" 'create table marks as select 1 as mark'
all_have_rows 1

echo "# the store's leader is killed"
make_leader 0
changes=$(wc -l <primaries)
stop_node 0
sleep $((ttl + 5))
same "the primary stays beyond its TTL" "$old $changes" "$(primary) $(wc -l <primaries)"
start_node 0

echo "# the primary and the store's leader are killed"
make_leader 1
kill_member "$old"
began=$SECONDS
stop_node 1
within 90 "a new primary" has_primary_other_than "$old"
echo "it came after $((SECONDS - began)) s"
((SECONDS - began >= ttl / 2)) || fail "the old primary's lease ended early"
new=$(primary)
same "it holds the leader key" "p$new" "$(at "${nodes[0]}" get --print-value-only /service/test/leader)"
sql "$new" 'insert into marks values (2)'

echo "# both return"
start_node 1
start_member "$old"
all_have_rows 2
! has_ended "$poller" || fail "the poll of primaries has ended"
same "never two primaries, and no other failover" "$old $new" "$(xargs <primaries)"
# A running member would create its data directory again while it is removed.
for n in 0 1 2; do kill_member "$n"; done
