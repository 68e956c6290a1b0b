# -secure, -insecure, and the way from an open node to a secured one and back.
. "$(dirname "$0")/common.sh"

start a -secure -haddr $IP:11000 -raddr $IP:12000
logs a "dashboard at https://$IP:11000/ui/"
logs a 'secured by a/secret: nodes join with -secret, clients get in with conclave token create'
exits 0 600 stat -c %a a/secret

needs_secret() {
  exits 78 '-secure needs a secret' conclave -secure "$@"
  [[ $(tail -n 1 out) == *'Then start every node with -secret FILE.' ]] || fail "$(<out)"
}
b=(-haddr $IP:11001 -raddr $IP:12001)
for flags in "-join $IP:11000" "-cluster $IP:11000" '-discover mdns'; do
  needs_secret -id b "${b[@]}" $flags b
done
needs_secret -id b "${b[@]}" -inmem
exits 64 'needs TLS, and this node has no secret' conclave -cluster https://$IP:11000 b
exits 78 'cannot read the secret `gone`' conclave -secret gone b
start b -secure "${b[@]}" -join https://$IP:11000 -secret a/secret
ready $IP:11001
stop b
CONCLAVE_INSECURE=1 exits 78 '-insecure cannot be used with the secret `b/secret`' conclave b
exits 64 '-insecure and -secure' conclave -insecure -secure b
exits 64 '-insecure and -secret' conclave -insecure -secret a/secret b
chmod 644 b/secret
exits 0 'chmod 600 b/secret' doctor "${b[@]}" b
exits 0 'not valid for 127.0.0.2' doctor -haddr 127.0.0.2:11001 -raddr $IP:12001 b

c=(-haddr $IP:11002 -raddr $IP:12002)
start c "${c[@]}"
ready $IP:11002
answers 200 '"security":"open","secret_id":null,"secret_ids":[]' $IP:11002/api/status
answers 201 '' -H 'Authorization: Bearer ignored' -X PUT $IP:11002/api/keys/a -d kept
exits 1 '' test -e c/secret -o -e c/certificate
stop c
needs_secret c

start c "${c[@]}" -secret a/secret
ready $IP:11002
answers 403 tls_required $IP:11002/api/keys/a
stop c

rm c/secret
exits 1 'its secret is missing' conclave "${c[@]}" c
rm c/certificate
start c "${c[@]}" -insecure
ready $IP:11002
answers 200 kept $IP:11002/api/keys/a

# A data directory with a command's name is written as a path.
for name in secret token; do
  "$CONCLAVE" ./$name -id local >local.log 2>&1 &
  pids[local]=$!
  logs local "data in ./$name"
  stop local
done
