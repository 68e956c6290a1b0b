#!/usr/bin/env bash
# `etcdctl check perf` writes binary keys for a minute, and deletes them with one request. No request
# may fail. Its verdict on speed depends on the machine, and is only reported.
# shellcheck source=tests/etcd-clients/common.sh
source "$(dirname "$0")/common.sh"

revision() { at "$endpoints" get -w json probe | jq .header.revision; }

start_cluster 3
before=$(revision)
# The exit code is also 1 for a slow machine.
timeout 180 etcdctl --endpoints "$endpoints" check perf --load s >output 2>&1 || true
tr '\r' '\n' <output | grep -aE '^(PASS|FAIL|Slowest|Stddev|Error)' >verdict || fail "no verdict: $(tail -c 500 output)"
sed 's/^/measured: /' verdict
same "no request failed" "" "$(grep -ai error verdict)"
same "the check ran to its end" 1 "$(grep -cxE 'PASS|FAIL' verdict)"
same "it wrote keys" 1 $(($(revision) - before >= 1000))
same "it deleted them" 0 "$(at "$endpoints" get -w json --prefix --limit 1 /etcdctl-check-perf/ | jq '.count // 0')"
