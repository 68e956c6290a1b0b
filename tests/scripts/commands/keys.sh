#!/usr/bin/env bash
# The commands for keys and members: their output, their exit codes, and wrong input.
# shellcheck source=tests/scripts/commands/setup.sh
source "$(dirname "$0")/setup.sh"
exports=$(dirname "$0")/../../quick/transcripts/import

[ "$(conclave -h | wc -l)" -le 45 ] || fail "the short help is too long"
exits 69 'localhost:11000' conclave put a 1 --timeout 300ms
exits 1 'not ready' conclave ready
exits 64 'is not host:port' conclave get a -a 11000
exits 64 '<KEY>' conclave get
three_nodes -log info
exits 0 'Healthy: 3 of 3 voters up, 1 may fail.' conclave status

first=$(conclave put a one --create --client deploy)
exits 1 '' conclave put a two --create
exits 1 '' conclave put a two --if-revision $((first + 1))
second=$(USER=ada conclave -a :11001 put a two -if-revision "$first" --id change-2)
prints "$second" conclave put a two --if-revision "$first" --id change-2
prints one conclave get a --revision "$first"
prints two conclave get a --level stale --min-revision "$second" -a :11002
prints none conclave get b --or none
prints "$second\tput\t$(printf %.64s "ada@$(uname -n)")\n$first\tput\tdeploy" eval 'conclave history a | cut -f 1,3,4'
conclave undo a >/dev/null; prints one conclave get a
conclave del a >/dev/null; conclave undo a >/dev/null; prints one conclave get a
conclave undo a >/dev/null; exits 1 'no key' conclave get a
conclave undo a --to "$second" >/dev/null; prints two conclave get a
exits 1 '' conclave del b

# Keys and values stay what they are.
odd=$'d/ü ?&#%+\n..'
for value in -5 'value=x&ttl=1' '' '-----BEGIN PRIVATE KEY-----' -avz; do
  conclave put -- "$odd" "$value" >/dev/null
  prints "$value" conclave get "$odd"
done
conclave put d/e/f -5 --ttl 1h --type text/csv >/dev/null
prints text/csv eval 'conclave get d/e/f --json | jq -r .content_type'
prints 'e/\nü ?&#%+\\n..' conclave ls d/
cmp <(conclave ls d/ -r0) <(printf 'd/e/f\0%s\0' "$odd")
prints '2\td/e/f' eval 'conclave ls -rl d/e | cut -f 2,4'
prints 2 conclave ls --count
exits 65 '1 MiB' conclave put big --file <(head -c 1048577 /dev/zero)
exits 66 absent conclave put a --file absent
exits 64 '' conclave put '' 1
prints 2 conclave del --prefix d/ --dry-run
prints 2 conclave del --prefix d/

exits 0 '"succeeded":true' conclave txn <<<'{"then": [{"op": "put", "key": "t", "value": "1"}]}'
exits 1 '"succeeded":false' conclave txn <<<'{"if": [{"key": "t", "exists": false}], "else": []}'
exits 65 '' conclave txn <<<'{'
conclave put --multi m/a/b 1; conclave put --multi m/c 2
prints 2 conclave get --multi m/c
prints 'a/\nc' conclave ls --multi m/
conclave del --multi m/c; exits 1 'no key' conclave get --multi m/c

prints 3 conclave import "$exports/etcd.json" --dry-run
exits 65 "entry 2: the key \`/x\` would replace" conclave import - --strip-prefix / <<<'{"key":"x","value":""} {"key":"/x","value":""}'
exits 1 'no key' conclave get x
prints 3 conclave import "$exports/etcd.json" --from etcd --strip-prefix /
exits 0 'Consul flags' conclave import "$exports/consul.json" --under consul/
cmp <(conclave get app/binary) <(printf '\xff\0\x01')
contents() { conclave export "$1" | jq -c '[.value, .value_base64, .content_type]'; }
conclave export app/ | conclave import - --under copy/ >/dev/null
for prefix in consul/ copy/; do cmp <(contents app/) <(contents $prefix); done
seq 100001 115000 | sed 's/.*/{"key": "many\/&", "value": ""}/' | conclave import - >/dev/null
exits 0 many/100001 eval 'conclave ls -r many/ | head -1'
prints many/100001 cat out
exits 65 --in-parts conclave del --prefix many/
prints 15000 conclave del --prefix many/ --in-parts
prints 0 conclave ls many/ --count

eval "$(conclave completion bash)"
completes() { COMP_WORDS=("$@") COMP_CWORD=$(($# - 1)); _conclave_with_keys conclave "${*: -1}" "${*: -2:1}"; echo "${COMPREPLY[*]}"; }
prints app/binary completes conclave get app/b
prints 'consul/ copy/' completes conclave get co
conclave put host:port 1 >/dev/null
COMP_LINE='conclave get host:p' prints port completes conclave get host : p
prints history completes conclave hist

prints n1 conclave members lead n1
exits 0 n2 conclave members remove n2 --dry-run
exits 1 '' conclave members remove absent
CONCLAVE_ADDR=:11009,:11001 exits 0 saved conclave backup --out saved
stop n2; node 2 -read-only; conclave ready -a :11002 --wait 30s
exits 77 read-only conclave put a 1 -a :11002
conclave put a 1 -a :11002,:11001 >/dev/null
conclave members remove n2 >/dev/null
prints 'n0\nn1' eval 'conclave members | cut -f 1 | sort'
stop n0
has_no_majority() { conclave status -a :11001 >out; [ $? = 1 ] && grep 'No majority' out; }
eventually has_no_majority
exits 69 leader conclave put a 1 -a :11001 --timeout 4s
stop n1

# A data directory that is named like a command is written as a path.
conclave ./locks -id old >locks.log 2>&1 & pids[locks]=$!
conclave ready --wait 30s
exits 64 'write ./locks' conclave locks
exits 0 '' conclave locks --json
