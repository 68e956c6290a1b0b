# Shared setup of the scenarios that run kube-apiserver.
# shellcheck shell=bash source=tests/etcd-clients/common.sh
source "$(dirname "$0")/common.sh"

url=https://127.0.0.1:16443
token=$(openssl rand -hex 16)
echo "$token,admin,admin,system:masters" >tokens
openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=test -addext subjectAltName=IP:127.0.0.1 \
  -keyout key -out cert 2>/dev/null
k() {
  timeout 90 kubectl --kubeconfig /dev/null --cache-dir cache --server "$url" \
    --certificate-authority cert --token "$token" -n test "$@"
}
http=(curl -sSN --max-time 120 --cacert cert -H "Authorization: Bearer $token" -H 'Content-Type: application/json')
api() { "${http[@]}" "$url$1" "${@:2}"; }
code() { api "$@" -o /dev/null -w '%{http_code}'; }
answers() { [[ $(code "$2") == "$1" ]]; }
ready_or_dead() { has_ended "$server" || answers 200 /readyz; }

# start_api ENDPOINTS FLAGS...: starts an API server at `url`, and sets `server` to its process id.
start_api() {
  kube-apiserver --etcd-servers "$scheme://${1//,/,$scheme://}" \
    --bind-address 127.0.0.1 --advertise-address 127.0.0.1 --secure-port "${url##*:}" --endpoint-reconciler-type none \
    --tls-cert-file cert --tls-private-key-file key --cert-dir . \
    --token-auth-file tokens --authorization-mode RBAC --service-cluster-ip-range 10.96.0.0/24 \
    --service-account-key-file key --service-account-signing-key-file key --service-account-issuer https://127.0.0.1 \
    --event-ttl 6s --lease-reuse-duration-seconds 1 "${@:2}" >>"api-${url##*:}.log" 2>&1 &
  server=$!
  within 180 "kube-apiserver starts with $*" ready_or_dead
  ! has_ended "$server" || fail "kube-apiserver has ended"
}

start_controller_manager() {
  cat >kubeconfig <<END
apiVersion: v1
kind: Config
clusters: [{name: test, cluster: {server: "$url", certificate-authority: cert}}]
users: [{name: test, user: {token: "$token"}}]
contexts: [{name: test, context: {cluster: test, user: test}}]
current-context: test
END
  # With leader election it would exit during an outage, and nothing here restarts it.
  kube-controller-manager --kubeconfig kubeconfig --secure-port 0 --leader-elect=false \
    --controllers deployment,replicaset,serviceaccount >controller.log 2>&1 &
}

# cached_lists RESOURCE FALLBACK: counts the consistent lists that asked the watch cache. FALLBACK is
# `true` for those that then went to the store.
cached_lists() {
  api /metrics -f | awk "/^apiserver_watch_cache_consistent_read_total.*fallback=\"$2\".*resource=\"$1\"/ { n += \$2 } END { print n + 0 }"
}
logged() { grep -hE "$1" api-*.log || true; }
no_complaints() { same "no complaint about the store" "" "$(logged 'PrevKv=nil|code = Unimplemented|consistency check failed')"; }
