//! Standard output and exit codes of the commands that call a cluster, as a script sees them.

use std::fs;

use conclave_tests::Cluster;
use serde_json::json;

use crate::commands::Printed::{self, Exact, Json, Numbers, Prose};
use crate::commands::Shell;
use crate::recording::RecordedFacts;

const FILES: [(&str, &str); 10] = [
    ("value", "two\nlines\n"),
    (
        "txn.json",
        r#"{"if":[{"key":"t","exists":false}],"then":[{"op":"put","key":"t","value":"1"}]}"#,
    ),
    (
        "etcd.json",
        r#"{"header":{"revision":2},"kvs":[{"key":"L2U=","value":"MQ=="}],"count":1}"#,
    ),
    ("consul.json", r#"[{"key":"c","flags":0,"value":"Mg=="}]"#),
    ("export.json", EXPORT),
    ("exit.sh", "exit 7"),
    ("killed.sh", "kill -TERM $$"),
    ("fenced.sh", "\"$1\" unlock l && \"$1\" put fenced never"),
    ("broken.sh", "\"$1\" unlock l >&2 && exec sleep 20"),
    (
        "revoked.sh",
        "\"$1\" leases revoke \"$CONCLAVE_LEASE\" >&2 && exec sleep 20",
    ),
];
/// A line that `conclave export` of version 0.3.0 wrote.
const EXPORT: &str = r#"{"key":"x","value":"1","content_type":"text/plain","create_revision":2,"mod_revision":2,"version":1,"ttl_ms":3600000,"origin":"node0"}"#;

/// The key `a` was `first` at revision `{first}`, and is `second`.
const KEYS: &[(&str, Printed)] = &[
    ("get a", Exact),
    ("get a --json", Json),
    ("get a --revision {first}", Exact),
    ("get a --level stale --min-revision {first}", Exact),
    ("get a --level fresh", Exact),
    ("get a --at yesterday", Exact),
    ("get absent", Exact),
    ("get absent --or other", Exact),
    ("get", Exact),
    ("get a -a localhost:{free} --timeout 200ms", Exact),
    ("put dir/b 1 --create --client me", Numbers),
    ("put dir/b 2 --create", Exact),
    ("put dir/b 2 --if-revision {first}", Exact),
    ("put dir/sub/c --file value --type text/csv --json", Json),
    ("get dir/sub/c", Exact),
    ("put dir/b --file absent", Exact),
    ("put dir/d 1 --ttl 630s", Numbers),
    ("put dir/d 1 --ttl soon", Exact),
    ("put -- flags -avz", Numbers),
    ("put from-empty-input", Numbers),
    ("put once 1 --id r-1", Numbers),
    ("put once 1 --id r-1", Numbers),
    ("put once 2 --id r-1", Exact),
    ("put a 1 -a localhost:{free} --timeout 200ms", Exact),
    ("ls", Exact),
    ("ls dir/", Exact),
    ("ls dir/ -r", Exact),
    ("ls dir/ -r -0", Exact),
    ("ls dir/ -l", Numbers),
    ("ls dir/ --count", Exact),
    ("ls dir/ -r --json", Json),
    ("ls absent/", Exact),
    ("history dir/b", Numbers),
    ("history a --json", Json),
    ("history absent", Exact),
    ("txn txn.json --dry-run", Json),
    ("txn txn.json", Json),
    ("txn txn.json", Json),
    ("txn value", Exact),
    ("txn absent", Exact),
    ("put --multi m 1", Exact),
    ("get --multi m", Exact),
    ("get --multi m --json", Json),
    ("ls --multi", Exact),
    ("del --multi m", Exact),
    ("get --multi m", Exact),
];

const WATCHES: &[(&str, Printed)] = &[
    ("watch a --since {first} --first", Numbers),
    ("watch a --since {first} --first --json", Json),
    ("watch a --now --first", Numbers),
    ("watch a --since {first} --first -- cat", Json),
    (
        "watch a --since {first} --first -- printenv CONCLAVE_KEY",
        Exact,
    ),
    (
        "watch a --since {first} --first -- printenv CONCLAVE_REVISION",
        Numbers,
    ),
    ("watch a --since {first} --stop -- sh exit.sh", Exact),
    ("watch a --state state --first", Numbers),
    ("watch a --since soon", Exact),
];

const CHANGES: &[(&str, Printed)] = &[
    ("undo a", Numbers),
    ("get a", Exact),
    ("undo a --to {first} --json", Json),
    ("undo absent", Exact),
    ("export dir/", Json),
    ("export absent/", Exact),
    ("import export.json --dry-run", Exact),
    ("import export.json --under copy/", Exact),
    ("import etcd.json --strip-prefix / --under copy/", Exact),
    ("import consul.json --from consul --under copy/", Exact),
    ("import value", Exact),
    ("import absent", Exact),
    ("ls copy/ -r", Exact),
    ("del a --if-revision {first}", Exact),
    ("del a", Numbers),
    ("del a", Exact),
    ("del once --json", Json),
    ("del --prefix dir/ --dry-run", Exact),
    ("del --prefix dir/", Exact),
    ("del --prefix copy/ --json", Json),
];

/// The lock `held` is held.
const LOCKS: &[(&str, Printed)] = &[
    ("lock l -- printenv CONCLAVE_LOCK", Exact),
    ("lock l -- printenv CONCLAVE_LOCK_TOKEN", Numbers),
    ("lock l -- printenv CONCLAVE_LOCK_GUARD", Numbers),
    ("lock l -- {conclave} put guarded 1", Numbers),
    ("lock l -- sh exit.sh", Exact),
    ("lock l -- sh killed.sh", Exact),
    ("lock l -- ./absent", Exact),
    ("lock l -- ./value", Exact),
    ("lock l -- sh fenced.sh {conclave}", Numbers),
    ("get fenced", Exact),
    ("lock l --ttl 3s -- sh broken.sh {conclave}", Numbers),
    ("lock l", Numbers),
    ("lock held --wait 0 -- echo never", Exact),
    ("locks", Numbers),
    ("locks he --json", Json),
    ("unlock held --json", Json),
    ("unlock held", Exact),
];

/// The lock `held` is held with the fencing token `{token}`. `{foreign}` is a node of another cluster.
const CONDITIONS: &[(&str, Printed)] = &[
    ("unlock held --if-token 1", Exact),
    ("unlock held --if-token {token}", Numbers),
    ("unlock held --if-token {token}", Exact),
    ("status -a {http},{foreign}", Prose),
];

/// The lease 7 exists.
const LEASES: &[(&str, Printed)] = &[
    ("put /leased 1 --lease 7", Numbers),
    ("put leased 1 --lease 8", Exact),
    ("ls / -l", Numbers),
    ("export /", Json),
    ("leases", Numbers),
    ("leases --json", Json),
    ("leases show 7", Numbers),
    ("leases show 7 --json", Json),
    ("leases show 8", Exact),
    ("leases revoke 7", Exact),
    ("leases revoke 7", Exact),
    ("hold h here -- {conclave} get h", Exact),
    ("get h", Exact),
    ("hold h here -- printenv CONCLAVE_LEASE", Numbers),
    ("hold h here -- sh exit.sh", Exact),
    ("hold h here --ttl 3s -- sh revoked.sh {conclave}", Exact),
    ("hold flags here --create -- echo never", Exact),
    ("hold h here", Numbers),
];

const REGISTRATIONS: &[(&str, Printed)] = &[
    ("hold r here --keep-running -- {conclave} get r", Exact),
    ("get r", Exact),
    (
        "hold r here --keep-running -- printenv CONCLAVE_LEASE",
        Exact,
    ),
    ("hold r here --keep-running -- sh exit.sh", Exact),
    ("hold r here --keep-running --create -- echo never", Exact),
    (
        "hold r here --keep-running --guard l;token=1 -- echo never",
        Exact,
    ),
    (
        "hold r here --keep-running -a localhost:{free} -- echo runs",
        Exact,
    ),
];

const SHARING: &[(&str, Printed)] = &[
    ("incr visits", Exact),
    ("incr visits --by 5", Exact),
    ("incr a", Exact),
    ("lock pool --limit 2 -- echo runs", Exact),
    ("quota set jobs/ 10", Numbers),
    ("put jobs/1 too-large-a-value", Exact),
    ("usage --json", Json),
    ("quota rm jobs/", Exact),
    ("quota rm jobs/", Exact),
];

const CLUSTER: &[(&str, Printed)] = &[
    ("format", Exact),
    ("status", Numbers),
    ("status --json", Json),
    ("status -a localhost:{free} --timeout 200ms", Exact),
    ("members", Numbers),
    ("members --json", Json),
    ("members lead node0", Exact),
    ("members lead absent", Exact),
    ("members promote node0 --dry-run --json", Json),
    ("members remove node0 --dry-run", Prose),
    ("members remove absent", Exact),
    ("members add n", Exact),
    ("members add n --http nowhere --raft nowhere", Exact),
    ("ready", Exact),
    ("ready --live --wait 1s", Exact),
    ("ready -a localhost:{free}", Exact),
    ("completion bash", Prose),
    ("completion zsh", Prose),
    ("completion fish", Prose),
    ("completion other", Exact),
    ("demo --help", Prose),
    ("version", Numbers),
];

/// Runs every command against a new node.
pub(crate) async fn facts() -> RecordedFacts {
    let cluster = Cluster::single().await;
    let (node, folder) = (&cluster[0], cluster.folder());
    let first = node.put("/api/keys/a", "first").await.json()["revision"].to_string();
    node.put("/api/keys/a", "second").await.expect_status(200);
    let state = format!("{first}\n");
    for (name, text) in FILES.into_iter().chain([("state", state.as_str())]) {
        fs::write(folder.join(name), text).expect("a file");
    }
    let mut shell = Shell::new(folder, node);
    shell.names.push(("{first}", first));
    shell.address = Some(node.http_address());
    for lines in [KEYS, WATCHES, CHANGES, CLUSTER] {
        shell.record(lines).await;
    }
    let lock = json!({"owner": "me", "ttl_ms": 650_000}).to_string();
    node.post("/api/locks/held", &lock).await.expect_status(200);
    shell.record(LOCKS).await;
    let lease = json!({"id": "7", "ttl_ms": 650_000}).to_string();
    node.post("/api/leases", &lease).await.expect_status(201);
    shell.record(LEASES).await;
    shell.record(REGISTRATIONS).await;
    let held = node.post("/api/locks/held", &lock).await.expect_status(200);
    let foreign = Cluster::single().await;
    shell.names.extend([
        ("{token}", held.json()["token"].to_string()),
        ("{foreign}", foreign[0].http_address()),
    ]);
    shell.record(CONDITIONS).await;
    shell.record(SHARING).await;
    shell.facts
}
