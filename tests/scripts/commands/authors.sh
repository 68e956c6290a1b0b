#!/usr/bin/env bash
# Who has changed a key, and who has tried to: `history --by`, and refusals in the audit log.
# shellcheck source=tests/scripts/commands/setup.sh
source "$(dirname "$0")/setup.sh"
conclave secret create secret >/dev/null
conclave secret certificate secret >ca.pem
for name in shop shop-dev blog gone; do conclave token create $name write:prod/ write:test/ -secret secret >$name.token; done
conclave token create reader read:prod/ -secret secret >reader.token
export CONCLAVE_SECRET=secret
node 0; conclave ready --wait 30s
as() { env -u CONCLAVE_SECRET CONCLAVE_TOKEN_FILE="$1.token" CONCLAVE_CACERT=ca.pem conclave "${@:2}"; }
# columns FIELDS FLAGS...: prints some columns of the history.
columns() { conclave history "${@:2}" | cut -f "$1"; }
revisions() { conclave history --json "$@" | jq .revision; }

first=$(as shop put prod/a 1 --client ada)
as shop-dev put prod/a 2 --client shop
second=$(as shop put test/b 1 --client blog)
as blog put prod/a 3 --client shop
as shop del prod/a --client ada
third=$(columns 1 prod/a | sed -n 1p)

prints 'shop/ada\ta\nshop/ada\ta' columns 4,5 --prefix prod --by shop
prints 'prod/a\ntest/b\nprod/a' columns 5 --by shop
prints 'delete\nput' columns 3 prod/a --by shop
prints 'blog/shop' columns 4 --by blog
prints "$third\n$second\n$first" revisions --by shop
prints "$third\n$first" revisions prod/a --by shop
exits 0 'no kept change is by' conclave history --by ada
exits 0 'no kept change is by' conclave history prod/a --by sho
exits 64 'before the first' conclave history --by blog/shop
exits 0 --by conclave history --prefix prod --client shop
exits 0 --by conclave history prod/a --client shop
exits 0 shop/ada as reader history --prefix prod --by shop
if grep -q 'any client can claim' out; then fail "a warning although names are verified"; fi

# refused NAME FIELD COMMAND...: the audit log gets a line for this token with this field.
refused() { exits 77 '' as "$1" "${@:3}"; eventually grep -E "audit: refused .* token=$1 .* $2" n0.log; }
refused reader 'key="prod/pool"' put prod/pool 1
# A repetition adds no line.
exits 77 '' as reader put prod/pool 2
refused reader 'key="prod/db-host"' put prod/db-host 1
prints 1 grep -c 'key="prod/pool"' n0.log
refused reader 'key="prod/old"' del prod/old
refused reader 'key="prod/folder/"' del --prefix prod/folder/
echo '{"then": [{"op": "put", "key": "prod/allowed", "value": "hunter2"}, {"op": "put", "key": "other", "value": "hunter2"}]}' >txn.json
refused shop 'key="other"' txn txn.json
mkdir files; echo hunter2 >files/password
refused reader 'key="prod/app/password"' apply files prod/app
refused blog 'lock="nightly"' lock nightly -- true
as_reader=(-H "Authorization: Bearer $(<reader.token)")
answers 403 forbidden "${as_reader[@]}" https://localhost:11000/key -d '{"prod/raftdb": "hunter2"}'
logs n0 'key="prod/raftdb"'
conclave token revoke gone >/dev/null
refused gone 'key="prod/late"' put prod/late hunter2
refused gone 'key="prod/later"' put prod/later hunter2

# A key cannot pass for another field.
answers 403 forbidden "${as_reader[@]}" -XPUT 'https://localhost:11000/api/keys?key=prod/x%22+token=blog' -d 1
logs n0 'key="prod/x\" token=blog"'
if grep -q hunter2 n0.log; then fail "the log has a value"; fi

# An open cluster verifies no name.
unset CONCLAVE_SECRET
node 1; conclave ready -a :11001 --wait 30s
conclave put a 1 --client ada -a :11001 >/dev/null
exits 0 'any client can claim' conclave history --by ada -a :11001
prints ada columns 4 --by ada -a :11001
