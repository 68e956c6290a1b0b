# HTTPS and tokens, for curl and for the tools.
. "$(dirname "$0")/common.sh"

conclave secret create s1
conclave secret certificate s1 >ca.pem
node=(-haddr $IP:11000 -raddr $IP:12000 -hosts '*.kv.example')
start a "${node[@]}" -secret s1
ready $IP:11000
u=https://$IP:11000
plain=http://$IP:11000
H="Authorization: Bearer $(conclave token create jobs write:jobs/ lock:jobs/ -secret s1)"

answers 200 ok $u/readyz
answers 200 'content-length: 3' "$u/readyz?verbose"
answers 200 '[+]leader ok' -H "$H" "$u/readyz?verbose"
answers 204 '' -X OPTIONS $plain/
answers 307 "location: $u/ui/keys?a=b" "$plain/ui/keys?a=b"
answers 200 "connect-src 'self' $u;" $u/ui/
answers 403 "use $u" $plain/api/keys/jobs/1
answers 403 'must be revoked' -H "$H" -H 'X-Forwarded-For: 127.0.0.1' $plain/api/keys/jobs/1
answers 401 'no token' $u/api/keys/jobs/1
answers 201 '' -H "$H" -X PUT $u/api/keys/jobs/1 -d x
answers 403 'token jobs allows write:jobs/ and lock:jobs/; this request needs write:other' \
  -H "$H" -X PUT $u/api/keys/other -d x
answers 200 jobs/1 -H "$H" "$u/api/keys?prefix=jobs/"
answers 403 forbidden -H "$H" $u/api/keys
answers 200 'conclave_refused_total{code="tls_required"} 2' -H "$H" $u/metrics
answers 200 '"security":"secured"' -H "$H" --tls-max 1.2 --http1.0 $u/api/status
answers 421 "$u" http://$IP:12000/

# The dashboard of another member may send its token over TLS only.
preflight=(-X OPTIONS -H "Origin: $u" -H 'Access-Control-Request-Method: GET')
answers 204 authorization "${preflight[@]}" $u/api/status
answers 204 conclave-client "${preflight[@]}" $plain/api/status
cp out preflight
exits 1 '' grep authorization preflight

for name in conclave.internal a.kv.example; do
  answers 200 ok --connect-to ::$IP: https://$name:11000/livez
done
exits 60 '' curl --connect-to ::$IP: https://kv.example.com:11000/livez
logs a "a client asked for kv.example.com, which is not in this node's certificate: add it to -hosts"

conclave token create cron read: -secret s1 | sed 's/$/\r/' >token
exits 69 'needs admin' conclave token revoke jobs -at $IP:11000 -token token -cacert ca.pem
exits 64 reserved conclave token revoke root -at $IP:11000 -secret s1
exits 64 reserved conclave token create root admin -secret s1
exits 0 'not a wildcard' conclave token create jobs 'read:jobs/*' -secret s1
exits 0 'every member refuses it' conclave token revoke jobs -at $IP:11000 -secret s1
answers 401 revoked -H "$H" $u/api/keys/jobs/1

conclave token create own admin -secret s1 >own
exits 0 'the members could not be checked' conclave token revoke own -at $u -token own -cacert ca.pem

exits 69 'add -secret FILE' conclave backup --from $IP:11000 --out b.snap
exits 0 saved conclave backup --from $IP:11000 -secret s1 --out b.snap
exits 0 saved conclave backup --from $u -token token -cacert ca.pem --out c.snap
exits 1 '' grep 'PRIVATE KEY' b.snap
exits 0 'held by the running node' doctor "${node[@]}" a

# A secret or token in place of a file name is not printed.
exits 64 'the name of a file' conclave backup --from $u -token "$(<token)" -cacert ca.pem --out d.snap
CONCLAVE_SECRET=$(<s1) exits 64 'the name of a file' conclave config
CONCLAVE_SECRET=$(<s1) exits 64 'the name of a file' conclave token create a admin

exits 0 'starts only with -secret FILE' conclave restore --in b.snap --out restored
exits 78 'comes from a secured cluster' conclave restored

# A recovered cluster keeps its secret and its revocations.
stop a
conclave recover --data-dir a --out recovered --id recovered
start recovered "${node[@]}"
ready $IP:11000
answers 401 revoked -H "$H" $u/api/keys/jobs/1
answers 200 x -H "Authorization: Bearer $(tr -d '\r' <token)" $u/api/keys/jobs/1
