#!/usr/bin/env bash
# The commands of docs/etcd-move.md, from an etcd with passwords. The nodes then get the backup job.
# shellcheck source=tests/etcd-clients/common.sh
source "$(dirname "$0")/common.sh"

# The scenario has a mount namespace, so only its own programs see these names.
printf '127.0.0.%s\n' '1 localhost e0 e1 e2' '10 n0' '11 n1' '12 n2' >hosts
mount --bind hosts /etc/hosts
mkdir bin
ln -s "$STORE_BIN" bin/conclave
export HOME=$work PATH=$work/bin:$PATH

# guide PATTERN: prints the commands of the guide's section on passwords that match.
guide() {
  sed -n '/^## Keep the data closed/,/^## /s/^ *//p' "$here/../../docs/etcd-move.md" | grep -E "^($1)"
}

"${OLD_ETCD:-etcd}" --data-dir old >etcd.log 2>&1 &
old=$!
within 30 "etcd serves" at e0:2379 put /app/a mine
at e0:2379 put /other/a private --lease "$(at e0:2379 lease grant 600 | cut -d' ' -f2)"
conclave backup --from-etcd e0:2379 --out open.backup 2>open.log
same "no warning for an open etcd" "" "$(grep warning open.log)"
for user in root app 'Night Job'; do
  at e0:2379 user add "$user:PASSWORD"
  at e0:2379 role add "$user"
  at e0:2379 user grant-role "$user" "$user"
done
at e0:2379 role grant-permission app --prefix readwrite /app/
at e0:2379 role grant-permission app read /other/
at e0:2379 role grant-permission 'Night Job' --prefix read ''
at e0:2379 auth enable

echo "# the move"
conclave backup --from-etcd e0:2379 --user 'Night Job:PASSWORD' --out reader.backup 2>reader.log
same "a warning without the root role" 2 "$(grep -cE 'has authentication|users cannot be read' reader.log)"
bash -ec "$(guide 'conclave backup')" 2>backup.log
stop "$old"
same "a single key is named" 1 "$(grep -c 'not granted: read access to the single key /other/' backup.log)"
printed=$(grep -E '^(umask|set|conclave) ' backup.log)
same "the guide shows the printed commands" "$(guide 'umask|set |conclave (secret|token)')" "$(grep -v night-job <<<"$printed")"
mkdir used
echo kept | tee used/ca.pem >used/app.token
(cd used && bash -c "$printed" 2>commands.log)
same "the commands replace no file" $'kept\nkept' "$(cat used/ca.pem used/app.token)"
bash -ec "$printed"
bash -ec "$(guide 'conclave restore')"
certificate old-ca
certificate old-client -config /dev/null -CA old-ca.pem -CAkey old-ca.key -addext basicConstraints=CA:FALSE
for n in 0 1 2; do
  # Only n2 knows the authority of the programs' old certificates.
  ((n < 2)) || export CONCLAVE_ETCD_CLIENT_CA=old-ca.pem
  bash -c "exec $(guide "conclave -id n$n")" >"n$n.log" 2>&1 &
  node_pids[n]=$!
  within 60 "n$n serves" curl -fs --cacert conclave-ca.pem "https://n$n:2379/health"
done
unset CONCLAVE_ETCD_CLIENT_CA

echo "# the data stays closed"
# as USER:PASSWORD ARGUMENTS...
as() { at https://n1:2379 --user "$@"; }
app=app:$(<app.token)
root=root:$(<etcd-root.token)
same "the narrow user reads its prefix" $'/app/a\nmine' "$(bash -ec "$(guide etcdctl)")"
export ETCDCTL_CACERT=conclave-ca.pem
same "root reads everything" private "$(as "$root" get --print-value-only /other/a)"
refused "no password" "user name is empty" at https://n1:2379 get /app/a
refused "the old password" "authentication failed" as app:PASSWORD get /app/a
refused "a read beyond the prefix" "permission denied" as "$app" get /other/a
refused "a write beyond the prefix" "permission denied" as "$app" put /other/a x
refused "the narrow token as root" "permission denied" as "root:$(<app.token)" get /other/a
refused "a narrow user's snapshot" "permission denied" as "$app" snapshot save denied.db
refused "a new user" "conclave token create" as "$root" user add new:PASSWORD
refused "a member change" "conclave members remove" as "$root" member remove 1

echo "# a program still shows its old certificate"
shown=(--cert old-client.pem --key old-client.key)
refused "a node without the authority" "deadline exceeded" as "$app" "${shown[@]}" --dial-timeout 2s get /app/a
same "a node with the authority" mine "$(at https://n2:2379 --user "$app" "${shown[@]}" get --print-value-only /app/a)"
refused "the certificate alone" "permission denied" at https://n2:2379 "${shown[@]}" get /app/a

echo "# a follower's snapshot under writes"
write_keys() {
  for ((n = 0; n < 100000; n++)); do
    at https://n0:2379 --user "$app" put "/app/load/$1-$n" x >/dev/null
    echo "/app/load/$1-$n" >>acknowledged
  done
}
has_written() { (($(wc -l <acknowledged) >= 100)); }
write_keys a & first=$!
write_keys b & second=$!
within 90 "100 writes" has_written
sort acknowledged >expected
as "Night Job:$(<night-job.token)" snapshot save nightly.db
for pid in "$first" "$second" "${node_pids[@]}"; do stop "$pid"; done
unset ETCDCTL_CACERT
mkdir data
conclave restore --in nightly.db --out data/n0 --id n0 --haddr 127.0.0.1:11000 --raddr 127.0.0.1:12000
node_flags+=(-insecure)
start_cluster 1
at "$endpoints" get --prefix --keys-only /app/load/ | sort >restored
same "no acknowledged key is missing" "" "$(comm -23 expected restored)"
echo "measured: the snapshot has all $(wc -l <expected) keys that were acknowledged before it"
