#!/usr/bin/env bash
# `hold --keep-running`: the key follows `--check`, and is gone before the service gets a signal to stop.
# shellcheck source=tests/scripts/commands/setup.sh
source "$(dirname "$0")/setup.sh"
node 0; conclave ready --wait 30s

is_stored() { conclave get "$1" >/dev/null 2>&1; }
is_absent() { [ "$(conclave get "$1" --or gone)" = gone ]; }
# The check of the key NAME takes its result from the first word of NAME.plan, and repeats the last word.
cat >check <<'EOF'
#!/bin/sh
[ $# = 0 ] && [ "$CONCLAVE_VALUE" = up ] || exit 9
steps=$(cat "$CONCLAVE_KEY.plan")
result=${steps%% *}
[ "$result" = "$steps" ] || echo "${steps#* }" >"$CONCLAVE_KEY.plan"
echo "$result" >>"$CONCLAVE_KEY.runs"
[ "$result" = hang ] && echo $$ >>"$CONCLAVE_KEY.hung" && exec sleep 100
echo "result $result"
exit "$result"
EOF
# The service writes each signal to NAME.signals, with the key's value at that moment. It ends once NAME.end exists.
cat >service <<'EOF'
#!/bin/bash
for signal in TERM INT QUIT HUP USR1; do
  trap "echo $signal \$(conclave get $1 --or gone) >>$1.signals" $signal
done
echo $$ >"$1.pid"
until [ -e "$1.end" ]; do sleep 0.1; done
exit 7
EOF
chmod +x check service
declare -A holders
# plan NAME RESULTS...
plan() { echo "${@:2}" >"$1.new"; mv "$1.new" "$1.plan"; }
# serve NAME FLAGS...: `setsid` takes the terminal away, if there is one.
serve() {
  : >"$1.runs"
  setsid env --default-signal conclave hold "$1" up --keep-running --ttl 10m "${@:2}" -- ./service "$1" 2>"$1.log" & holders[$1]=$!
  eventually test -s "$1.pid"
}
end() { touch "$1.end"; ends 7 "${holders[$1]}"; }
has_runs() { (($(wc -l <"$1.runs") >= $2)); }
changes() { conclave history "$1" | cut -f 3 | xargs; }

exits 64 --keep-running conclave hold a up --check ./check -- touch ran
exits 64 --create conclave hold a up --create --check ./check -- touch ran
exits 64 --check conclave hold a up --keep-running --check-timeout 1s -- touch ran
[ ! -e ran ] || fail "the command ran after a wrong command line"

# These services run side by side. No key is stored before its check has succeeded.
for name in sick flaky hung taken; do plan $name 1; done
for name in sick flaky taken; do serve $name --check ./check --signal-command-only; done
serve hung --check ./check --check-timeout 1s
for name in sick flaky hung taken; do eventually has_runs $name 3; done
prints '' conclave ls
prints 1 grep -c 'result 1' sick.log

plan sick 0 1 1 2; plan flaky 0 1 1 0 1 1 0; plan hung 0; plan taken 0
eventually is_stored hung; plan hung hang
eventually is_stored taken; conclave put taken other >/dev/null; plan taken 1
logs sick 'exit code 2; after 3 failures'; logs sick 'result 2'; eventually is_absent sick
plan sick 0; eventually is_stored sick
prints 'put delete put' changes sick

# Another process's key is neither removed nor replaced.
logs taken 'after 3 failures'; plan taken 0; logs taken 'another process'
end taken; prints other conclave get taken

# A check that hangs is killed, at its time limit and at the service's end.
logs hung 'was killed after 1s'; eventually is_absent hung
is_gone "$(head -n 1 hung.hung)"
end hung; eventually is_gone "$(tail -n 1 hung.hung)"

# Two failures in a row change nothing.
eventually grep -x 0 flaky.plan; eventually has_runs flaky $(($(wc -l <flaky.runs) + 1))
prints put changes flaky
end flaky

# Only a signal to stop removes the key.
kill "${holders[sick]}"; eventually grep -x 'TERM gone' sick.signals
for signal in TERM INT QUIT; do
  serve $signal --kill-after 100ms --signal-command-only
  for reload in HUP USR1; do kill -$reload "${holders[$signal]}"; eventually grep -x "$reload up" $signal.signals; done
  kill -$signal "${holders[$signal]}"; eventually grep -x "$signal gone" $signal.signals
done

# Without --keep-running, the key shows that the command runs, so it stays.
conclave hold plain up --signal-command-only -- ./service plain & holders[plain]=$!
eventually test -s plain.pid; kill "${holders[plain]}"; eventually grep -x 'TERM up' plain.signals; end plain

# A frozen cluster delays the signal only briefly, whatever --timeout is.
conclave hold frozen up --keep-running --ttl 10m --timeout 5m -- sh -c 'trap "touch asked" TERM; touch frozen.pid
  until [ -e frozen.end ]; do sleep 0.1; done; exit 7' 2>frozen.log & holders[frozen]=$!
eventually test -e frozen.pid
kill -STOP "${pids[n0]}"; kill "${holders[frozen]}"; eventually test -e asked; kill -CONT "${pids[n0]}"
eventually is_absent frozen; end frozen

# Meanwhile no check has brought a key back, and no service that has left was stopped by force.
prints 'delete put delete put' changes sick
for name in sick TERM INT QUIT; do end $name; done

# A key whose check fails during an outage is removed afterwards, long before its TTL ends.
plan outage 0; serve outage --check ./check --timeout 2s; eventually is_stored outage
stop n0; plan outage 1; logs outage 'after 3 failures'; logs outage 'still trying'
node 0; conclave ready --wait 30s
eventually is_absent outage; end outage
