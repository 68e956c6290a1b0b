//! Log-in against imitated identity providers: the setting, the status and the check of a file.

mod machines;
mod people;

use std::fs;

use conclave_tests::api::login::{
    GITHUB_RULES, PEOPLE_RULES, assert_login_refused, cluster_with_rules, github_job, issued_by,
    post_jwt, post_login, write_rules,
};
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::identity_provider::ImitatedProvider;
use conclave_tests::tools::run;
use conclave_tests::{Cluster, Request, TestNode, wait_for};
use serde_json::{Value, json};

/// Waits for a line of the node's log that contains `part`.
async fn log_line(node: &TestNode, part: &str) -> String {
    wait_for(part, RECOVERED_WITHIN, async || {
        let log = node.stderr();
        let line = log.lines().find(|it| it.contains(part));
        line.map(str::to_owned).ok_or_else(|| node.log_tail())
    })
    .await
}

/// Returns the status of a write with the token of a log-in.
async fn write_as(node: &TestNode, grant: &Value, key: &str) -> u16 {
    let token = grant["token"].as_str().expect("a token");
    let request = Request::put(&format!("/api/keys/{key}"), "1");
    node.send(&request.token(token)).await.status
}

#[tokio::test]
async fn a_node_without_the_setting_offers_nothing() {
    let cluster = Cluster::builder().nodes(1).secured().start().await;
    let node = &cluster[0];
    let offer = node.send(&Request::get("/api/login").token("")).await;
    assert_eq!(offer.expect_status(200).json(), json!({"people": null}));
    assert_login_refused(&post_jwt(node, "a.b.c").await, 403, "without -login");
    assert_eq!(node.status().await.get("login"), None);
    for body in [
        json!({}),
        json!({"jwt": "a", "code": "b"}),
        json!({"code": "b"}),
    ] {
        assert_login_refused(&post_login(node, &body).await, 400, "send either");
    }

    let open = run(cluster.folder(), &["-inmem", "-login", "rules.toml"], 64).await;
    assert!(
        open.stderr.contains("-login needs a secured node"),
        "{open:?}"
    );
}

#[tokio::test]
async fn an_unusable_file_stops_logins_but_not_the_node() {
    let provider = ImitatedProvider::start().await;
    let rules = GITHUB_RULES.replace("ISSUER", "ISSUER\nclient-secret = 'hush'");
    let cluster = cluster_with_rules(&provider, &rules, 1).await;
    let node = &cluster[0];
    node.put("/api/keys/a", "1").await.expect_status(201);
    let jwt = provider.jwt(github_job(json!({})));
    assert_login_refused(&post_jwt(node, &jwt).await, 503, "file is unusable");
    let problem = node.status().await["login"]["problems"][0].to_string();
    assert!(
        problem.contains("unknown field `client-secret`"),
        "{problem}"
    );
    assert!(!problem.contains("hush") && !node.stderr().contains("hush"));
    assert!(provider.script().requests.is_empty());
}

#[tokio::test]
async fn a_discovery_document_cannot_lead_elsewhere() {
    let mut rules = String::new();
    let mut providers = Vec::new();
    for (field, value, reason) in [
        ("issuer", "ISSUER/", "but the file has"),
        ("jwks_uri", "ISSUER/moved", "the status 302"),
        ("jwks_uri", "PLAIN/keys", "without https://"),
        (
            "authorization_endpoint",
            "javascript:void(0)",
            "lacks https:// endpoints",
        ),
    ] {
        let provider = ImitatedProvider::start().await;
        let value = value.replace("ISSUER", provider.issuer());
        let value = value.replace("PLAIN", &provider.issuer().replace("https", "http"));
        provider.script().discovery = json!({field: value});
        let table = match field {
            "authorization_endpoint" => PEOPLE_RULES.to_owned(),
            _ => format!(
                "[provider.p{}]\nkind = 'github'\naudience = 'kv'\nISSUER\n",
                providers.len()
            ),
        };
        rules += &issued_by(&provider, &table);
        providers.push((provider, reason));
    }
    let cluster = cluster_with_rules(&providers[0].0, &rules, 1).await;
    let offer = cluster[0].get("/api/login").await;
    assert_login_refused(&offer, 503, "lacks its present keys");
    for (provider, reason) in &providers {
        wait_for(reason, RECOVERED_WITHIN, async || {
            let problems = cluster[0].status().await["login"]["problems"].to_string();
            problems.contains(reason).then_some(()).ok_or(problems)
        })
        .await;
        assert_eq!(provider.requests_for("/keys"), 0, "{reason}");
    }
}

#[tokio::test]
async fn the_command_checks_a_file_and_claims_offline() {
    let provider = ImitatedProvider::start().await;
    let folder = provider.folder();
    let check = [
        "login",
        "rules",
        "--file",
        "login.toml",
        "--claims",
        "claims.json",
    ];
    run(folder, &check[..4], 66).await;
    write_rules(&provider, GITHUB_RULES);
    let listed = run(folder, &check[..4], 0).await.stdout;
    assert!(
        listed.starts_with("deploy: write:app/ for ci, when ref = "),
        "{listed}"
    );

    let write_claims = |changes| {
        let claims = provider.claims(github_job(changes));
        fs::write(folder.join("claims.json"), claims.to_string()).unwrap();
    };
    write_claims(json!({}));
    let granted = run(folder, &check, 0).await.stdout;
    assert!(granted.contains("permissions: write:app/\n"), "{granted}");
    write_claims(json!({"ref": "refs/tags/main"}));
    let refused = run(folder, &check, 1).await.stderr;
    assert!(
        refused.contains("rule `deploy` fails on `ref`"),
        "{refused}"
    );

    write_rules(
        &provider,
        &GITHUB_RULES.replace("repository_id", "repository"),
    );
    let refused = run(folder, &check[..4], 65).await.stderr;
    assert!(
        refused.contains("rule `deploy`: it needs `repository_id`"),
        "{refused}"
    );
    assert!(provider.script().requests.is_empty());
}
