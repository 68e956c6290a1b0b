#!/usr/bin/env bash
# The commands that start other processes: lock, watch and demo.
# `setsid` takes the terminal away, if there is one.
# shellcheck source=tests/scripts/commands/setup.sh
source "$(dirname "$0")/setup.sh"
mkdir tmp
TMPDIR=$PWD/tmp conclave demo --etcd -insecure -hosts tunnel.example >demo.log & demo=$!
logs demo 'node2 is the leader'
grep -q http://localhost:11000/ui/ demo.log
eval "$(grep -m 1 'kill -9' demo.log)"
logs demo 'node2 has stopped'
prints hello conclave get greeting
answers 200 hello -A Mozilla/5.0 -H 'Host: tunnel.example' -H 'X-Forwarded-For: 203.0.113.7' 'localhost:11000/api/keys/greeting?level=stale'
eval "$(grep -m 1 'kill -USR1' demo.log)"
conclave ready -a :11002 --wait 30s
logs demo 'etcdctl --endpoints localhost:2379,localhost:2380,localhost:2381 '
for port in 2379 2380 2381; do
  answers 200 "$(printf hello | base64)" localhost:$port/v3/kv/range -d "{\"key\": \"$(printf greeting | base64)\"}"
done

prints '-avz a b' conclave lock job -- echo -avz 'a b'
exits 127 absent conclave lock job -- absent
exits 126 '' conclave lock job -- ./tmp
exits 64 'three times' conclave lock job --ttl 3s --kill-after 2s -- true
exits 75 "held by \`demo\`" conclave lock nightly --wait 0 -- true
# The manual's examples do not wait for the demo's lock.
for page in README.md docs/{cli,concepts,locks}.md; do
  example=$(grep -m 1 '^conclave lock ' "$(dirname "$0")/../../../$page")
  exits 0 '' timeout 20 sh -c "exec $example"
done
exits 64 --unguarded conclave lock job -- conclave put --multi a 1
prints 'a/b c' conclave lock 'a/b c' -- printenv CONCLAVE_LOCK
# nginx decodes paths when it serves the API under one. The lock must be renewed there too.
temporary=$(printf '%s_temp_path .;' client_body proxy fastcgi uwsgi scgi)
echo "daemon off; master_process off; user root; pid nginx.pid; events {} http { access_log off; $temporary
  server { listen 8080; location /kv/ { proxy_pass http://127.0.0.1:11000/;
    proxy_set_header X-Forwarded-For \$proxy_add_x_forwarded_for; } } }" >nginx.conf
/usr/sbin/nginx -p . -e stderr -c nginx.conf &
exits 0 '' conclave lock 'a/b c' -a http://localhost:8080/kv/ --ttl 6s -- sh -c 'sleep 7; conclave put a 1'
prints "$(ulimit -n)" conclave lock job -- sh -c 'ulimit -n'
[[ $(conclave lock job </dev/null) =~ ^[0-9]+$ ]] || fail "no token"

# The lock is held until the command's children have ended, and they get its signals.
setsid -w conclave lock job -- sh -c '(sleep 1; conclave put child 1 >/dev/null) &'
prints 1 conclave get child
setsid conclave lock job -- sh -c 'sleep 100 & echo $! >pid; wait' & holder=$!
eventually test -s pid
conclave lock job -- touch ran & waiter=$!
is_queued() { [ "$(conclave locks job | cut -f 5)" = "$1" ]; }
eventually is_queued 1
kill $waiter; ends 143 $waiter; is_queued 0 || fail "a cancelled waiter has kept its place"
kill $holder; ends 143 $holder; is_gone "$(<pid)" || fail "a child has outlived its lock"
[ ! -e ran ] || fail "a cancelled waiter ran its command"
prints '' conclave locks job

rm pid
conclave lock killed -- sh -c 'echo $$ >pid; exec sleep 100' & holder=$!
eventually test -s pid
kill -9 $holder; eventually is_gone "$(<pid)"

# A broken lock ends a command that ignores TERM.
setsid conclave lock job --ttl 6s -- sh -c 'trap "" TERM; sleep 100' 2>/dev/null & holder=$!
eventually is_held job
! conclave unlock job --if-token 1 || fail "an old token has broken the lock"
conclave unlock job >/dev/null; ends 79 $holder
exits 1 'not held' conclave unlock job
exits 79 lost conclave lock job -- conclave unlock job

# Changes during a run cause one further run, and an unread input does no harm.
conclave watch w/ --state state -- sh -c 'printenv CONCLAVE_KEY >>runs; until [ -e go ]; do sleep 0.05; done' & watcher=$!
eventually test -s state
conclave put w/1 --file <(head -c 500000 /dev/zero) >/dev/null
eventually test -s runs
for n in 2 3 4; do last=$(conclave put w/$n x); done
sleep 0.5; touch go
is_saved() { [ "$(<state)" -ge "$last" ]; }
eventually is_saved
kill $watcher; ends 143 $watcher
prints 'w/1\nw/4' cat runs
revision=$(conclave del w/1)
exits 3 'exit code 3' conclave watch w/ --state state --stop -- sh -c 'exit 3'
prints "delete $revision w/1" conclave watch w/ other/ --state state --first
prints 'reset\nput\nput\nput' eval 'conclave watch w/ --now --first -- jq -r .type'
prints 'reset\nput\nput\nput' eval 'conclave watch w/ --since 999999 --first | cut -d " " -f 1'
echo text >state; exits 65 'not a state file' conclave watch --state state

exits 0 hotfix conclave history --prefix prod
exits 0 '"lease"' conclave get services/web/web-1 --json
exits 0 worker-2 curl --silent 'localhost:11000/api/locks/nightly?show=true'
[ "$(conclave get stats/orders)" -gt 1 ] || fail "the demo has stopped writing"
# Without a terminal no key works, so the dashboard must not suggest one.
exits 0 '"demo":false' curl --silent localhost:11000/api/status

nodes=$(pgrep -P $demo)
kill $demo; ends 0 $demo
for id in $nodes; do is_gone "$id"; done
prints '' ls tmp
