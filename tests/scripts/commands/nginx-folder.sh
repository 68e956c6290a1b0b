#!/usr/bin/env bash
# A folder configures a real nginx. A bad change is found and taken back, and the deleted folder is restored.
# shellcheck source=tests/scripts/commands/setup.sh
source "$(dirname "$0")/setup.sh"

three_nodes -log info
export CONCLAVE_ADDR=:11000,:11001,:11002
mkdir -p source/sites
cat >source/nginx.conf <<EOF
daemon off; pid pid; events {}
http { access_log off; $(printf '%s_temp_path tmp; ' client_body proxy fastcgi uwsgi scgi) include sites/*.conf; }
EOF
site() { echo "server { listen 127.0.0.1:$2; return $3; }" >"source/sites/$1.conf"; }
serves() { [ "$(curl --silent --max-time 2 "127.0.0.1:$1")" = "$2" ]; }
site shop 8080 '200 shop'; site blog 8081 '200 blog'
conclave apply source nginx
good=$(conclave put nginx-notes/a old)
conclave backup -from localhost:11000 -out saved.snap

# As root, nginx would change its workers' user, which this namespace forbids. The workers end with `unshare`.
conclave mirror nginx live --once
unshare --map-user=1 --map-group=1 --pid --kill-child /usr/sbin/nginx -p "$PWD" -e stderr -c live/current/nginx.conf 2>nginx.log &
eventually serves 8080 shop
conclave mirror nginx live -- pkill -HUP --parent $! 2>mirror.log &

site shop 8080 '503 broken'; site extra 8082 '200 extra'; rm source/sites/blog.conf
USER=ada conclave apply source nginx --prune
eventually serves 8080 broken; eventually serves 8082 extra
exits 0 ada@ conclave history --prefix nginx
exits 1 '+server { listen 127.0.0.1:8080; return 503 broken; }' conclave diff nginx --from "$good"

conclave members lead n0
kill -9 "${pids[n0]}"
conclave rollback nginx --to "$good" --timeout 30s
eventually serves 8080 shop; eventually serves 8081 blog
prints 'blog.conf\nshop.conf' ls live/current/sites
prints '' conclave diff nginx --from "$good"

cp -rL live/current before
conclave put nginx-notes/a new; conclave put later 1
conclave del --prefix nginx/
eventually test ! -e live/current/nginx.conf
others=$(conclave export)
conclave export nginx/ --backup saved.snap | conclave apply - nginx
eventually diff -r before live/current/
prints "$others" grep -vF '"key":"nginx/' <(conclave export)
eventually serves 8080 shop
