#!/usr/bin/env bash
# The command erase-history: its question, and its report.
# shellcheck source=tests/scripts/commands/setup.sh
source "$(dirname "$0")/setup.sh"
# shellcheck disable=SC2119
three_nodes
old=$(conclave put password hunter2); conclave put password new >/dev/null

exits 64 'confirm with --yes' conclave erase-history <<<yes
exits 1 'nothing was erased' on_terminal 'conclave erase-history' <<<no
grep -q 'overwrite or delete the password first' out || fail "no advice: $(<out)"
exits 1 'nothing was erased' on_terminal 'conclave erase-history' <<<''
prints hunter2 conclave get password --revision "$old"

exits 0 'n0 has not finished' conclave erase-history --yes --wait 0
exits 0 'n0 has not finished' conclave status
exits 1 '' conclave get password --revision "$old"

stop n2
exits 0 'n2 has not finished erasing the history: it is unreachable' on_terminal 'conclave erase-history' <<<yes
[ "$(grep -c 'has not finished' out)" = 1 ] || fail "a running member has not finished: $(<out)"
grep -q 'Not erased: .*earlier backups' out || fail "nothing about backups: $(<out)"
! grep -rq hunter2 n0 n1 || fail "the password is still in a file"
prints new conclave get password
