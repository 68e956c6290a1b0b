#!/usr/bin/env bash
# Writes authority.pem, and a certificate of that authority under the names that MinIO reads.
# Usage: certificates.sh DIR NAME    NAME is such as DNS:s3.example.com or IP:127.0.0.1.
set -euo pipefail
mkdir -p "$1"
cd "$1"
new=(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2)
"${new[@]}" -subj /CN=authority -keyout authority.key -out authority.pem
"${new[@]}" -subj /CN=bucket -keyout private.key -out public.crt -CA authority.pem -CAkey authority.key \
  -addext "subjectAltName=$2" -addext basicConstraints=critical,CA:FALSE
