#!/usr/bin/env bash
# With only the image's files and as its user, a node saves a backup over TLS, and `restore` reads it.
# As root, in an empty directory: CONCLAVE_TEST_MINIO=PROGRAM unshare -npf --mount-proc bash SCRIPT ROOT USER
set -euo pipefail
[ -z "$(ip -o address)" ] || { echo "run this script with unshare, as its first lines show" >&2; exit 1; }
root=$1 user=$2 minio=${CONCLAVE_TEST_MINIO:?}
unset CONCLAVE_TEST_MINIO
ip link set lo up

in_image() { timeout 120 chroot --userspec "$user" "$root" /usr/bin/conclave "$@"; }
fail() { echo "$*" >&2; tail -n 8 ./*.log >&2; exit 1; }

# prints TEXT COMMAND...: repeats a command until its output has the text.
prints() {
  for _ in $(seq 100); do
    "${@:2}" >last.log 2>&1 || true
    if grep -qF -- "$1" last.log; then return; fi
    sleep 0.2
  done
  fail "never printed $1: ${*:2}"
}

bash "$(dirname "$0")/certificates.sh" certificates IP:127.0.0.1
install -m 644 certificates/authority.pem "$root/tmp"
unset "${!AWS_@}"
export AWS_ENDPOINT_URL=https://127.0.0.1:9000 AWS_REGION=us-east-1
export AWS_ACCESS_KEY_ID=test-access-key AWS_SECRET_ACCESS_KEY=test-secret-key
mkdir -p objects/acme
MINIO_ROOT_USER=$AWS_ACCESS_KEY_ID MINIO_ROOT_PASSWORD=$AWS_SECRET_ACCESS_KEY MINIO_UPDATE=off MINIO_BROWSER=off \
  "$minio" server --quiet --certs-dir certificates --address 127.0.0.1:9000 objects >minio.log 2>&1 &

# The image has no file of authorities, and the built-in ones do not include the server's.
prints AWS_CA_BUNDLE in_image restore --in s3://acme/prod/ --dry-run
export AWS_CA_BUNDLE=/tmp/authority.pem
in_image -haddr 127.0.0.1:11000 -raddr 127.0.0.1:12000 -backup-url s3://acme/prod/ -backup-every 1s /tmp/node >node.log 2>&1 &
in_image ready --wait 1m --addr 127.0.0.1:11000
in_image put --addr 127.0.0.1:11000 greeting hello
prints "keys 1" in_image restore --in s3://acme/prod/ --dry-run
in_image restore --in s3://acme/prod/ --out /tmp/restored --id node0
