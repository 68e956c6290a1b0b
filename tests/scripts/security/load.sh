#!/usr/bin/env bash
# A cluster of three nodes with a writer on each client port, for changes that must not fail a write.
# shellcheck source=tests/scripts/security/common.sh
source "$(dirname "$0")/common.sh"
export CONCLAVE_ADDR=$IP:11000,$IP:11001,$IP:11002

# with_node COMMAND NUMBER FLAGS...: runs `start` or `examine` with the addresses of a node.
with_node() { "$1" "n$2" -haddr "$IP:1100$2" -raddr "$IP:1200$2" -etcd-addr "$IP:1300$2" -cluster "$CONCLAVE_ADDR" "${@:3}"; }
examine() { doctor -id "$@" "$1"; }
restart() { stop "n$1"; with_node start "$@"; }
form() {
  for n in 0 1 2; do with_node start $n "$@"; done
  for n in 0 1 2; do eventually curl --fail "http://$IP:1300$n/health"; done
}
# status_is CODE TEXT FLAGS...: a condition for `eventually`.
status_is() { (exits "$1" "$2" conclave status "${@:3}"); }
put() { echo "{\"key\": \"$(printf %s "$1" | base64)\"}"; }

# The writers use the credentials in the files `token`, `client.pem` and `ca.pem` once `token` exists.
as_client() {
  local login=()
  if [ -e token ]; then login=(-token token -cacert ca.pem); fi
  conclave "$@" "${login[@]}"
}
write_http() { as_client put "$1" x; }

# As etcd's clients do, this tries the next node after an outage. A refusal is a failure.
write_etcd() {
  local scheme=http login=() attempt result
  if [ -e token ]; then
    scheme=https login=(-H "Authorization: $(<token)")
    if (($2 % 2)); then login=(--cert client.pem); fi
  fi
  for attempt in {0..11}; do
    result=$(curl --silent --max-time 10 --output etcd.answer --write-out '%{http_code} %{errormsg}' "${login[@]}" \
      "$scheme://$IP:1300$((($2 + attempt) % 3))/v3/kv/put" -d "$(put "$1")" || true)
    case $result in
      200*) return ;;
      4* | *certificate* | *alert* | *version*) break ;;
    esac
  done
  echo "$result $(<etcd.answer)" >&2
  return 1
}

writer() {
  local count=0
  until [ -e finished ]; do
    count=$((count + 1))
    "write_$1" "app/$1-$count" $count >/dev/null 2>>"$1.log" || echo "app/$1-$count" >>failed
    echo "app/$1-$count" >>"$1.written"
  done
}

start_writers() {
  for port in http etcd; do
    touch $port.written
    writer $port &
    pids[$port]=$!
  done
  writes_go_on
}

has_lines() { (($(wc -l <"$1") >= $2)); }
# Six writes of the etcd writer use both kinds of credentials at every node.
writes_go_on() {
  local http etcd
  http=$(wc -l <http.written) etcd=$(wc -l <etcd.written)
  eventually has_lines http.written $((http + 2))
  eventually has_lines etcd.written $((etcd + 7))
  [ ! -e failed ] || fail "failed writes: $(<failed)"
}

# step NUMBER FLAGS...: restarts a node, and waits until it takes part again.
step() {
  restart "$@"
  ready "$IP:1100$1"
  writes_go_on
  eventually as_client status
}

# move_clients SECRET: gives the writers credentials without `admin`.
move_clients() {
  conclave token create app write:app/ -secret "$1" -certificate next >/dev/null
  mv next client.pem
  conclave token create app write:app/ lock:app -secret "$1" >next
  mv next token
  writes_go_on
}

# Stops the writers, and checks that every node has every write.
finish_writers() {
  touch finished
  wait "${pids[http]}" "${pids[etcd]}"
  [ ! -e failed ] || fail "failed writes: $(<failed)"
  for n in 0 1 2; do
    CONCLAVE_ADDR=$IP:1100$n conclave ls -r app/ -token token -cacert ca.pem | sort >stored
    [ -z "$(sort ./*.written | comm -23 - stored)" ] || fail "n$n lacks writes"
  done
}
