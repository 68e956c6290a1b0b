//! Log-in over time: a provider that fails and returns, and a file that changes.

use std::cell::Cell;
use std::time::{Duration, Instant};

use conclave_tests::api::login::{
    GITHUB_RULES, PEOPLE_RULES, assert_login_refused, cluster_with_rules, code_request, github_job,
    post_jwt, write_rules,
};
use conclave_tests::identity_provider::{ImitatedKey, ImitatedProvider, ProviderAvailability};
use conclave_tests::{Request, TestNode, wait_for};
use futures::future::join_all;
use serde_json::json;

/// Covers a call that hangs, the longest pause after it, and a busy machine.
const NOTICED_WITHIN: Duration = Duration::from_secs(40);
/// Half the time for which a call to a provider can hang.
const UNDELAYED: Duration = Duration::from_millis(2_500);

async fn wait_for_status(node: &TestNode, jwt: &str, status: u16) {
    wait_for("the log-in's status", NOTICED_WITHIN, async || {
        let response = post_jwt(node, jwt).await;
        (response.status == status)
            .then_some(())
            .ok_or(response.text())
    })
    .await;
}

async fn wait_for_problem(node: &TestNode, part: &str) {
    wait_for(part, NOTICED_WITHIN, async || {
        let problems = node.status().await["login"]["problems"].to_string();
        problems.contains(part).then_some(()).ok_or(problems)
    })
    .await;
}

#[tokio::test]
async fn a_provider_is_down_at_the_start_then_hangs_and_then_returns() {
    let provider = ImitatedProvider::start().await;
    provider.script().availability = ProviderAvailability::Down;
    let cluster = cluster_with_rules(&provider, GITHUB_RULES, 1).await;
    let node = &cluster[0];
    let jwt = provider.jwt(github_job(json!({})));
    assert_login_refused(&post_jwt(node, &jwt).await, 503, "provider `ci`");
    wait_for_problem(node, "was cut").await;

    provider.script().availability = ProviderAvailability::Hanging;
    wait_for_problem(node, "has not responded for 5 s").await;
    node.put("/api/keys/a", "1").await.expect_status(201);

    provider.script().availability = ProviderAvailability::Up;
    wait_for_status(node, &jwt, 200).await;
    wait_for_problem(node, "[]").await;

    // The keys outlast the next failure. A new key may be good, so its token is not called invalid.
    provider.script().availability = ProviderAvailability::Down;
    provider.script().key = ImitatedKey::new("second");
    let new = provider.jwt(github_job(json!({})));
    assert_login_refused(&post_jwt(node, &new).await, 503, "lacks its present keys");
    post_jwt(node, &jwt).await.expect_status(200);
}

#[tokio::test]
async fn a_hanging_provider_delays_no_other_request() {
    let provider = ImitatedProvider::start().await;
    let rules = format!("{PEOPLE_RULES}{GITHUB_RULES}");
    let cluster = cluster_with_rules(&provider, &rules, 1).await;
    let node = &cluster[0];
    let jwt = provider.jwt(github_job(json!({})));
    post_jwt(node, &jwt).await.expect_status(200);
    node.get("/api/login").await.expect_status(200);

    provider.script().availability = ProviderAvailability::Hanging;
    let body = code_request(&provider, json!({"sub": "1"}), json!({}));
    let request = Request::post("/api/login", body.to_string()).token("");
    let have_ended = Cell::new(false);
    let logins = async {
        let responses = join_all((0..24).map(|_| async {
            let mut client = node.client().with_timeout(NOTICED_WITHIN);
            client.send(&request).await.expect("a response").status
        }));
        let statuses = responses.await;
        have_ended.set(true);
        statuses
    };
    let others = async {
        let mut slowest = Duration::ZERO;
        while !have_ended.get() {
            let began = Instant::now();
            assert!(node.put("/api/keys/a", "1").await.status < 300);
            node.get("/api/keys/a").await.expect_status(200);
            post_jwt(node, &jwt).await.expect_status(200);
            slowest = slowest.max(began.elapsed());
        }
        slowest
    };
    let (statuses, slowest) = tokio::join!(logins, others);
    assert!(slowest < UNDELAYED, "{slowest:?}");
    let count = |status| statuses.iter().filter(|it| **it == status).count();
    assert_eq!((count(503), count(429)), (16, 8), "{statuses:?}");
}

#[tokio::test]
async fn a_changed_file_takes_effect_without_a_restart_or_new_keys() {
    let provider = ImitatedProvider::start().await;
    let cluster = cluster_with_rules(&provider, GITHUB_RULES, 1).await;
    let node = &cluster[0];
    let old = provider.jwt(github_job(json!({})));
    post_jwt(node, &old).await.expect_status(200);
    let fingerprint = node.status().await["login"]["fingerprint"].clone();

    write_rules(&provider, "[rule");
    wait_for_status(node, &old, 503).await;
    wait_for_problem(node, "line 1").await;

    write_rules(&provider, &GITHUB_RULES.replace("4711", "4712"));
    wait_for_status(node, &old, 403).await;
    let new = provider.jwt(github_job(json!({"repository_id": "4712"})));
    post_jwt(node, &new).await.expect_status(200);
    assert_ne!(node.status().await["login"]["fingerprint"], fingerprint);
    assert_eq!(provider.requests_for("/keys"), 1);
}

#[tokio::test]
async fn a_changed_keys_file_withdraws_the_old_key() {
    let provider = ImitatedProvider::start().await;
    let publish = || {
        let keys = provider.script().key_set().to_string();
        std::fs::write(provider.folder().join("keys.json"), keys).unwrap();
        provider.jwt(github_job(json!({})))
    };
    let old = publish();
    let rules = GITHUB_RULES.replace("ISSUER", "ISSUER\nkeys-file = 'keys.json'");
    let cluster = cluster_with_rules(&provider, &rules, 1).await;
    post_jwt(&cluster[0], &old).await.expect_status(200);
    provider.script().key = ImitatedKey::new("second");
    wait_for_status(&cluster[0], &publish(), 200).await;
    post_jwt(&cluster[0], &old).await.expect_status(401);
}
