#!/usr/bin/env bash
# Slips of an operator stop the start, or show in `status` and `doctor`.
# shellcheck source=tests/scripts/security/load.sh
source "$(dirname "$0")/load.sh"

conclave secret create one
two=$(conclave secret create two | cut -d ' ' -f 4)
conclave secret certificate one >ca.pem

# The addresses belong to two clusters.
form -insecure
alone=(-haddr "$IP:11009" -raddr "$IP:12009")
start alone "${alone[@]}"
ready "$IP:11009"
eventually status_is 0 Healthy -a "$CONCLAVE_ADDR,$IP:11008"
for addresses in "$CONCLAVE_ADDR,$IP:11009" "$IP:11009,$IP:11001"; do
  exits 1 'belong to 2 clusters' conclave status -a "$addresses"
  exits 1 'belong to 2 clusters' conclave status -a "$addresses" --json
done
stop alone
start alone "${alone[@]}" -secret one
ready "$IP:11009"
exits 1 "$IP:11009 belongs to another cluster" conclave status -a "$CONCLAVE_ADDR,$IP:11009"
exits 1 "$IP:11000 belongs to another cluster" conclave status -a "$IP:11000,$IP:11009" -secret one
stop alone

# Each machine has made its own secret.
stop n0
eventually status_is 0 'n0 is unreachable: Connection refused'
with_node start 0 -secret one -securing
restart 1 -secret two -securing
eventually status_is 1 'which is not trusted by' -a "$IP:11002"
exits 1 "Secrets of n1: $two (signs)" conclave status -a "$IP:11002"
eventually status_is 1 'n0 cannot connect to n1: their secrets differ' -a "$IP:11000"
restart 1 -secret one -securing
eventually status_is 0 Healthy
for n in 0 1 2; do stop n$n; done

# A file that cannot be read ends the start. In a further user namespace, permissions apply to root too.
install -m 000 two locked
exits 78 'Permission denied' timeout 20 unshare -U "$CONCLAVE" -secret locked alone
ln -s loop loop
for file in loop . two/below; do exits 78 'cannot read the secret' conclave -secret $file alone; done
exits 78 'cannot read the secret' conclave -secret loop empty
exits 0 'FAIL  security: cannot read the secret' doctor -secret loop alone

# The stored secret never stands in, because the file may be meant to replace it after a leak.
head -n 3 two >damaged
for file in missing damaged; do
  exits 78 'start without -secret' conclave -secret $file alone
  exits 0 'FAIL  security: cannot read the secret' doctor "${alone[@]}" -secret $file alone
done
cmp one alone/secret

# Debian gives a machine's own name a loopback address.
printf '%s\n' '127.0.0.1 localhost' '127.0.1.1 own.example' "$IP peer.example" >hosts
mount --bind hosts /etc/hosts
names() { doctor -inmem -haddr own.example:11000 -cluster own.example:11000,peer.example:11001 "$@"; }
exits 0 'ok    name -cluster peer.example' names -raddr own.example:12000 -rlisten 0.0.0.0:12000
exits 0 'set -rlisten' names -raddr own.example:12000
exits 0 'set -raddr' names -raddr localhost:12000 -rlisten 0.0.0.0:12000
