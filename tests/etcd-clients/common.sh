# Shared setup of the scenarios in this folder. `cargo xtask clients` starts each in its own
# namespaces, with STORE (`conclave` or `etcd`) and STORE_BIN (the server's absolute path).
# shellcheck shell=bash
set -Eeuo pipefail
[[ $$ == 1 && -z $(ip -o address) ]] || { echo "run this script with cargo xtask clients" >&2; exit 1; }
ip link set lo up
unset {http,https,all,grpc}_proxy {HTTP,HTTPS,ALL}_PROXY "${!ETCDCTL_@}" "${!CONCLAVE_@}"
export ETCDCTL_API=3 PYTHONDONTWRITEBYTECODE=1
# shellcheck disable=SC2034 # The scenarios use it.
here=$(realpath "$(dirname "$0")")
work=$(mktemp -d -t conclave-clients.XXXXXX)
cd "$work"

# This shell is process 1 of its namespace, so the kernel ends all other processes with it. Until
# then they may write files, which must not fail the scenario.
finish() {
  if (($? == 0)); then
    rm -rf "$work" 2>/dev/null || true
  else
    tail -n 8 ./*.log 2>/dev/null | cut -c1-250 || true
    echo "logs and data are kept in $work"
    cat failure 2>/dev/null || true
  fi
}
trap finish EXIT
trap 'exit 1' INT TERM
trap '((BASH_SUBSHELL)) || echo "FAIL: line $LINENO ${BASH_LINENO[*]}: $BASH_COMMAND" >>failure' ERR

fail() { echo "FAIL: $*" >>"$work/failure"; exit 1; }
# same WHAT EXPECTED FOUND
same() { [[ $2 == "$3" ]] || fail "$1: expected '$2', found '${3:0:500}'"; echo "ok: $1"; }
# refused WHAT TEXT COMMAND...: the command fails, and prints TEXT.
refused() {
  local said
  if said=$("${@:3}" 2>&1); then fail "$1: accepted"; fi
  [[ $said == *"$2"* ]] || fail "$1: expected '$2', found '${said:0:500}'"
  echo "ok: $1"
}
# within SECONDS WHAT COMMAND...: the command succeeds in time.
within() {
  local end=$((SECONDS + $1))
  until "${@:3}" >/dev/null 2>&1; do
    ((SECONDS < end)) || fail "$2: not within $1 s"
    sleep 0.25
  done
  echo "ok: $2"
}
# stop PID [SIGNAL]
stop() { { kill "-${2:-KILL}" "$1"; wait "$1"; } 2>/dev/null || true; }
# certificate NAME OPENSSL_ARGUMENTS...: writes NAME.pem and NAME.key.
certificate() {
  openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj "/CN=$1" -keyout "$1.key" -out "$1.pem" "${@:2}" 2>/dev/null
}
has_ended() { ! kill -0 "$1" 2>/dev/null; }

# Node N has the data directory data/nN, and the ports 1100N (HTTP), 1200N (Raft) and 2379N (etcd).
nodes=()
node_pids=()
# Further flags of Conclave nodes.
node_flags=()
# The command that n0 is started through.
n0_wrapper=()
# A scenario with secured nodes changes these two.
scheme=http
admin_token=
# shellcheck disable=SC2034 # The scenarios use it.
as_nobody=(setpriv --reuid 65534 --regid 65534 --clear-groups)

is_conclave() { [[ $STORE == conclave ]]; }
conclave() { timeout 30 "$STORE_BIN" "$@"; }
# at ENDPOINT ARGUMENTS...
at() { timeout 40 etcdctl --endpoints "$1" --dial-timeout 10s "${@:2}"; }
is_healthy() { [[ $(curl -sS --max-time 5 "$scheme://${nodes[$1]}/health") == *'"health":"true"'* ]]; }

launch_node() {
  local n=$1 command=("$STORE_BIN") peer peers=
  ((n > 0)) || command=("${n0_wrapper[@]}" "$STORE_BIN")
  if is_conclave; then
    command+=(-id "n$n" -haddr "127.0.0.1:1100$n" -raddr "127.0.0.1:1200$n" -etcd-addr "${nodes[n]}" "${node_flags[@]}")
    ((n == 0)) || command+=(-join 127.0.0.1:11000)
    command+=("data/n$n")
  else
    for peer in "${!nodes[@]}"; do peers+=",n$peer=http://127.0.0.1:1200$peer"; done
    command+=(--name "n$n" --data-dir "data/n$n" --initial-cluster "${peers#,}"
      --listen-peer-urls "http://127.0.0.1:1200$n" --initial-advertise-peer-urls "http://127.0.0.1:1200$n"
      --listen-client-urls "http://${nodes[n]}" --advertise-client-urls "http://${nodes[n]}")
  fi
  "${command[@]}" >>"n$n.log" 2>&1 &
  node_pids[n]=$!
}
start_node() { launch_node "$1"; within 60 "n$1 serves" is_healthy "$1"; }
# stop_node N [SIGNAL]
stop_node() { stop "${node_pids[$1]}" "${2:-KILL}"; }

role() {
  curl -fsS --max-time 5 ${admin_token:+-H "Authorization: Bearer $admin_token"} "$scheme://127.0.0.1:1100$1/api/status" | jq -r .role
}
is_voter() { [[ $(role "$1") =~ ^(leader|follower)$ ]]; }
is_leader() {
  if is_conclave; then
    [[ $(role "$1") == leader ]]
  else
    at "${nodes[$1]}" --dial-timeout 1s endpoint status | grep -q ', true, false, '
  fi
}

# start_cluster SIZE: sets `nodes` and `endpoints` to the etcd addresses.
start_cluster() {
  local n
  mkdir -p data
  for ((n = 0; n < $1; n++)); do nodes+=("127.0.0.1:2379$n"); done
  endpoints=$(IFS=,; echo "${nodes[*]}")
  for n in "${!nodes[@]}"; do launch_node "$n"; done
  for n in "${!nodes[@]}"; do
    within 60 "n$n serves" is_healthy "$n"
    ! is_conclave || within 60 "n$n votes" is_voter "$n"
  done
}

take_leadership() {
  if is_conclave; then
    conclave members lead "n$1" --addr "127.0.0.1:1100$1" ${admin_token:+-secret secret}
  else
    at "$endpoints" move-leader "$(at "$endpoints" member list | awk -F', ' -v name="n$1" '$3 == name { print $1 }')"
  fi
}
leads() { is_leader "$1" || { take_leadership "$1" && is_leader "$1"; }; }
make_leader() { within 60 "n$1 leads" leads "$1"; }
