#!/usr/bin/env bash
# `hold --keep-running` on a secured node, and the commands' help with tokens.
# `setsid` takes the terminal away, if there is one.
# shellcheck source=tests/scripts/commands/setup.sh
source "$(dirname "$0")/setup.sh"
conclave secret create secret >/dev/null
conclave secret certificate secret >ca.pem
conclave token create web write:services/ lock:web -secret secret >web.token
export CONCLAVE_SECRET=secret
as_web=(--token web.token --cacert ca.pem)

# serve FLAGS...: registers a command in the background, which writes its id to `pid`.
serve() {
  rm -f pid hold.log
  setsid conclave hold services/a up --keep-running --ttl 2s "$@" -- \
    sh -c 'printenv CONCLAVE_LEASE >lease; echo $$ >pid; exec sleep 100' 2>>hold.log & holder=$!
  eventually test -s pid
}
still_runs() { if is_gone "$(<pid)"; then fail "the command was stopped"; fi; }
lease_of_key() { conclave get services/a --json | jq -er .lease; }
has_new_lease() { local now; now=$(lease_of_key) && [ "$now" != "$1" ]; }

exits 64 --create conclave hold services/a up --keep-running --create -- touch ran
conclave hold --help >help
grep -q 'hold services/.* --keep-running -- ' help

# The command starts before the cluster does, and gets no lease.
serve --type text/x-up; logs hold 'going on without the key'
[ ! -s lease ] || fail "the command got CONCLAVE_LEASE"
node 0; conclave ready --wait 30s
eventually lease_of_key

# It outlasts a revocation, and an outage.
old=$(lease_of_key); conclave leases revoke "$old" >/dev/null
eventually has_new_lease "$old"; still_runs
old=$(lease_of_key); : >hold.log
# An outage gets one warning. It is the second one if the node stops between a renewal and the key's check.
stop n0; eventually grep -E 'was lost|cannot store' hold.log
sleep 3; still_runs
node 0; conclave ready --wait 30s
eventually has_new_lease "$old"; still_runs
prints up conclave get services/a
exits 0 text/x-up conclave get services/a --json
kill $holder; ends 143 $holder
exits 1 'no key' conclave get services/a

# While the cluster works, the key comes first, and a refusal keeps the command from starting.
prints up conclave hold services/a up --keep-running -- conclave get services/a
exits 7 '' conclave hold services/a up --keep-running -- sh -c 'exit 7'
prints '' conclave hold services/a up --keep-running </dev/null
exits 64 '' conclave hold services/a up --keep-running --ttl 100ms -- touch ran
exits 77 '' conclave hold other up --keep-running "${as_web[@]}" -- touch ran
exits 1 '' conclave hold services/a up --keep-running --guard 'web;token=1' -- touch ran
[ ! -e ran ] || fail "the command ran although its key was refused"
exits 1 'no key' conclave get services/a

# A lost outer lock ends the command, also if no `conclave lock` is its parent.
conclave lock web --until-signal >fencing & locker=$!
eventually test -s fencing
serve --guard "web;token=$(<fencing)"
kill $locker; ends 0 $locker
conclave leases revoke "$(lease_of_key)" >/dev/null
ends 79 $holder; is_gone "$(<pid)"; logs hold 'a surrounding lock was lost'

# So does a refused token.
serve "${as_web[@]}"
conclave token revoke web >/dev/null
ends 77 $holder; is_gone "$(<pid)"

# A token in a variable is not used, and the refusal says so without repeating it.
unset CONCLAVE_SECRET
exits 77 'add -secret FILE' conclave get a
if grep -q CONCLAVE_TOKEN out; then fail "a hint for a variable that is not set"; fi
CONCLAVE_TOKEN=$(<web.token) exits 77 'that file in CONCLAVE_TOKEN_FILE' conclave get a
if grep -qFf web.token out; then fail "the token was printed"; fi

prints 'name: web\npermissions: write:services/ lock:web\nexpires: never' conclave token show web.token
conclave token create ci status -ttl 1h -secret secret >ci.token
left=$(($(date -d "$(CONCLAVE_TOKEN_FILE=ci.token conclave token show | sed -n 's/^expires: //p')" +%s) - $(date +%s)))
((left > 3500 && left <= 3601)) || fail "the token expires in $left s"
echo "conclave_$(printf '{"name":"old","allow":[],"expires":1}' | base64 -w 0 | tr -d =).x" >old.token
exits 0 'expires: 1970-01-01T00:00:01Z (expired)' conclave token show old.token
exits 65 damaged conclave token show <(head -c 30 web.token)
exits 66 absent conclave token show absent
exits 64 'name of a file' conclave token show "$(<web.token)"
