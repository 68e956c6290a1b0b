#!/usr/bin/env bash
# The commands with binary and long keys. A text key looks like each binary key's displayed name.
# shellcheck source=tests/scripts/commands/setup.sh
source "$(dirname "$0")/setup.sh"
node 0; conclave ready --wait 30s
binary=$'k/\xff' twin='k/\xff' long=k/$(printf %04094d 0)
encode() { printf %s "$1" | base64 -w0; }
entry() { printf '{"key":"%s","value":"%s"}' "$(encode "$1")" "$(encode "$2")"; }
nested() { conclave lock outer -- conclave lock inner -- conclave "$@"; }
conditions() { jq -n "{if: [range($1) | {key: \"absent\", exists: false}]}"; }
echo "{\"kvs\":[$(entry "$twin" text),$(entry "$binary" binary),$(entry "$long" long)]}" >etcd.json

conditions 128 | exits 0 '"succeeded":true' nested txn
jq '.more = true' etcd.json | exits 65 incomplete conclave import - --dry-run
jq '[.kvs[1] | .version = 1]' etcd.json | exits 65 'may be base64' conclave import -
exits 65 4,096 conclave import etcd.json --under x
prints 3 conclave import etcd.json

prints binary conclave get "$binary"
prints binary conclave get --key-base64 "$(encode "$binary")"
prints text conclave get "$twin"
prints long conclave get "$long"
exits 64 base64 conclave get --key-base64 '!'
exits 64 UTF-8 conclave del --multi "$binary"
exits 0 'not UTF-8' conclave ls k/
cmp <(conclave ls -r0 k/) <(printf '%s\0' "$long" "$twin" "$binary")
cmp <(conclave ls -r --text-only k/) <(printf '%s\n' "$long" "$twin")
prints 4 eval 'conclave watch k/ --now --first | wc -l'
prints "$(encode "$binary")" conclave watch k/ --now --first -- jq -r '.key_base64 // empty'

conclave export k/ >own.json
prints 3 conclave import own.json --skip-unchanged
cmp own.json <(conclave export k/)
prints 3 conclave import own.json --strip-prefix k/ --under c/
prints binary conclave get $'c/\xff'

for key in "$binary" "$long"; do
  for run in conclave nested; do
    revision=$($run del "$key")
    exits 1 'no key' $run del "$key"
    prints text conclave get "$twin"
    prints "$(encode "$key")" conclave watch k/ --since $((revision - 1)) --first -- printenv CONCLAVE_KEY_BASE64
    $run undo "$key" >/dev/null
  done
  prints 'put delete put delete put' xargs < <(conclave history "$key" | cut -f3)
done
prints binary conclave get "$binary"

# These keys start with the bytes of `m/\xff`, and take more than one page and one request.
jq -nc 'range(10001) | {key_base64: ("bS//" + (tostring | @base64)), value: ""}' | prints 10001 conclave import -
prints 10001 conclave del --prefix m/ --in-parts
prints 0 conclave ls -r --count m/
