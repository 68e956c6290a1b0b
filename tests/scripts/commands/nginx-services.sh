#!/usr/bin/env bash
# Follows docs/reference/nginx.md with a real nginx. Under steady requests, three instances are replaced in turn,
# and a broken configuration is pushed. The argument is the seconds that an instance needs to start and to stop.
# shellcheck source=tests/scripts/commands/setup.sh
source "$(dirname "$0")/setup.sh"
seconds=${1:-1}
scripts=$(dirname "$0")
node 0; conclave ready --wait 30s

# block N: prints the page's Nth code block, with this test's paths and port.
block() {
  awk -v wanted="$1" '/^```/ { inside = !inside; count += inside; next } inside && count == wanted' "$scripts/../../../docs/reference/nginx.md" |
    sed -e "s|/run/nginx|$PWD/nginx|g; s|/etc/nginx|$PWD/etc|g; s|listen 80;|listen 127.0.0.1:8000;|" \
      -e "s|^http {|& access_log off; $(printf "%s_temp_path $PWD/tmp; " client_body proxy fastcgi uwsgi scgi)|"
}
# As root, nginx would change its workers' user, which this namespace forbids.
cat >bin/nginx <<EOF
#!/bin/sh
exec unshare --map-user=1 --map-group=1 /usr/sbin/nginx -e "$PWD/nginx.log" "\$@"
EOF
cat >web-server <<EOF
#!/bin/sh
exec python3 "$scripts/slow_service.py" "\$PORT" $seconds
EOF
mkdir etc nginx
block 1 >healthy; block 3 >etc/write-upstream; block 4 >nginx/nginx.conf; block 5 >etc/test-config
chmod +x bin/nginx web-server healthy etc/write-upstream etc/test-config

declare -A holders
serve() {
  local line
  line=$(block 2 | sed "s|web/a|web/$1|; s|10.0.0.5:8080|127.0.0.1:$1|")
  PORT=$1 bash -c "exec $line" 2>>instances.log & holders[$1]=$!
}
request() { curl --silent --max-time 10 --write-out ' %{http_code}\n' 127.0.0.1:8000; }
responds() { [[ $(request) == *" $1" ]]; }
has_served() { grep -qx "$1 200" responses; }
is_listed() { grep -q ":$1 " etc/upstream.conf; }
is_unlisted() { ! is_listed "$1"; }
has_one_worker() { [ "$(pgrep --count --parent "$(<nginx.pid)")" = 1 ]; }

# nginx starts without any instance, and wrong values stop nothing.
bash -ec "$(block 6)"
bash -ec "$(block 7)" 2>mirror.log
eventually responds 502
conclave put services/web/wrong '127.0.0.1:99999' >/dev/null
conclave put services/web/worse '127.0.0.1:80; }' >/dev/null
for port in 8081 8082 8083; do serve $port; done
for port in 8081 8082 8083; do eventually is_listed $port; done
logs mirror 'worse has no address'
# The worker that has the empty list must have ended.
eventually responds 200; eventually has_one_worker

until [ -e enough ]; do request || true; sleep 0.02; done >responses & requests=$!
for port in 8081 8082 8083; do eventually has_served $port; done
accepted=$(<etc/live/current/nginx.conf)
for port in 8081 8082 8083; do
  # An instance cannot end before its file exists, so it leaves the list while it still runs.
  kill "${holders[$port]}"; eventually is_unlisted $port
  touch $port.end; ends 0 "${holders[$port]}"
  serve $((port + 10))
  if [ $port = 8081 ]; then
    conclave put nginx/nginx.conf "${accepted/proxy_pass/proxy_past}" >/dev/null
    logs mirror 'unknown directive "proxy_past"'
  fi
  eventually has_served $((port + 10))
done
touch enough; wait $requests
if grep -vxE '80[0-9]{2} 200' responses >failed.log; then fail "requests have failed"; fi
prints "$accepted" cat etc/live/current/nginx.conf

# The last instance leaves, and nginx could still restart.
conclave del services/web/wrong >/dev/null; conclave del services/web/worse >/dev/null
for port in 8091 8092 8093; do kill "${holders[$port]}"; done
for port in 8091 8092 8093; do eventually is_unlisted $port; done
eventually responds 502
etc/test-config "$PWD/etc/live/current"
