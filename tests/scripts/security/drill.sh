#!/usr/bin/env bash
# The drill of docs/docker.md, "Docker": three secured nodes lose all disks, and come back from a backup.
# It needs root: CONCLAVE=/path/to/conclave unshare -mn bash SCRIPT
#
# A container is a network namespace and a read-only root with the program, its libraries and a volume.
# The user and the variables are those of packaging/Containerfile.
# shellcheck source=tests/scripts/security/common.sh
source "$(dirname "$0")/common.sh"
repository=$(dirname "$0")/../../..
mount -t tmpfs none /run
user=$(sed -n 's/^USER //p' "$repository/packaging/Containerfile")
read -r -d '' -a variables < <(sed -n 's/^ENV //p' "$repository/packaging/Containerfile") || true
ip link add bridge0 type bridge && ip link set bridge0 up
ip address add 10.98.0.9/24 dev bridge0 && ip address add fd00::9/64 dev bridge0 nodad

mkdir -p image/{data,etc,usr/bin}
conclave secret create image/etc/secret >/dev/null && chown "$user" image/etc/secret
conclave secret certificate image/etc/secret >ca.pem
auth=(-H "Authorization: Bearer $(conclave token create drill admin -secret image/etc/secret)")
for file in $(ldd "$CONCLAVE" | grep -o '/[^ ]*'); do cp --parents --dereference "$file" image; done
touch image/usr/bin/conclave
for n in 0 1 2; do
  mkdir root$n && mount --bind -o ro image root$n && mount --bind -o ro "$CONCLAVE" root$n/usr/bin/conclave
  ip netns add node$n && ip link add veth$n type veth peer eth0 netns node$n && ip link set veth$n master bridge0 up
  ip -n node$n link set lo up && ip -n node$n link set eth0 up
done

new_volume() {
  mount -t tmpfs -o "uid=${user%:*},gid=${user#*:},mode=755" none "root$1/data"
  mkdir -m 700 "root$1/data/lost+found"
}
# inside N COMMAND...: replaces this shell with a command in a container.
inside() { exec ip netns exec "node$1" env -i PATH=/usr/bin "${variables[@]}" "$(type -P chroot)" --userspec="$user" "root$1" "${@:2}"; }
# Stands in for the docker commands of the manual. `docker run` makes the program process 1.
docker() {
  case "$*" in
    "exec conclave-node "*) (inside 0 "${@:3}") ;;
    "run --rm -i -v conclave-data:/data conclave:"*)
      unshare -pf --kill-child env -i PATH=/usr/bin "${variables[@]}" "$(type -P chroot)" --userspec="$user" root0 conclave "${@:7}" ;;
    "run --rm -i conclave:"*) (inside 0 conclave "${@:5}") ;;
    *) fail "unknown command: docker $*" ;;
  esac
}
# Runs the first line of the section that starts with these words.
manual() {
  local line
  line=$(sed -n '/^### Back up and restore one container/,/^### /{s/^ *//; s/ &&$//; p}' "$repository/docs/docker.md" | grep "^$*")
  eval "${line%%$'\n'*}"
}
start_all() {
  for n in 0 1 2; do
    inside $n conclave -id node$n -haddr "${hosts[n]}:11000" -raddr "${hosts[n]}:12000" -secret /etc/secret \
      -cluster "${hosts[0]}:11000,${hosts[1]}:11000,${hosts[2]}:11000" >node$n.log 2>&1 & pids["$n"]=$!
  done
  for n in 0 1 2; do ready "${hosts[n]}:11000"; done
}
api() { curl --silent --show-error --fail --globoff "${auth[@]}" "https://${hosts[$1]}:11000/api/$2" "${@:3}"; }
number() { grep -o "\"$1\":[0-9]*" | head -1 | cut -d: -f2; }
keys() { { api "$1" 'keys?limit=1000'; api "$1" 'multi/keys?limit=1000'; } | grep -o '"key":"[^"]*"' | sort; }

# The first cluster uses IPv4.
hosts=(10.98.0.{1,2,3})
for n in 0 1 2; do ip -n node$n address add "${hosts[n]}/24" dev eth0; new_volume $n; done
start_all
token=$(api 0 locks/job -d '{"ttl_ms": 600000}' | number token)
for space in keys multi/keys; do
  curl "${auth[@]}" --rate 100/s -XPUT -d x "https://${hosts[0]}:11000/api/$space/${space%/*}-[1-900]" >/dev/null 2>&1 &
done
has_load() { [ "$(keys 0 | wc -l)" -gt 100 ]; }
eventually has_load
keys 0 >before
(manual umask; manual docker exec)
[ "$(stat -c %a conclave.backup)" = 600 ] || fail "the backup is not private"
api 0 "locks/job?token=$token" -XDELETE >/dev/null
lost_token=$(api 0 locks/job -d '{"ttl_ms": 600000}' | number token)
jobs -p | xargs kill -9 || true; wait 2>/dev/null || true

manual docker run --rm -i conclave: >out
grep -q 'multi-master keys' out || fail "the dry run found no multi-master keys: $(<out)"

# All disks are lost. The restored cluster has only IPv6.
hosts=(\[fd00::{1,2,3}\])
for n in 0 1 2; do
  umount root$n/data; new_volume $n
  ip -n node$n -4 address flush dev eth0; ip -n node$n address add "fd00::$((n + 1))/64" dev eth0 nodad
done
mkfifo stalled
(inside 0 conclave restore --in - --out /data) <stalled & exec 3>stalled
eventually compgen -G 'root0/data/restore-unfinished-*/LOCK'
kill -9 $!; wait 2>/dev/null || true; exec 3>&-
in_node0() { (inside 0 conclave "$@"); }
exits 1 'unfinished restore' in_node0 -id node0
manual docker run --rm -i -v
start_all

has_all() { [ -z "$(keys "$1" | comm -23 before -)" ]; }
for n in 0 1 2; do
  eventually has_all $n
  answers 410 revision_gone --globoff "${auth[@]}" "https://${hosts[n]}:11000/api/events?since=$lost_token"
  [ -z "$(find root$n/data -mindepth 1 ! -name lost+found \( -perm /077 -o ! -uid "${user%:*}" \))" ] || fail "$(ls -lR root$n/data)"
  [ "$(stat -c %a root$n/data)" = 700 ] || fail "the volume is not private"
  ! grep ERROR node$n.log || fail "node$n has logged an error"
done
for old in $token $lost_token; do
  answers 412 token_superseded --globoff "${auth[@]}" -H "Conclave-Lock: job;token=$old" -XPUT "https://${hosts[1]}:11000/api/keys/a" -d x
done
[ "$(api 2 locks/other -XPOST | number token)" -gt "$lost_token" ] || fail "the fencing tokens have not risen"

# Root restores for the volume's owner, from a stopped node whose volume is the only place to write.
stop 0
in_node0 backup --data-dir /data --out - >stopped.backup
mkdir -m 750 owned && chown "$user" owned && ln -s owned link
conclave restore --in <(cat stopped.backup) --out link >out
grep -q 'multi-master keys' out || fail "no multi-master keys: $(<out)"
[[ -z "$(find owned ! -uid "${user%:*}")" && "$(stat -c %a owned)" = 750 ]] || fail "$(ls -laR owned)"
exits 78 --keep-revisions env LD_PRELOAD="$(ls /usr/lib/*/faketime/libfaketime.so.1)" FAKETIME=-30y \
  "$CONCLAVE" restore --in stopped.backup --out early
