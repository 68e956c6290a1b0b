#!/usr/bin/env bash
# Helpers for the scripts in this folder, which test the client commands. Run a script in an empty directory:
#   CONCLAVE=/path/to/conclave unshare -rn bash SCRIPT
# shellcheck source=tests/scripts/security/common.sh
source "$(dirname "${BASH_SOURCE[0]}")/../security/common.sh"
unset -f conclave
mkdir bin && ln -s "$CONCLAVE" bin/conclave
PATH=$PWD/bin:$PATH

# node N FLAGS...: starts the node nN on the ports 1100N and 1200N.
node() { start "n$1" -haddr "localhost:1100$1" -raddr "localhost:1200$1" "${@:2}"; }
three_nodes() {
  for n in 0 1 2; do node $n -cluster :11000,:11001,:11002 "$@"; done
  for n in 0 1 2; do conclave ready -a :1100$n --wait 30s; done
}

# prints TEXT COMMAND...: checks that a command succeeds, and its whole standard output.
prints() {
  local printed
  printed=$("${@:2}") || fail "exit code $? of: ${*:2}"
  [ "$printed" = "$(printf %b "$1")" ] || fail "expected '$1', got '$printed'"
}
is_held() { [ -n "$(conclave locks "$1")" ]; }
is_gone() { [[ $(ps -o stat= -p "$1") != [^Z]* ]]; }
# ends CODE PID: waits for a background command.
ends() { local code=0; wait "$2" || code=$?; [ $code = "$1" ] || fail "expected exit code $1, got $code"; }
# on_terminal LINE: runs a line of bash on a new terminal, whose keyboard is this function's standard input.
on_terminal() { SHELL=/bin/bash env --default-signal script -qfec "$1" /dev/null; }
