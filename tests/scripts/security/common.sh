# Helpers for the scripts in this folder. Run a script in an empty directory:
#   CONCLAVE=/path/to/conclave unshare -rn bash SCRIPT
set -euo pipefail
[ -z "$(ip -o address)" ] || { echo "run this script with unshare -rn" >&2; exit 1; }
trap 'kill -9 $(jobs -p) 2>/dev/null || true' EXIT
trap 'echo "line $LINENO: exit code $?: $BASH_COMMAND" >&2' ERR
IP=10.99.0.1
ip link set lo up
ip address add $IP/32 dev lo
export CURL_CA_BUNDLE=ca.pem no_proxy='*'
declare -A pids

conclave() { timeout 20 "$CONCLAVE" "$@"; }
fail() { echo "line ${BASH_LINENO[-2]}: $*" >&2; tail -n 8 ./*.log >&2; exit 1; }

# start NAME FLAGS...: starts a node with the data directory NAME.
start() { "$CONCLAVE" -id "$@" "$1" >"$1.log" 2>&1 & pids[$1]=$!; }
stop() { kill "${pids[$1]}"; wait "${pids[$1]}"; }

# eventually COMMAND...: repeats a command until it succeeds.
eventually() {
  for _ in $(seq 300); do "$@" >/dev/null 2>&1 && return; sleep 0.1; done
  fail "never succeeded: $*"
}
ready() { eventually curl --fail "http://$1/readyz"; }
logs() { eventually grep -F -- "$2" "$1.log"; }

# exits CODE TEXT COMMAND...: checks a command's exit code and output. The output stays in the file `out`.
exits() {
  local code=0
  "${@:3}" >out 2>&1 || code=$?
  [ $code = "$1" ] && [[ $(<out) == *"$2"* ]] || fail "expected exit code $1 and '$2', got $code: $(<out)"
}

# answers STATUS TEXT CURL_ARGUMENTS...: checks a response's status, and its headers or body.
answers() {
  exits 0 "$2" curl --silent --show-error --include "${@:3}"
  grep -q "^HTTP/1.. $1 " out || fail "expected status $1: $(<out)"
}

# The exit code is ignored, because it also depends on the speed of the machine's disk.
doctor() { conclave doctor "$@" || true; }
