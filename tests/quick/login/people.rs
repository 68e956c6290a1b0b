//! People log in with a code: the flow, their claims and names, and the end of their access.

use conclave_tests::api::login::{
    GITHUB_RULES, PEOPLE_RULES, assert_login_refused, cluster_with_rules, code_request, github_job,
    post_jwt, post_login,
};
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::identity_provider::{ImitatedProvider, merged};
use conclave_tests::secured::secret_at;
use conclave_tests::{Request, Response, TestNode, wait_for};
use serde_json::{Value, json};

use super::write_as;

fn operator() -> Value {
    json!({"sub": "1", "email": "ada@example.com", "groups": ["dev", "ops"]})
}

async fn log_in(node: &TestNode, provider: &ImitatedProvider, claims: Value) -> Response {
    post_login(node, &code_request(provider, claims, json!({}))).await
}

#[tokio::test]
async fn a_login_begins_at_one_node_and_ends_at_another_that_has_no_quorum() {
    let provider = ImitatedProvider::start().await;
    let mut cluster = cluster_with_rules(&provider, PEOPLE_RULES, 2).await;
    let request = Request::get("/api/login").header("X-Forwarded-Host", "other.example");
    let offer = cluster[0].send(&request.token("")).await.expect_status(200);
    let expected = json!({
        "provider": "company", "client_id": "dashboard", "scopes": ["openid", "email"],
        "authorization_endpoint": format!("{}/authorize", provider.issuer()),
        "dashboards": ["https://kv.example/behind/proxy/ui/"],
    });
    assert_eq!(offer.json()["people"], expected);
    let response = log_in(&cluster[1], &provider, operator()).await;
    let grant = response.expect_status(200).json();
    assert_eq!(grant["expires_in"], 8 * 3_600);
    assert_eq!(write_as(&cluster[0], &grant, "app/a").await, 201);

    cluster[0].kill();
    let again = log_in(&cluster[1], &provider, operator()).await;
    assert_eq!(again.expect_status(200).json()["name"], grant["name"]);
}

#[tokio::test]
async fn a_code_needs_its_verifier_nonce_and_redirect_and_works_once() {
    let provider = ImitatedProvider::start().await;
    let rules = format!("{PEOPLE_RULES}{GITHUB_RULES}");
    let cluster = cluster_with_rules(&provider, &rules, 1).await;
    let node = &cluster[0];
    let unlisted = "https://kv.example/ui/login";
    for (changes, status, reason) in [
        (json!({"verifier": "short"}), 400, "`verifier` must be"),
        (
            json!({"verifier": "x".repeat(43)}),
            401,
            "not accept the code",
        ),
        (
            json!({"redirect_uri": unlisted}),
            400,
            "`redirect_uri` must be",
        ),
        (
            json!({"redirect_uri": "http://localhost:11900/callback/staging.example"}),
            400,
            "`redirect_uri` must be",
        ),
        (
            json!({"redirect_uri": "http://localhost:11900/callback/kv.example"}),
            401,
            "not accept the code",
        ),
    ] {
        let request = merged(code_request(&provider, operator(), json!({})), changes);
        assert_login_refused(&post_login(node, &request).await, status, reason);
    }
    assert_eq!(provider.requests_for("/token"), 2);
    for (changes, reason) in [
        (json!({"nonce": "other"}), "another nonce"),
        (json!({"aud": "kv"}), "another audience"),
        (
            json!({"aud": ["dashboard", "other"], "azp": "other"}),
            "`azp`",
        ),
        (json!({"iss": "https://other.example"}), "another issuer"),
    ] {
        let claims = merged(operator(), changes);
        assert_login_refused(&log_in(node, &provider, claims).await, 401, reason);
    }
    let without_nonce = log_in(node, &provider, json!({"sub": "1", "nonce": null})).await;
    assert_login_refused(&without_nonce, 401, "another nonce");
    let request = code_request(&provider, operator(), json!({}));
    post_login(node, &request).await.expect_status(200);
    assert_login_refused(
        &post_login(node, &request).await,
        401,
        "not accept the code",
    );

    // The same issuer serves machines here, as GitLab can.
    let id_token = provider.jwt(merged(github_job(operator()), json!({"aud": "dashboard"})));
    assert_login_refused(&post_jwt(node, &id_token).await, 401, "another audience");
}

#[tokio::test]
async fn the_subject_decides_the_name_and_an_email_counts_only_if_it_is_verified() {
    let provider = ImitatedProvider::start().await;
    let cluster = cluster_with_rules(&provider, PEOPLE_RULES, 1).await;
    let node = &cluster[0];
    let person = |sub: &str, flag: Value| json!({"sub": sub, "email": "Ada@example.com", "email_verified": flag});
    let mut names = Vec::new();
    for subject in ["1", "2"] {
        let response = log_in(node, &provider, person(subject, json!(true))).await;
        let grant = response.expect_status(200).json();
        assert_eq!(grant["allow"], json!(["read:"]));
        names.push(grant["name"].as_str().unwrap().to_owned());
    }
    assert!(names.iter().all(|it| it.starts_with("ada--")), "{names:?}");
    assert_ne!(names[0], names[1]);
    for flag in [json!(false), Value::Null] {
        let response = log_in(node, &provider, person("3", flag)).await;
        assert_login_refused(&response, 403, "no rule");
    }

    let id_token = provider.jwt(merged(operator(), json!({"aud": "dashboard"})));
    let response = post_jwt(node, &id_token).await;
    assert_login_refused(&response, 401, "no provider for machines");
}

#[tokio::test]
async fn groups_may_be_a_string_or_only_in_userinfo() {
    let provider = ImitatedProvider::start().await;
    let cluster = cluster_with_rules(&provider, PEOPLE_RULES, 1).await;
    let log_in = async |claims, userinfo| {
        let request = code_request(&provider, merged(json!({"sub": "1"}), claims), userinfo);
        post_login(&cluster[0], &request).await
    };
    let whole = json!({"groups": "ops", "email": "ada@example.com", "email_verified": true});
    for (claims, userinfo, calls) in [(whole.clone(), json!({}), 0), (json!({}), whole, 1)] {
        let grant = log_in(claims, userinfo).await.expect_status(200).json();
        assert_eq!(grant["allow"], json!(["write:app/", "read:"]));
        assert_eq!(provider.requests_for("/userinfo"), calls);
    }
    for (claims, userinfo, status, reason) in [
        (
            json!({}),
            json!({"sub": "2", "groups": "ops"}),
            401,
            "another subject",
        ),
        (
            json!({"groups": []}),
            json!({"groups": "ops"}),
            403,
            "no rule",
        ),
        (
            json!({"_claim_names": {"groups": "src1"}}),
            json!({}),
            403,
            "there are too many",
        ),
    ] {
        assert_login_refused(&log_in(claims, userinfo).await, status, reason);
    }
}

#[tokio::test]
async fn the_client_secret_goes_where_the_provider_takes_it() {
    let rules = PEOPLE_RULES.replace("ISSUER", "ISSUER\nclient-secret-file = 'secret'");
    for (method, credentials) in [
        ("client_secret_basic", "dashboard:s%2B%2Fcret"),
        ("client_secret_post", "s+/cret"),
    ] {
        let provider = ImitatedProvider::start().await;
        let methods = json!({"token_endpoint_auth_methods_supported": [method]});
        provider.script().discovery = methods;
        provider.script().client_credentials = Some(credentials.to_owned());
        let file = provider.folder().join("secret");
        std::fs::write(&file, "old").unwrap();
        let cluster = cluster_with_rules(&provider, &rules, 1).await;
        let refused = log_in(&cluster[0], &provider, operator()).await;
        assert_login_refused(&refused, 503, "invalid_client");

        std::fs::write(&file, "\u{feff}s+/cret\r\n").unwrap();
        let admitted = log_in(&cluster[0], &provider, operator()).await;
        admitted.expect_status(200);
    }
}

#[tokio::test]
async fn one_revocation_ends_all_names_of_a_person() {
    let provider = ImitatedProvider::start().await;
    let cluster = cluster_with_rules(&provider, PEOPLE_RULES, 1).await;
    let node = &cluster[0];
    let log_in = async |changes| log_in(node, &provider, merged(operator(), changes)).await;
    let before = log_in(json!({})).await.json();
    let after = log_in(json!({"email": "lovelace@example.com"}))
        .await
        .json();
    let colleague = log_in(json!({"sub": "2"})).await.json();
    assert_ne!(before["name"], after["name"]);

    let (name, address) = (before["name"].as_str().unwrap(), node.http_address());
    let secret = secret_at(&address).unwrap();
    drop(secret.token(&format!("revoke {name} -at {address}")));
    assert_eq!(write_as(node, &before, "app/a").await, 401);
    assert_eq!(write_as(node, &after, "app/a").await, 401);
    assert_eq!(write_as(node, &colleague, "app/a").await, 201);
    let third = log_in(json!({"email": "countess@example.com"})).await;
    assert_login_refused(&third, 401, "was revoked");
}

#[tokio::test]
async fn a_token_ends_with_the_ttl_although_its_proof_lasts() {
    let provider = ImitatedProvider::start().await;
    let rules = PEOPLE_RULES.replace("ISSUER", "ISSUER\nttl = '1s'");
    let cluster = cluster_with_rules(&provider, &rules, 1).await;
    let response = log_in(&cluster[0], &provider, operator()).await;
    let grant = response.expect_status(200).json();
    let request = Request::get("/api/status").token(grant["token"].as_str().unwrap());
    wait_for("the expiry", RECOVERED_WITHIN, async || {
        let text = cluster[0].send(&request).await.text();
        text.contains("expired").then_some(()).ok_or(text)
    })
    .await;
}
