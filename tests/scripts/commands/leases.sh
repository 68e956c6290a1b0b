#!/usr/bin/env bash
# The commands format, hold and leases, and keys that start with a slash.
# `setsid` takes the terminal away, if there is one.
# shellcheck source=tests/scripts/commands/setup.sh
source "$(dirname "$0")/setup.sh"
etcd_export=$(dirname "$0")/../../quick/transcripts/import/etcd.json
node 0; conclave ready --wait 30s
is_absent() { local code=0; conclave get "$1" >/dev/null 2>&1 || code=$?; [ $code = 1 ]; }

prints '' conclave leases
prints 6 conclave format
exits 64 '' conclave format 5

first=$(conclave put /a slash); conclave put a plain >/dev/null
prints slash conclave get /a
prints plain conclave get a
prints 3 conclave import "$etcd_export"
prints '/\na' conclave ls
prints 'a\napp/' conclave ls /
prints "put $first /a" conclave watch / --since $((first - 1)) --first
prints 4 eval 'conclave export / | conclave import - --under /copy'
cmp <(conclave get /copy/app/binary) <(printf '\xff\0\x01')
conclave del /a >/dev/null; prints plain conclave get a
prints 'delete\nput' eval 'conclave history /a | cut -f 3'
conclave undo /a >/dev/null; prints slash conclave get /a
prints 8 conclave del --prefix /

# The keys end with the command.
cat >inside <<'END'
set -e
conclave put /s/b 2 --lease "$CONCLAVE_LEASE" >/dev/null
conclave leases show "$CONCLAVE_LEASE" | cut -f 3-5
conclave ls -l /s/ | cut -f 3
conclave export /s/ >exported
END
prints '60s\t2\t-\n/s/a\n/s/b\nlease\nlease' conclave hold /s/a 1 --ttl 1m -- sh inside
prints '' conclave ls /s/
exits 0 'skipped 2 of the keys' conclave import exported
prints '' conclave ls /s/

exits 7 '' conclave hold k 1 -- sh -c 'exit 7'
exits 127 absent conclave hold k 1 -- absent
exits 1 'condition' conclave hold a 1 --create -- touch ran
exits 64 'three times' conclave hold k 1 --ttl 3s --kill-after 2s -- touch ran
exits 64 '' conclave hold k 1 --ttl 100ms -- touch ran
exits 1 '' conclave hold k 1 --guard 'job;token=1' -- touch ran
[ ! -e ran ] || fail "the command ran without its key"
prints plain conclave get a
ended=$(conclave hold k 1 </dev/null)
exits 1 'no lease' conclave leases show "$ended"
exits 1 lease conclave leases revoke "$ended"
exits 1 lease conclave put k 1 --lease "$ended"
is_absent k; prints '' conclave leases

# hold KEY FLAGS...: holds a key in the background, with a command that writes its id to `pid`.
hold() {
  rm -f pid
  setsid conclave hold "$1" 1 "${@:2}" -- sh -c 'echo $$ >pid; exec sleep 100' 2>hold.log & holder=$!
  eventually test -s pid
}
hold stopped
kill $holder; ends 143 $holder; is_absent stopped

hold revoked --ttl 3s
prints 1 conclave leases revoke "$(conclave leases --json | jq -r .id)"
ends 79 $holder; is_gone "$(<pid)"; logs hold 'was lost'
exits 79 lost conclave hold k 1 -- sh -c "conclave leases revoke \$CONCLAVE_LEASE"

hold killed --ttl 2s
kill -9 $holder; eventually is_gone "$(<pid)"
eventually is_absent killed
prints 'expire\nput' eval 'conclave history killed | cut -f 3'

# Only the etcd API stores more than 1 MiB.
stop n0; node 0 -etcd-addr localhost:2379; conclave ready --wait 30s
printf %01500000d 0 >large
printf '{"key": "%s", "value": "%s"}' "$(printf /large | base64)" "$(base64 -w 0 large)" >put.json
answers 200 revision localhost:2379/v3/kv/put -d @put.json
conclave get /large | cmp - large
before=$(($(conclave ls -l /large | cut -f 1) - 1))
conclave watch /large --since $before --first --json | jq -j .record.value | cmp - large
conclave export /large >exported; jq -j .value exported | cmp - large
exits 65 'only the etcd API' conclave import exported
exits 65 '1 MiB' conclave put /large --file large
