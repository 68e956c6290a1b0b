#!/usr/bin/env bash
# eetcd, the Erlang client that RabbitMQ ships, on a follower. It has its own gRPC code.
# shellcheck source=tests/etcd-clients/common.sh
source "$(dirname "$0")/common.sh"

start_cluster 3
make_leader 0
PATH=$RABBITMQ_PREFIX/bin:$PATH ERL_LIBS=$RABBITMQ_PREFIX/lib/rabbitmq/plugins \
  timeout 300 escript "$here/use_eetcd.escript" "${nodes[1]}"
