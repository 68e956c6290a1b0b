#!/usr/bin/env bash
# A mirror without privileges meets a full disk, a gap in the history and a new cluster. Needs `unshare -rmn`.
# shellcheck source=tests/scripts/commands/setup.sh
source "$(dirname "$0")/setup.sh"

node 0 -history-revisions 10
mkdir disk; mount -t tmpfs -o size=1m none disk
conclave put app/a one
unshare --map-user=1 --map-group=1 conclave mirror app disk --mode 400 --timeout 1s 2>mirror.log &
has() { grep -qx "$2" "disk/current/$1"; }
eventually has a one

head -c 900k /dev/zero >disk/filler
printf '{"then": [{"op": "put", "key": "app/a", "value": "two"}, {"op": "put", "key": "app/sub/large", "value": "%300000s"}]}' x | conclave txn
logs mirror 'the last files stay until there is space'
has a one; prints a ls disk/current/
rm disk/filler
eventually has a two; prints 300000 stat -c %s disk/current/sub/large

# A running mirror removes the replaced files after their minute.
touch -d '2 minutes ago' disk/.conclave-mirror/*.files
has_one_tree() { [ "$(find disk -name a | wc -l)" = 1 ]; }
eventually has_one_tree

# The changes are made on a port that the mirror does not know, and leave the history.
stop n0; node 0 -history-revisions 10 -hlisten localhost:11005
conclave del app/sub/large -a :11005; conclave put app/a three -a :11005
is_compacted() {
  curl -sf -X PUT -d 1 'localhost:11005/api/keys/other/[1-50]'
  [ "$(curl -s -o /dev/null -w '%{http_code}' 'localhost:11005/api/keys/other/1?revision=20')" = 410 ]
}
eventually is_compacted
logs mirror 'the cluster is away'; has a two
stop n0; node 0 -history-revisions 10
eventually has a three; prints a ls disk/current/

# The new cluster's revisions are lower than those that the mirror has seen.
stop n0; start new
logs mirror 'they stay until it has keys'; has a three
conclave put app/b new; eventually has b new
conclave put app/b newer; eventually has b newer
prints b ls disk/current/
conclave del app/b; eventually test ! -e disk/current/b
