#!/usr/bin/env bash
# Open nodes that other machines can reach refuse browsers under a foreign name.
# shellcheck source=tests/scripts/security/common.sh
source "$(dirname "$0")/common.sh"

printf '%s\n' '127.0.0.1 localhost' "$IP a.example raft.example b.example" >hosts
mount --bind hosts /etc/hosts
start a -haddr A.example:11000 -raddr raft.example:12000 -etcd-addr "$IP:13000" -hosts kv.example
ready "$IP:11000"
start b -haddr b.example:11001 -raddr "$IP:12001" -join "$IP:11000" -insecure
ready "$IP:11001"

browser=(-A Mozilla/5.0 -H 'Accept-Language: en')
for port in 11000 11001; do
  for name in a.example raft.example B.example. "$IP" service; do
    answers 200 '' "${browser[@]}" -H "Host: $name:$port" "$IP:$port/api/status"
  done
  answers 421 '-hosts other.example' "${browser[@]}" -H "Host: other.example:$port" "$IP:$port/api/status"
  answers 200 '' -H "Host: other.example:$port" "$IP:$port/api/status"
done
answers 200 '' "${browser[@]}" -H 'Host: kv.example:11000' "$IP:11000/api/status"
answers 403 '-hosts other.example' "${browser[@]}" -H 'Host: other.example:13000' "$IP:13000/v3/kv/range" -d '{}'
answers 403 '-hosts other.example' "${browser[@]}" -H 'Host: other.example:23790' "$IP:13000/v3/kv/range" -d '{}'
answers 200 '' "${browser[@]}" -H 'Host: other.example:13000' "$IP:13000/health"
