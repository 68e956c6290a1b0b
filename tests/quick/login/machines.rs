//! Machines log in with a JWT: its checks, the rules for CI, and the provider's keys.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use conclave_tests::api::login::{
    GITHUB_RULES, GITLAB_RULES, assert_login_refused, cluster_with_rules, github_job, gitlab_job,
    issued_by, post_jwt,
};
use conclave_tests::identity_provider::{ImitatedKey, ImitatedProvider, merged};
use futures::future::join_all;
use ring::hmac;
use serde_json::json;

use super::{log_line, write_as};

const PULL_REQUEST_RULE: &str = r#"
[rule.review]
provider = "ci"
when = { repository_id = "4711", event_name = "pull_request" }
allow = ["read:public/"]
"#;

#[tokio::test]
async fn a_job_gets_an_audited_token_with_the_permissions_of_its_rule() {
    let provider = ImitatedProvider::start().await;
    let cluster = cluster_with_rules(&provider, GITHUB_RULES, 1).await;
    let node = &cluster[0];
    let revision = node.status_number("revision").await;
    let jwt = provider.jwt(github_job(json!({})));
    let response = post_jwt(node, &format!("{jwt}\n")).await.expect_status(200);
    assert_eq!(response.header("cache-control"), Some("no-store"));
    assert_eq!(node.status_number("revision").await, revision);

    let grant = response.json();
    let name = grant["name"].as_str().unwrap();
    assert!(name.starts_with("ci--") && name.len() == 20, "{name}");
    assert_eq!(grant["expires_in"], 3_600);
    assert_eq!(write_as(node, &grant, "app/a").await, 201);
    assert_eq!(write_as(node, &grant, "other").await, 403);

    let line = log_line(node, "audit: log-in token=").await;
    for part in [
        name,
        provider.issuer(),
        "repo:acme/shop",
        "deploy",
        "write:app/",
        "127.0.0.1",
    ] {
        assert!(line.contains(part), "no {part} in {line}");
    }
    let stranger = provider.jwt(github_job(json!({"repository_id": "1"})));
    post_jwt(node, &stranger).await.expect_status(403);
    let line = log_line(node, "no rule gives access to ci--").await;
    assert!(line.contains("repository_id"), "{line}");
    let log = node.stderr();
    for secret in [&jwt, &stranger, grant["token"].as_str().unwrap()] {
        assert!(secret.split('.').all(|part| !log.contains(part)));
    }
    assert!(!log.contains("replace it before then"));
}

#[tokio::test]
async fn the_audience_the_times_and_the_subject_are_checked() {
    let provider = ImitatedProvider::start().await;
    let cluster = cluster_with_rules(&provider, GITHUB_RULES, 1).await;
    let now = jiff::Timestamp::now().as_second();
    let log_in = async |changes| {
        let claims = merged(provider.claims(github_job(json!({}))), changes);
        let jwt = provider.script().key.sign(json!({}), &claims);
        post_jwt(&cluster[0], &jwt).await
    };
    for (changes, reason) in [
        (json!({"aud": "other"}), "another audience"),
        (json!({"aud": ["other", "kv2"]}), "another audience"),
        (json!({"aud": []}), "another audience"),
        (json!({"aud": null}), "`aud` is missing"),
        (json!({"aud": ["kv", "other"], "azp": "other"}), "`azp`"),
        (json!({"exp": null}), "`exp` is missing"),
        (
            json!({"exp": (now + 300).to_string()}),
            "`exp` is missing or malformed",
        ),
        (json!({"exp": now - 120}), "has expired"),
        (json!({"nbf": now + 200}), "not valid yet"),
        (json!({"nbf": "0"}), "`nbf` is missing or malformed"),
        (json!({"sub": null}), "`sub` is missing"),
        (json!({"sub": ""}), "`sub` is empty"),
        (
            json!({"iss": [provider.issuer()]}),
            "`iss` is missing or malformed",
        ),
        (
            json!({"iss": format!("{}/", provider.issuer())}),
            "has the token's issuer",
        ),
    ] {
        assert_login_refused(&log_in(changes).await, 401, reason);
    }
    for changes in [json!({"aud": ["other", "kv"]}), json!({"nbf": now + 30})] {
        log_in(changes).await.expect_status(200);
    }
}

#[tokio::test]
async fn only_a_key_of_the_tokens_own_provider_counts() {
    let (provider, other) = tokio::join!(ImitatedProvider::start(), ImitatedProvider::start());
    let rules = format!("{GITHUB_RULES}{}", issued_by(&other, GITLAB_RULES));
    let cluster = cluster_with_rules(&provider, &rules, 1).await;
    let claims = provider.claims(github_job(json!({})));
    let unsigned = |alg| {
        let jwt = provider.script().key.sign(json!({"alg": alg}), &claims);
        jwt.rsplit_once('.').unwrap().0.to_owned()
    };
    // The public key is the only secret for HS256 that a careless verifier and a stranger share.
    let jwk = provider.script().key.jwk();
    let [x, y] = ["x", "y"].map(|it| BASE64.decode(jwk[it].as_str().unwrap()).unwrap());
    let public = hmac::Key::new(hmac::HMAC_SHA256, &[vec![4], x, y].concat());
    let mac = BASE64.encode(hmac::sign(&public, unsigned("HS256").as_bytes()));
    let own_keys =
        json!({"jku": format!("{}/planted", other.issuer()), "jwk": other.script().key.jwk()});
    let with_own_keys = other.script().key.sign(own_keys, &claims);
    let of_other = other.script().key.sign(json!({}), &claims);
    for (jwt, reason) in [
        (format!("{}.", unsigned("none")), "not signed with"),
        (format!("{}.{mac}", unsigned("HS256")), "not signed with"),
        (format!("{}.", unsigned("ES256")), "no key of the provider"),
        (with_own_keys, "no key of the provider"),
        (of_other, "no key of the provider"),
        ("no token".to_owned(), "is no JWT"),
    ] {
        assert_login_refused(&post_jwt(&cluster[0], &jwt).await, 401, reason);
    }
    assert_eq!(other.requests_for("/planted"), 0);

    // The other provider's own token is valid, but this provider's rules are not for it.
    let foreign = other.jwt(github_job(json!({})));
    assert_login_refused(&post_jwt(&cluster[0], &foreign).await, 403, "no rule");
}

#[tokio::test]
async fn a_foreign_repository_a_tag_and_a_pull_request_do_not_deploy() {
    let (github, gitlab) = tokio::join!(ImitatedProvider::start(), ImitatedProvider::start());
    let of_gitlab = issued_by(&gitlab, GITLAB_RULES);
    let rules = format!("{GITHUB_RULES}{PULL_REQUEST_RULE}{of_gitlab}");
    let cluster = cluster_with_rules(&github, &rules, 1).await;
    let job = |changes| github.jwt(github_job(changes));
    let pipeline = |changes| gitlab.jwt(gitlab_job(changes));
    for jwt in [
        job(json!({"repository_id": "47110"})),
        job(json!({"ref": "refs/tags/main"})),
        job(json!({"ref": "refs/heads/main2"})),
        job(json!({"event_name": "pull_request_target"})),
        pipeline(json!({"project_id": "8"})),
        pipeline(json!({"ref_type": "tag"})),
    ] {
        assert_login_refused(&post_jwt(&cluster[0], &jwt).await, 403, "no rule");
    }
    for (jwt, allow) in [
        (job(json!({"event_name": "pull_request"})), "read:public/"),
        (pipeline(json!({})), "lock:release/"),
    ] {
        let grant = post_jwt(&cluster[0], &jwt).await.expect_status(200).json();
        assert_eq!(grant["allow"], json!([allow]));
    }
}

#[tokio::test]
async fn a_rotated_key_works_at_once_and_unknown_keys_share_one_fetch() {
    let provider = ImitatedProvider::start().await;
    let for_encryption = ImitatedKey::new("encryption");
    provider.script().other_keys = vec![
        json!({"kty": "OKP", "crv": "Ed448", "kid": "second", "x": "AA"}),
        json!({"kty": "RSA", "kid": "second", "n": "AQAB", "e": "AQAB"}),
        json!("no key"),
        merged(for_encryption.jwk(), json!({"use": "enc"})),
    ];
    let cluster = cluster_with_rules(&provider, GITHUB_RULES, 1).await;
    let node = &cluster[0];
    let claims = provider.claims(github_job(json!({})));
    let old = provider.jwt(claims.clone());
    post_jwt(node, &old).await.expect_status(200);

    let unknown = (0..30).map(|number| ImitatedKey::new(&number.to_string()));
    let unknown = unknown.chain([for_encryption]);
    let refused = Vec::from_iter(unknown.map(|it| it.sign(json!({}), &claims)).chain([old]));
    provider.script().key = ImitatedKey::new("second");
    let new = provider.jwt(claims);
    for response in join_all((0..8).map(|_| post_jwt(node, &new))).await {
        response.expect_status(200);
    }
    for jwt in &refused {
        assert_login_refused(&post_jwt(node, jwt).await, 401, "no key of the provider");
    }
    assert_eq!(provider.requests_for("/keys"), 2);
}

#[tokio::test]
async fn a_keys_file_replaces_all_calls() {
    let provider = ImitatedProvider::start().await;
    let keys = provider.script().key_set().to_string();
    std::fs::write(provider.folder().join("keys.json"), keys).unwrap();
    let rules = GITHUB_RULES.replace("ISSUER", "ISSUER\nkeys-file = 'keys.json'");
    let cluster = cluster_with_rules(&provider, &rules, 1).await;
    let claims = provider.claims(github_job(json!({})));
    let unknown = ImitatedKey::new("unknown").sign(json!({}), &claims);
    post_jwt(&cluster[0], &unknown).await.expect_status(401);
    let known = provider.jwt(claims);
    post_jwt(&cluster[0], &known).await.expect_status(200);
    assert!(provider.script().requests.is_empty());
}
