#!/usr/bin/env bash
# CoreDNS serves records from the store. Version 1.8.4 has the Go client 3.5.0, whose `:authority`
# is not a host name.
# shellcheck source=tests/etcd-clients/common.sh
source "$(dirname "$0")/common.sh"

record() { at "$endpoints" put "/skydns/test/$1" "$2" >/dev/null; }
query() { dig -r @127.0.0.1 -p 1053 +tries=1 +timeout=6 "$@"; }
# resolves NAME TYPE ANSWERS
resolves() { [[ $(query +short "$1" "$2" | sort | paste -sd,) == "$3" ]]; }
is_unknown() { [[ $(query "$1") == *"status: NXDOMAIN"* ]]; }

start_cluster 3
make_leader 0
cat >Corefile <<END
test:1053 {
  bind 127.0.0.1
  errors
  etcd {
    endpoint http://${endpoints//,/ http://}
  }
}
END
coredns -conf Corefile >coredns.log 2>&1 &

record web/a '{"host":"192.0.2.1"}'
record web/b '{"host":"192.0.2.2"}'
record db '{"host":"a.web.test","port":5432}'
within 20 "one address" resolves a.web.test A 192.0.2.1
within 10 "all addresses below a name" resolves web.test A 192.0.2.1,192.0.2.2
within 10 "a service record" resolves db.test SRV "10 100 5432 a.web.test."
at "$endpoints" del /skydns/test/web/b >/dev/null
within 10 "a deleted name" is_unknown b.web.test

echo "# the leader is killed"
stop_node 0
within 30 "a record changes" record web/a '{"host":"192.0.2.3"}'
within 30 "the new address" resolves web.test A 192.0.2.3
