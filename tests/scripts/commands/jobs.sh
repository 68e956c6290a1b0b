#!/usr/bin/env bash
# No process of a job outlives its lock or lease, with or without a terminal.
# shellcheck source=tests/scripts/commands/setup.sh
source "$(dirname "$0")/setup.sh"
node 0; conclave ready --wait 30s

# Four workers: two children, one in its own group, and an orphan in its own session that ignores TERM.
echo 'echo $$ >>workers; exec sleep 300' >worker
cat >tree <<'END'
echo $PPID >reaper
timeout 300 sh worker &
sh worker &
(trap '' TERM; env -i setsid sh worker &)
sh worker
touch next-step
END
has_workers() { [ "$(wc -l <workers)" = 4 ]; }
are_gone() { for id in $(<workers); do is_gone "$id" || return; done; [ ! -e next-step ] && rm workers; }
begin() { setsid conclave "$@" --kill-after 500ms -- sh tree 2>/dev/null & holder=$!; eventually has_workers; }

begin lock term; kill $holder; ends 143 $holder; are_gone
begin lock outer -- conclave lock inner; kill $holder; ends 143 $holder; are_gone
begin hold term 1; kill -HUP $holder; ends 129 $holder; are_gone
begin lock group; kill -9 -- -$holder; eventually are_gone
begin hold killed 1; kill -9 $holder; eventually are_gone
begin lock reaper; kill -9 "$(<reaper)"; ends 137 $holder; are_gone
begin lock parent; kill "$(<reaper)"; ends 143 $holder; are_gone
prints '' conclave locks reaper

# The lock is held while the command's group cleans up.
echo 'trap "sleep 1; conclave put cleaned 1; exit" TERM; sh worker & wait' >slow
setsid conclave lock slow --kill-after 100ms -- sh -c 'sh slow; :' >/dev/null & holder=$!
eventually test -s workers; kill $holder; ends 143 $holder; are_gone
prints 1 conclave get cleaned

# Only the release finds this lock broken.
exits 79 lost conclave lock broken -- sh -c 'setsid sh worker & until [ -s workers ]; do sleep 0.1; done; conclave unlock broken'
are_gone

# The fallback for other systems ends the process group.
CONCLAVE_TEST_PORTABLE=1 setsid conclave lock portable -- sh -c 'sh worker; :' & holder=$!
eventually test -s workers; kill -9 $holder; eventually are_gone

# On a terminal it finds the script's child, also once that is an orphan which ignores TERM.
echo "(trap '' TERM HUP; sh worker); touch next-step" >stubborn
CONCLAVE_TEST_PORTABLE=1 on_terminal 'conclave lock listed --ttl 6s -- sh stubborn' </dev/null >/dev/null & holder=$!
eventually test -s workers; conclave unlock listed; ends 79 $holder; are_gone
CONCLAVE_TEST_PORTABLE=1 conclave watch cleaned --since 0 -- sh worker & holder=$!
eventually test -s workers; kill -9 $holder; eventually are_gone

# A normal end leaves a daemon running, and the command has the caller's descriptors.
setsid -w conclave lock daemon -- sh -c 'setsid sh worker >/dev/null 2>&1 & until [ -s workers ]; do sleep 0.1; done'
kill "$(<workers)"; eventually are_gone
prints 'a\nb' conclave lock input -- sh -c 'cat; cat <&7' <<<a 7<<<b

setsid conclave hold server 1 --signal-command-only -- sh -c 'trap "touch reloaded" HUP; sh worker & wait; wait' & holder=$!
eventually test -s workers; kill -HUP $holder; eventually test -e reloaded
kill -0 "$(<workers)"; kill $holder; ends 143 $holder; are_gone

exits 0 --until-signal conclave lock bare </dev/null
exits 0 'no command after' conclave lock bare -- </dev/null
conclave lock bare --until-signal >token & holder=$!
eventually test -s token; exits 75 held conclave lock bare --wait 300ms -- true
kill $holder; ends 0 $holder

# An interactive shell.
mkfifo keyboard; exec 8<>keyboard
on_terminal 'HISTFILE= PS1= bash --norc --noediting -i' <keyboard >terminal.log & terminal=$!
enter() { echo "$1" >&8; }
is_stopped() { [[ $(ps -o stat= -p "$(<reader)") == T* ]]; }
# The reader uses only built-in commands: a shell that gets Ctrl-Z during `vfork` never shows as stopped.
enter "conclave lock read --ttl 60s -- sh -c 'echo \$\$ >reader; read -r line; echo \$line >typed'"
eventually test -s reader; printf '\032' >&8; eventually is_stopped
enter 'fg; echo "read: $?"'; enter hello
logs terminal 'read: 0'; prints hello cat typed

echo 'conclave lock interrupted --kill-after 500ms -- sh tree; touch next-step' >script
enter 'bash script'; eventually has_workers; printf '\003' >&8
enter 'echo "interrupted: $?"'; logs terminal 'interrupted: 130'; are_gone
prints '' conclave locks interrupted
cat >script <<'END'
conclave lock handled -- sh -c 'trap "exit 1" INT; sh worker'; touch next-step
END
enter 'bash script'; eventually test -s workers; printf '\003' >&8
enter 'echo "handled: $?"'; logs terminal 'handled: 130'; are_gone

# Ctrl-Z stops the renewals, but not the workers in other groups.
enter 'conclave lock background --ttl 4s &'; eventually is_held background
enter 'conclave lock suspended --ttl 6s -- sh tree'; eventually has_workers; printf '\032' >&8
conclave lock suspended -- true; are_gone
enter 'fg; echo "suspended: $?"'; logs terminal 'suspended: 79'
is_held background
enter 'kill %1; wait; exit'; eventually is_gone $terminal
