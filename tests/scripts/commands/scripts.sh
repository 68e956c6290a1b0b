#!/usr/bin/env bash
# The commands as scripts use them: a node's file, renewed tokens, nested locks, and slips of the hand.
# shellcheck source=tests/scripts/commands/setup.sh
source "$(dirname "$0")/setup.sh"
printf 'haddr = "localhost:11005"\nraddr = "localhost:12005"\nsecure = true\ndata-dir = "n"\n' >node.toml

exits 66 n/secret conclave status -c node.toml
exits 64 '<KEY>' conclave get -c node.toml
exits 64 '' conclave token -c node.toml
exits 78 absent conclave status --config absent
exits 64 'conclave status' on_terminal 'conclave stauts' </dev/null
exits 69 'conclave demo' on_terminal 'conclave get a --timeout 900ms' </dev/null
for word in diff apply rollback cp mv mirror env; do exits 64 "Usage: conclave $word" on_terminal "conclave $word" </dev/null; done
for word in status get token stauts; do [ ! -e $word ] || fail "a node has started in ./$word"; done

conclave -c node.toml >n.log 2>&1 &
ready localhost:11005
CONCLAVE_ADDR=:1 conclave lock a -c node.toml -- conclave put k 1 >/dev/null
prints 1 conclave -c node.toml get k
exits 69 localhost:1 conclave get k -c node.toml -a :1 --timeout 200ms

conclave secret certificate n/secret >ca.pem
new_token() { conclave token create "$1" write:k lock: -secret n/secret 2>/dev/null; }
export CONCLAVE_ADDR=:11005 CONCLAVE_CACERT=ca.pem
prints 1 conclave lock a --token <(new_token job) -- sh -c 'conclave get k >/dev/null && conclave get k'
export CONCLAVE_TOKEN_FILE=token
new_token job >token; cp token old-token
prints --secret conclave lock a -- echo --secret
conclave watch k --now >watch.log 2>&1 & watcher=$!
logs watch reset
new_token next >token
conclave token revoke job -secret n/secret >/dev/null
exits 77 '' conclave get k --token old-token
logs watch "put $(conclave put k 2) k"; kill $watcher

{ seq 200 | sed 's/.*/{"key": "k\/&", "value": ""}/'; echo '{"key": "other", "value": ""}'; } >mixed
exits 77 'nothing was imported' conclave import mixed --dry-run
exits 77 'nothing was imported' conclave import mixed
prints 0 conclave ls k/ --count
prints 0 conclave import - --allow-empty </dev/null
exits 65 'no keys' conclave import - </dev/null
prints 2 conclave import - --skip-unchanged <<<'{"key": "k", "value": "2"} {"key": "k2", "value": "2"}'
prints '2\n1' eval 'conclave export k | jq .version'

exits 65 empty conclave put k --non-empty </dev/null
exits 65 'standard input is empty' conclave put k </dev/null
exits 0 '--file -' conclave put k -
exits 65 'write -- before it' conclave put k -alocalhost </dev/null
exits 77 "\`echo\` is watched as a prefix" conclave watch k echo changed
conclave put k $'\e[2J\tb' >/dev/null
exits 0 $'\\u{1b}[2J\tb' on_terminal 'conclave get k' </dev/null
exits 0 $'\e[2J' on_terminal 'conclave get k --raw' </dev/null
first=$(conclave undo k --id once); conclave put k later >/dev/null
prints "$first" conclave undo k --id once
exits 64 'different request' conclave undo k2 --id once
exits 0 'runs again' conclave watch k --now --first --retry 100ms -- sh -c 'cat >>runs; ! mkdir tried'
prints 2 grep -c reset runs

# This shell takes the variables of a command under three locks.
conclave lock 'out er' --ttl 1h -- conclave lock middle -- conclave lock inner -- \
  bash -c 'export -p | grep _LOCK >part; mv part variables; exec sleep 100' &
eventually test -s variables
eval "$(<variables)"
revision=$(conclave put k/a one --create --ttl 1h --id nested)
prints "$revision" conclave put k/a one --create --ttl 1h --id nested
prints '["one","text/plain",true]' eval 'conclave get k/a --json | jq -c "[.value, .content_type, .ttl_ms > 0]"'
exits 1 'condition does not hold' conclave put k/a two --create
exits 0 '"version":2' conclave put k/a two --if-revision "$revision" --json
conclave undo k/a >/dev/null; prints one conclave get k/a
exits 1 'no key' conclave del k/absent
prints 1 conclave del --prefix k/
prints 1 conclave hold k/held 1 -- conclave get k/held
conclave unlock 'out er' >/dev/null
before=$(conclave export k)
for write in 'put k 3' 'del k' 'del --prefix k' 'undo k' 'unlock inner' 'hold k 3 -- true' 'import -'; do
  exits 1 'outer lock' eval "conclave $write" <<<'{"key": "k", "value": "3"}'
done
delete='[{"op": "delete", "key": "k"}]'
for rest in '' ', "else": []' ", \"else\": $delete"; do exits 1 'outer lock' conclave txn <<<"{\"then\": $delete$rest}"; done
prints "$before" conclave export k
conclave lock own --unguarded -- conclave put k 3 >/dev/null

# A lock of another cluster cannot be checked there.
unset CONCLAVE_ADDR CONCLAVE_CACERT CONCLAVE_TOKEN_FILE
node 0; conclave ready --wait 30s
exits 0 'another cluster' conclave lock a -- conclave put k 1
