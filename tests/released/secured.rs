//! A secured node: refusals, what a token allows, and the commands for secrets and tokens.

use std::fs;

use conclave_tests::Cluster;

use crate::answers::{Answers, RequestSpec};
use crate::commands::Printed::{self, Exact};
use crate::commands::Shell;
use crate::metrics;
use crate::recording::RecordedFacts;

const JOBS: &str = "Authorization: Bearer {jobs}";
/// An empty header makes the harness send no token.
const NO_TOKEN: &str = "Authorization: ";

const REQUESTS: &[RequestSpec] = &[
    ("GET /readyz", NO_TOKEN, ""),
    ("GET /ui/", NO_TOKEN, ""),
    ("GET /api/status", NO_TOKEN, ""),
    ("GET /api/status", "Authorization: Bearer wrong", ""),
    ("GET /api/status", JOBS, ""),
    ("GET /api/info", JOBS, ""),
    ("HEAD /api/cluster/changes", JOBS, ""),
    ("PUT /api/keys/jobs/1", JOBS, "1"),
    ("GET /api/keys/jobs/1?history=true", JOBS, ""),
    ("PUT /api/keys/other", JOBS, "never"),
    ("GET /api/keys", JOBS, ""),
    ("PUT /api/multi/keys/jobs/1", JOBS, "1"),
    ("POST /api/locks/jobs%2Fl", JOBS, ""),
    ("POST /api/cluster/transfer", JOBS, ""),
    ("GET /api/whoami", JOBS, ""),
    ("GET /api/tokens", JOBS, ""),
    (
        "POST /api/tokens",
        "",
        r#"{"name":"app","allow":["read:"]}"#,
    ),
    ("PUT /api/tokens/app", "", r#"{"allow":["status"]}"#),
    ("GET /api/tokens", "", ""),
    ("POST /api/tokens/app/revoke", "", ""),
    ("DELETE /api/tokens/app", "", ""),
    ("POST /api/leases", JOBS, r#"{"id":"7","ttl_ms":600000}"#),
    ("GET /api/leases/7", JOBS, ""),
    ("GET /api/history?prefix=jobs/", JOBS, ""),
    ("GET /keys/a", NO_TOKEN, ""),
];

const COMMANDS: &[&str] = &[
    "secret create other.secret",
    "secret create other.secret",
    "secret certificate absent",
    "secret certificate ca.pem",
    "token create ci write:ci/ -ttl 1h -secret {data}/secret",
    "token create k8s write:/registry/ -certificate k8s.pem -secret {data}/secret",
    "token create k8s write:/registry/ -certificate k8s.pem -secret {data}/secret",
    "token create ci everything -secret {data}/secret",
    "token create ci status -secret absent",
    "token create ci status -secret ca.pem",
    "backup --from {http} --out without-token",
    "backup --from {http} -secret {data}/secret --out with-secret",
    "backup --from {http} -token reader -cacert ca.pem --out with-token",
    "get jobs/1 -a {http}",
    "get jobs/1 -a {http} --secret {data}/secret",
    "get jobs/1 -a {http} --secret other.secret",
    "get jobs/1 -a {http} --token reader --cacert ca.pem",
    "get jobs/1 -a {http} --token absent --cacert ca.pem",
    "put jobs/1 2 -a {http} --token reader --cacert ca.pem",
    "hold jobs/2 1 --keep-running -a {http} --token reader --cacert ca.pem -- echo never",
    "token revoke jobs -at {http} -secret other.secret",
    "token revoke jobs -at {http} -secret {data}/secret",
];

const SHOWN_TOKENS: &[(&str, Printed)] = &[
    ("token show reader", Exact),
    ("token show ca.pem", Exact),
    ("token show absent", Exact),
];

/// Sends requests with and without tokens, and runs the commands.
pub(crate) async fn facts() -> RecordedFacts {
    let cluster = Cluster::builder().nodes(1).secured().start().await;
    let (node, folder) = (&cluster[0], cluster.folder());
    let mut shell = Shell::new(folder, node);
    for (file, line) in [
        ("ca.pem", "secret certificate {data}/secret"),
        ("reader", "token create reader read: -secret {data}/secret"),
    ] {
        fs::write(folder.join(file), shell.run(line).await.stdout).expect("a file");
    }
    let jobs = shell.run("token create jobs write:jobs/ lock:jobs/ -secret {data}/secret");
    let mut answers = Answers::default();
    answers.keep("jobs", &jobs.await.stdout.trim().into());
    answers.ask_all(node, REQUESTS).await;
    shell.run_all(COMMANDS).await;
    shell.record(SHOWN_TOKENS).await;
    answers.ask(node, ("GET /api/keys/jobs/1", JOBS, "")).await;
    answers.note("metrics of a secured node", metrics::of(&[node]).await);
    let mut facts = answers.into_facts();
    facts.extend(shell.facts);
    facts
}
