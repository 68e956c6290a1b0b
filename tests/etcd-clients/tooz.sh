#!/usr/bin/env bash
# The tests that come with tooz, OpenStack's library for groups and locks, on a follower.
# shellcheck source=tests/etcd-clients/common.sh
source "$(dirname "$0")/common.sh"

start_cluster 3
make_leader 0
TOOZ_TEST_URL=etcd3+http://${nodes[1]} timeout 600 "$TOOZ_PYTHON" -m pytest -q -p no:cacheprovider \
  --pyargs tooz.tests.test_coordination | tee results
echo "measured: $(tail -1 results)"
# tooz skips the tests of features that its driver lacks.
same "no further test was skipped" "65 passed" "$(tail -1 results | grep -oE '[0-9]+ passed')"
