# The secret, and TLS between nodes.
. "$(dirname "$0")/common.sh"

conclave secret create s1
conclave secret create s2
exits 73 'cannot create' conclave secret create s1
conclave secret certificate s1 >ca.pem
id=$(openssl pkey -in s1 -pubout -outform der | sha256sum | cut -c 1-16)
exits 0 "conclave $id" openssl x509 -noout -subject -in s1
H="Authorization: Bearer $(conclave token create ops admin -secret s1)"
for i in 0 1 2; do
  start n$i -haddr localhost:1100$i -raddr localhost:1200$i -cluster :11000,:11001,:11002 -secret s1
done
for i in 0 1 2; do ready localhost:1100$i; done
answers 200 '"voters":3' -H "$H" localhost:11000/api/cluster
cmp s1 n0/secret
for file in s1 n0/secret n0/certificate; do exits 0 600 stat -c %a $file; done
{ openssl s_client -connect localhost:12000 </dev/null 2>/dev/null || true; } | openssl x509 >leaf
for file in ca.pem leaf; do exits 0 'NIST CURVE: P-256' openssl x509 -noout -text -in $file; done
exits 0 'leaf: OK' openssl verify -x509_strict -CAfile ca.pem leaf

# A join without the secret is refused at once, through either port.
other=(-haddr localhost:11009 -raddr localhost:12009)
for member in :12000 :11001; do
  exits 1 'its cluster has a secret' conclave -id x "${other[@]}" -join $member x
  exits 1 'has another secret' conclave -id y "${other[@]}" -join $member -secret s2 y
done
logs n0 'has another secret than this node'
logs n1 'has another secret than this node'
start open -haddr localhost:11008 -raddr localhost:12008
ready localhost:11008
for member in :12008 :11008; do
  exits 1 'has no secret' conclave -id y "${other[@]}" -join $member y
done
logs open 'it has a secret, and this node has none'
stop open

# A member comes back without the flag, at any date, with the same certificate.
cp n0/certificate before
is_back() {
  eventually curl --fail -H "$H" -X PUT https://localhost:11000/api/keys/a -d 1
  cmp before n0/certificate
}
for years in +30 -50; do
  stop n0
  LD_PRELOAD=$(echo /usr/lib/*/faketime/libfaketime.so.1) FAKETIME=${years}y \
    DONT_FAKE_MONOTONIC=1 start n0
  is_back
  eventually grep "^$(date -u -d "$((years * 365)) days" +%Y)-" n0.log
done
stop n0
exits 78 'cannot read the secret `gone`' conclave -secret gone n0
start n0
is_back

# A member with the wrong secret takes no part, and the previous secret is kept.
stop n0
start n0 -secret s2
logs n0 'localhost:12001 has another secret than this node'
answers 503 '' localhost:11000/readyz
cmp s1 n0/secret.old
exits 0 'FAIL  member localhost:11001: localhost:11001 has another secret' doctor -join :11001 n0
stop n0
start n0 -secret n0/secret.old
ready localhost:11000

# The secret may come from a pipe, and the member may be named by its Raft address.
"$CONCLAVE" -id z "${other[@]}" -join :12001 -inmem -secret <(cat s1) >z.log 2>&1 &
ready localhost:11009
[ ! -e data/z ]
