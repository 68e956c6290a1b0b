#!/usr/bin/env bash
# Two Vault servers keep their data and their leader lock in the store.
# shellcheck source=tests/etcd-clients/common.sh
source "$(dirname "$0")/common.sh"

vault_pids=()
root_token=
# call N PATH CURL_ARGUMENTS...: sends a request to Vault server N.
call() { curl -fsS --max-time 30 -H "X-Vault-Token: $root_token" "http://127.0.0.1:82${1}0/v1/$2" "${@:3}"; }
start_vault() {
  cat >"vault$1.hcl" <<END
disable_mlock = true
api_addr = "http://127.0.0.1:82${1}0"
listener "tcp" {
  address = "127.0.0.1:82${1}0"
  tls_disable = true
}
storage "etcd" {
  address = "http://${endpoints//,/,http://}"
  ha_enabled = "true"
}
END
  env -i HOME="$work" "$(command -v vault)" server -config "vault$1.hcl" >>"vault$1.log" 2>&1 &
  vault_pids[$1]=$!
  within 60 "vault$1 listens" call "$1" sys/seal-status
}
unseal() { same "vault$1 is unsealed" false "$(call "$1" sys/unseal -d "$(jq '{key: .keys[0]}' init)" | jq .sealed)"; }
# Only the active server answers with 200.
is_active() { call "$1" sys/health; }
# follows STANDBY ACTIVE
follows() { ! is_active "$1" && [[ $(call "$1" sys/leader | jq -r .leader_address) == *":82${2}0" ]]; }
write_secret() { call "$1" "secret/$2" -L -d "{\"value\":\"$3\"}"; }
read_secret() { call "$1" "secret/$2" -L | jq -r .data.value; }

start_cluster 3
make_leader 0
start_vault 0
call 0 sys/init -d '{"secret_shares":1,"secret_threshold":1}' >init
root_token=$(jq -r .root_token init)
unseal 0
within 60 "vault0 is active" is_active 0
start_vault 1
unseal 1
within 30 "vault1 is its standby" follows 1 0
call 0 sys/mounts/secret -d '{"type":"kv"}'
write_secret 0 a first
same "a read through the standby" first "$(read_secret 1 a)"

echo "# the active server is killed, and its lease expires"
stop "${vault_pids[0]}"
within 60 "vault1 is active" is_active 1
same "vault1 has the secret" first "$(read_secret 1 a)"
start_vault 0
unseal 0
within 30 "vault0 is its standby" follows 0 1

echo "# the store's leader is killed"
stop_node 0
within 60 "a write succeeds" write_secret 1 b second

echo "# the active server stops, and releases its lock"
stop "${vault_pids[1]}" TERM
within 60 "vault0 is active" is_active 0
same "vault0 has both secrets" "first second" "$(read_secret 0 a) $(read_secret 0 b)"
call 0 secret/a -XDELETE
same "a list after a delete" '["b"]' "$(call 0 secret -XLIST | jq -c .data.keys)"
