#!/usr/bin/env bash
# The main commands while one of three nodes is killed and started again all the time.
# With the argument `secured`, the cluster has a secret and the commands have a token.
# shellcheck source=tests/scripts/commands/setup.sh
source "$(dirname "$0")/setup.sh"
flags=()
if [ "${1-}" = secured ]; then
  conclave secret create secret >/dev/null
  conclave secret certificate secret >ca.pem
  conclave token create jobs write: lock: -secret secret >jobs.token
  flags=(-secret secret)
  export CONCLAVE_TOKEN_FILE=jobs.token CONCLAVE_CACERT=ca.pem
fi
three_nodes "${flags[@]}"
if [ "${1-}" = secured ]; then
  exits 77 'needs admin' conclave members lead n1
  prints n1 conclave lock admin -secret secret -- conclave members lead n1
  CONCLAVE_TOKEN_FILE='' CONCLAVE_CACERT='' exits 77 'add -secret FILE' conclave get a
fi
kill -9 "${pids[n0]}"; wait "${pids[n0]}" || true
# The commands know only this node's address.
while :; do
  conclave -id n0 "${flags[@]}" n0 &
  conclave ready --wait 30s && sleep 2
  kill -9 $!; wait $! || true
  sleep 0.3
done >>n0.log 2>&1 & restarts=$!
end_restarts() { kill -STOP $restarts && pkill -9 -P $restarts; }
trap 'end_restarts || true; kill -9 $(jobs -p) 2>/dev/null || true' EXIT

conclave watch app/ --state w -- sh -c 'cat >>events' & watcher=$!
eventually test -s w
[[ $(conclave put app/a 1) =~ ^[0-9]+$ ]] || fail "no revision"
prints 1 conclave get app/a
prints a conclave ls app/
[[ $(conclave del app/a) =~ ^[0-9]+$ ]] || fail "no revision"
exits 1 'no key' conclave get app/a
printf 'x\0y' | conclave put bin >/dev/null
conclave get bin | cmp - <(printf 'x\0y')

exits 7 '' conclave lock nightly -- sh -c 'exit 7'
conclave lock nightly --owner first -- sleep 100 & holder=$!
eventually is_held nightly
exits 75 "held by \`first\`" conclave lock nightly --wait 1s -- true
kill $holder; ends 143 $holder

# The holder and its reaper are frozen until the lock has expired.
cat >frozen <<'END'
wrapper=$(ps -o ppid= -p $PPID)
kill -STOP $wrapper; sleep 0.5; kill -STOP $PPID
while [ -n "$(conclave locks nightly)" ]; do sleep 0.5; done
conclave put report late; echo $? >code
kill -CONT $wrapper
END
conclave lock nightly --ttl 6s -- sh frozen 2>/dev/null & holder=$!
eventually test -s code; ends 79 $holder
prints 1 cat code
exits 1 'no key' conclave get report

# Every write counts once, and the watch has every change, also across its own restart.
for n in $(seq 40); do
  conclave put app/count "$n" >/dev/null
  if [ "$n" = 15 ]; then kill -9 $watcher; fi
  if [ "$n" = 25 ]; then conclave watch app/ --state w -- sh -c 'cat >>events' & fi
  sleep 0.1
done
prints 40 eval 'conclave get app/count --json | jq .version'
has_all() { [ "$(grep -o '"revision":[0-9]*' events | sort -u | wc -l)" = 42 ]; }
eventually has_all

seq 3000 | sed 's/.*/{"key": "many\/&", "value": "&"}/' | conclave import - >/dev/null
prints 3002 eval 'conclave export | conclave import - --under copy/'
prints 3002 conclave ls copy/ -r --count
