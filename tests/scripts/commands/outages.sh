#!/usr/bin/env bash
# The commands while nodes are frozen, not started yet, or replaced by a new cluster.
# shellcheck source=tests/scripts/commands/setup.sh
source "$(dirname "$0")/setup.sh"

conclave watch w/ --now --timeout 2s >watch.log 2>&1 &
conclave lock a --wait 60s --timeout 2s -- true >lock.log 2>&1 & waiter=$!
exits 69 refused conclave lock a --timeout 300ms -- true
exits 69 'is away' conclave lock a --wait 1s --timeout 300ms -- true
logs watch 'the cluster is away'; logs lock 'the cluster is away'
three_nodes -log info
ends 0 $waiter; logs lock 'the cluster is back'; logs watch 'the cluster is back'
logs watch "put $(conclave put w/old 1) w/old"
conclave watch w/ --now --first --state state >/dev/null
# The command gets a majority of the addresses at least.
conclave lock a -- printenv CONCLAVE_ADDR | grep , >/dev/null

conclave members lead n0 >/dev/null
kill -STOP "${pids[n2]}"
prints 1 conclave get w/old -a :11002,:11000,:11001 --timeout 2400ms
conclave put other 1 -a :11002,:11000,:11001 --timeout 3s >/dev/null
kill -STOP "${pids[n1]}"
exits 69 '' conclave lock a --wait 0 --timeout 1s -- true

# The new cluster passes the old revisions before the watches can reach it.
for n in 0 1 2; do kill -9 "${pids[n$n]}"; wait "${pids[n$n]}" || true; done
start new -haddr localhost:11005
conclave put w/new 1 -a :11005 >/dev/null
curl -sf -X PUT -d 1 'localhost:11005/api/keys/other/[1-60]' >/dev/null
stop new; start new -haddr localhost:11005 -hlisten localhost:11000
logs watch w/new
prints 'reset\nput' eval 'conclave watch w/ --first --state state | cut -d " " -f 1'
[[ $(<state) =~ ^[0-9]+$ ]] || fail "the state file is not one number"
prints "delete $(conclave del w/new) w/new" conclave watch w/ --first --state state
