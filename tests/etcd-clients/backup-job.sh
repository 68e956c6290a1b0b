#!/usr/bin/env bash
# A backup job around a move: the snapshot that etcd has saved, and the job's certificate on Conclave.
# shellcheck source=tests/etcd-clients/common.sh
source "$(dirname "$0")/common.sh"

guide=$here/../../docs/etcd-move.md
mkdir bin
ln -s "$STORE_BIN" bin/conclave
ln -s "$(command -v etcdutl || command -v etcdctl)" bin/etcdutl
export PATH=$work/bin:$PATH
# fails CODE FILE ARGUMENTS...: conclave ends with CODE. Its message stays in FILE.
fails() {
  local code=0
  conclave "${@:3}" 2>"$2" || code=$?
  same "the exit code of $3" "$1" "$code"
}
commands() { grep -E '^(etcdutl|etcd|conclave) ' "$1"; }

echo "# an etcd with --auto-tls"
url=https://127.0.0.1:2379
etcd --data-dir old --auto-tls --listen-client-urls $url --advertise-client-urls $url >etcd.log 2>&1 &
old=$!
trust=(--cacert old/fixtures/client/cert.pem)
within 30 "etcd serves" at $url "${trust[@]}" put /app/a mine
fails 69 auto-tls.log backup --from-etcd $url "${trust[@]}" --out none
same "the error names the case" 1 "$(grep -c 'P-521 key of --auto-tls' auto-tls.log)"
same "the error blames no flag" 0 "$(grep -c 'Use the endpoints' auto-tls.log)"
at $url "${trust[@]}" snapshot save nightly.db
stop "$old"

echo "# etcd's snapshot"
fails 65 restore.log restore --in nightly.db --dry-run
fails 65 pipe.log restore --in - --out none <nightly.db
fails 65 export.log export --backup nightly.db
for log in restore.log pipe.log export.log; do
  same "$log names the file's kind" 1 "$(grep -c 'is a snapshot of etcd' $log)"
done
gzip --keep nightly.db
fails 65 gzip.log restore --in nightly.db.gz --dry-run
same "a compressed file is not called damaged" 1 "$(grep -c 'is compressed with gzip' gzip.log)"
same "both errors have the same commands" "$(commands pipe.log)" "$(commands auto-tls.log)"
same "the guide shows the commands" "$(commands restore.log)" "$(sed -n '/^etcdutl snapshot restore/,+2p' "$guide")"
mapfile -t steps < <(commands restore.log)
bash -ec "${steps[0]}"
bash -c "exec ${steps[1]}" >temporary.log 2>&1 &
temporary=$!
within 30 "the temporary etcd serves" at localhost:2379 endpoint health
bash -ec "${steps[2]}"
stop "$temporary"

echo "# the guide's settings for kubeadm"
certificate ca
signed=(-config /dev/null -CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE)
certificate n0 "${signed[@]}" -addext subjectAltName=IP:127.0.0.1
certificate kube-etcd-healthcheck-client "${signed[@]}"
mkdir pki
for names in ca:ca n0:server kube-etcd-healthcheck-client:healthcheck-client; do
  cp "${names%:*}.pem" "pki/${names#*:}.crt"
  cp "${names%:*}.key" "pki/${names#*:}.key"
done
conclave secret create secret
sed -n "/^secret = /,/^ownerless/{s|/etc/kubernetes/pki/etcd|$work/pki|;p}" "$guide" >n0.toml
member=(-id n0 -haddr 127.0.0.1:11000 -raddr 127.0.0.1:12000)
conclave restore --in etcd.backup --out n0 "${member[@]/#-/--}"
"$STORE_BIN" -c n0.toml "${member[@]}" -etcd-addr 127.0.0.1:2379 n0 >n0.log 2>&1 &
within 60 "n0 serves" curl -fs --cacert ca.pem $url/health
# job CERTIFICATE ARGUMENTS...
job() { at $url --cacert ca.pem --cert "pki/$1.crt" --key "pki/$1.key" --command-timeout 20s "${@:2}"; }
named=$(grep -oP 'backup job must use .\K[a-z-]+(?=\.crt)' "$guide")
same "the converted snapshot has the key" mine "$(job "$named" get --print-value-only /app/a)"
job "$named" snapshot save moved.db
conclave restore --in moved.db --dry-run
refused "a job with server.crt" "permission denied" job server snapshot save denied.db
