#!/usr/bin/env bash
# Moves a Kubernetes cluster from etcd to Conclave, as docs/etcd-move.md describes. etcd requires client
# certificates. The controller manager is never restarted.
# shellcheck source=tests/etcd-clients/kube.sh
source "$(dirname "$0")/kube.sh"

objects=5000
events=20
# The events must outlast the move on a slow machine.
event_ttl=90
old=127.0.0.1:2379
tls=(--cacert ca.pem --cert client.pem --key client.key)
on_old() { at "https://$old" "${tls[@]}" "$@"; }
on_new() { at "${nodes[2]}" "$@"; }

start_etcd() {
  local signed=(-CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE)
  certificate ca
  certificate etcd "${signed[@]}" -addext subjectAltName=IP:127.0.0.1
  certificate client "${signed[@]}" -addext extendedKeyUsage=clientAuth
  "$OLD_ETCD" --data-dir etcd --listen-client-urls "https://$old" --advertise-client-urls "https://$old" \
    --cert-file etcd.pem --key-file etcd.key --client-cert-auth --trusted-ca-file ca.pem >etcd.log 2>&1 &
  etcd=$!
  within 60 "etcd serves" on_old endpoint health
}

# versions: prints every object with its resourceVersion. Left out are the API server's lease, which
# it rewrites, component statuses, which are not stored, and older events, which may expire meanwhile.
versions() {
  local kinds
  kinds=$(k api-resources --verbs list -o name | grep -vE '^(leases\.|componentstatuses|events\.)' | paste -sd,)
  k get "$kinds" --all-namespaces -o json 2>>kubectl.log |
    jq -r '.items[] | [.kind, (.metadata | .namespace, .name, .uid, .resourceVersion)] | @tsv' |
    awk -F'\t' '$1 != "Event" || $3 ~ /^moved-/' | sort
}
# These take on_old or on_new. The keys that are left out may expire during the move.
keys() {
  "$1" get "" --prefix -w fields --command-timeout 30s |
    grep -aE '^"(Key|CreateRevision|ModRevision|Version|Value|Lease)"' | paste - - - - - - |
    grep -aE '"Lease" : 0$|^"Key" : "/registry/events/test/moved-'
}
seconds_left() { "$1" lease timetolive -w json "$lease" | jq .ttl; }
no_events() { api /api/v1/namespaces/test/events -f >events && ! grep -q '"moved-' events; }
# settles NAME PODS: the controllers have made the pods, and have written their last status.
settles() {
  k get deployment "$1" -o json | jq -e ".status.replicas == $2 and .status.observedGeneration == .metadata.generation" &&
    [[ $(k get pods -l "app=$1" -o name | wc -l) == "$2" ]]
}

echo "# Kubernetes runs on etcd"
start_etcd
echo "measured: the move starts from etcd $(on_old endpoint status -w json | jq -r '.[0].Status.version')"
scheme=https start_api "$old" --event-ttl "${event_ttl}s" --etcd-cafile ca.pem --etcd-certfile client.pem --etcd-keyfile client.key
start_controller_manager
k create namespace test >/dev/null
k create deployment web --image none --replicas 5 >/dev/null
within 120 "the deployment has 5 pods" settles web 5
TOKEN=$token python3 "$here/kubernetes_scale.py" "${url#https://}" "$objects" create >create.log
for ((n = 0; n < events; n++)); do
  api /api/v1/namespaces/test/events -f -o /dev/null -d "{\"metadata\":{\"name\":\"moved-$n\"},\"involvedObject\":{\"namespace\":\"test\"}}"
done
created=$SECONDS
versions >versions-before
same "all objects are listed" $((objects + events)) "$(grep -cP '^(ConfigMap|Event)\ttest\t' versions-before)"
# An older lease can be told from one that starts over.
while ((SECONDS < created + 20)); do sleep 1; done

echo "# the move"
# After SIGTERM, it would wait a minute for the controller manager's watches.
stop "$server"
stopped=$SECONDS
keys on_old >keys-before
lease=$(printf %x "$(awk '/events\/test\/moved-0"/ { print $NF }' keys-before)")
left_before=$(seconds_left on_old)
conclave backup --from-etcd "https://$old" "${tls[@]}" --out etcd.backup
stop "$etcd" TERM
mkdir data
conclave restore --in etcd.backup --out data/n0 --id n0 --haddr 127.0.0.1:11000 --raddr 127.0.0.1:12000
# This etcd has demanded client certificates.
node_flags+=(-insecure)
start_cluster 3
left=$(seconds_left on_new)
echo "measured: an event's lease had $left_before s left on etcd, and $left s after the move"
same "the lease keeps its id and its time" 1 $((left > 0 && left <= left_before + 2 && left >= left_before - (SECONDS - stopped) - 2))
keys on_new >keys-after
same "keys keep their values, revisions, versions and leases" "" "$(diff keys-before keys-after)"
start_api "$endpoints" --event-ttl "${event_ttl}s"
echo "measured: the API server was down for $((SECONDS - stopped)) s"

echo "# Kubernetes runs on Conclave"
versions >versions-after
same "every object keeps its resourceVersion" "" "$(comm -23 versions-before versions-after)"
echo "measured: $(wc -l <versions-before) objects kept their resourceVersion"
version=$(awk -F'\t' '$3 == "m0" { print $5 }' versions-before)
update() { code /api/v1/namespaces/test/configmaps/m0 -XPUT -d "{\"metadata\":{\"name\":\"m0\",\"resourceVersion\":\"$version\"}}"; }
same "an update with a resourceVersion from etcd succeeds once" "200 409" "$(update) $(update)"
for replicas in 12 2; do
  k scale deployment web --replicas "$replicas" >/dev/null
  within 120 "the deployment has $replicas pods" settles web "$replicas"
done
within $((stopped + event_ttl + 30 - SECONDS)) "the events expire" no_events
same "they did not expire early" 1 $((SECONDS - created >= event_ttl - 2))
echo "measured: events with a TTL of $event_ttl s were gone after $((SECONDS - created)) s"
no_complaints
