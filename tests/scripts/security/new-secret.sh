#!/usr/bin/env bash
# A cluster gets a new secret node by node, under load on both client ports.
# shellcheck source=tests/scripts/security/load.sh
source "$(dirname "$0")/load.sh"
umask 077

old=$(conclave secret create old | cut -d ' ' -f 4)
new=$(conclave secret create new | cut -d ' ' -f 4)
# The first file lacks its last line break, and the second was saved on Windows.
{ printf '%s\xef\xbb\xbf' "$(<old)"; sed 's/$/\r/' new; } >old-new
cat new old >new-old
exits 0 "$old more than once" conclave token create a status -secret <(cat old old)
exits 0 "when $old is removed" conclave token create a status -secret old-new
exits 65 'secret 2 of 2' conclave secret certificate <(cat old; head -n -2 new)
exits 65 'secret 1 of 2' conclave secret certificate <(conclave secret certificate old; cat new)

conclave secret certificate old >ca.pem
conclave token create app write:app/ -secret old | tee token >old.token
conclave token create app write:app/ -secret old -certificate old.pem >/dev/null
cp old.pem client.pem
form -secret old
api=https://$IP:11000/api
answers 201 '' -H "Authorization: Bearer $(<token)" "$api/leases" -d '{"id": "1", "ttl_ms": 600000}'
conclave token create jobs write:jobs/ -secret old --addr "$IP:11000" >recorded.old
secrets() {
  curl --silent -H "Authorization: Bearer $(<token)" "$api/cluster" |
    jq -r '.members | sort_by(.node) | map(.status.secret_ids | join(" ")) | join(", ")'
}
members_have() { [ "$(secrets)" = "$1" ]; }

# A skipped round cuts one node off, until it gets the right file.
exits 0 "does not trust the secret $new" with_node examine 0 -secret new-old
restart 0 -secret new-old
logs n0 'a round was skipped'
logs n0 'does not trust the first secret'
for n in 0 1; do eventually status_is 1 'their secrets differ' -a "$IP:1100$n" -secret old-new; done
restart 0 -secret old-new
ready "$IP:11000"

start_writers
eventually members_have "$old $new, $old, $old"
exits 0 "has $old then $new, and this node has $old" with_node examine 1
for n in 1 2; do step $n -secret old-new; done
conclave secret certificate n0/secret >next
mv next ca.pem
move_clients new
conclave token reissue jobs -secret new -cacert ca.pem --addr "$IP:11000" >recorded.new
for n in 0 1 2; do step $n -secret new-old; done
answers 200 '' -H "Authorization: Bearer $(<old.token)" "$api/status"
answers 200 '' --http1.1 --cert old.pem "https://$IP:13000/v3/kv/put" -d "$(put app/x)"
exits 0 'cannot read the secret' with_node examine 0 -secret mistyped
for n in 0 1 2; do step $n -secret new; done
finish_writers
eventually members_have "$new, $new, $new"
answers 200 '' -H "Authorization: Bearer $(<token)" -X POST "$api/leases/1/renew"

for n in 0 1 2; do
  write=(--http1.1 "https://$IP:1300$n/v3/kv/put" -d "$(put app/x)")
  answers 401 'another secret' -H "Authorization: Bearer $(<old.token)" "https://$IP:1100$n/api/status"
  answers 401 'another secret' -H "Authorization: Bearer $(<recorded.old)" "https://$IP:1100$n/api/whoami"
  answers 200 write:jobs/ -H "Authorization: Bearer $(<recorded.new)" "https://$IP:1100$n/api/whoami"
  answers 401 'invalid auth token' -H "Authorization: $(<old.token)" "${write[@]}"
  if curl --silent --cert old.pem "${write[@]}"; then fail "a certificate of the old secret is accepted"; fi
  exits 1 'secret' conclave -id x -haddr "$IP:11009" -raddr "$IP:12009" -join "$IP:1200$n" -secret old-new "x$n"
done

# A file that is out of date does not destroy the secret.
restart 0 -secret old
logs n0 "lacks the secret $new"
eventually cmp new n0/secret.old
