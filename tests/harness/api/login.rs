//! Clusters with `-login`, and the requests of `/api/login`.

use std::fs;
use std::path::PathBuf;

use serde_json::{Value, json};

use crate::http::assert_problem;
use crate::identity_provider::{ImitatedProvider, merged, s256};
use crate::tools::text;
use crate::{Cluster, Request, Response, TestNode};

/// The address to which a listed dashboard is redirected.
pub const REDIRECT: &str = "https://kv.example/behind/proxy/ui/login";
/// The PKCE verifier of every person.
pub const VERIFIER: &str = "0123456789-0123456789-0123456789-0123456789";
/// Gives `write:app/` to the main branch of one repository.
pub const GITHUB_RULES: &str = r#"
[provider.ci]
kind = "github"
audience = "kv"
ISSUER

[rule.deploy]
provider = "ci"
when = { repository_id = "4711", ref = "refs/heads/main" }
allow = ["write:app/"]
"#;
/// Gives `lock:release/` to the main branch of one project.
pub const GITLAB_RULES: &str = r#"
[provider.lab]
kind = "gitlab"
audience = "kv"
ISSUER

[rule.release]
provider = "lab"
when = { project_id = 7, ref = "main", ref_type = "branch" }
allow = ["lock:release/"]
"#;
/// Gives `write:app/` to the group `ops`, and `read:` to a domain.
pub const PEOPLE_RULES: &str = r#"
[provider.company]
kind = "people"
client-id = "dashboard"
dashboards = ["https://kv.example/behind/proxy/ui/"]
ISSUER

[rule.ops]
provider = "company"
when = { groups = "ops" }
allow = ["write:app/"]

[rule.staff]
provider = "company"
when = { email = "*@example.com" }
allow = ["read:"]
"#;

/// Returns `rules` with the provider's `issuer` and `ca-file` in place of each `ISSUER`.
#[must_use]
pub fn issued_by(provider: &ImitatedProvider, rules: &str) -> String {
    let (issuer, authority) = (provider.issuer(), provider.ca_file());
    let lines = format!("issuer = {issuer:?}\nca-file = {:?}", text(&authority));
    rules.replace("ISSUER", &lines)
}

/// Replaces the file in the provider's folder by [`issued_by`], and returns its path.
pub fn write_rules(provider: &ImitatedProvider, rules: &str) -> PathBuf {
    let [new, path] = ["new.toml", "login.toml"].map(|name| provider.folder().join(name));
    fs::write(&new, issued_by(provider, rules)).expect("a written file");
    fs::rename(new, &path).expect("a renamed file");
    path
}

/// Starts a secured cluster with the file of [`write_rules`].
pub async fn cluster_with_rules(provider: &ImitatedProvider, rules: &str, nodes: usize) -> Cluster {
    let args = ["-login", &text(&write_rules(provider, rules))];
    let builder = Cluster::builder().nodes(nodes).secured();
    builder.args(&args).start().await
}

/// Returns the claims of a job that [`GITHUB_RULES`] admit, with `changes`.
#[must_use]
pub fn github_job(changes: Value) -> Value {
    let usual = json!({
        "aud": "kv", "sub": "repo:acme/shop:ref:refs/heads/main", "repository": "acme/shop",
        "repository_id": "4711", "ref": "refs/heads/main", "event_name": "push",
    });
    merged(usual, changes)
}

/// Returns the claims of a job that [`GITLAB_RULES`] admit, with `changes`.
#[must_use]
pub fn gitlab_job(changes: Value) -> Value {
    let usual = json!({
        "aud": "kv", "sub": "project_path:acme/shop:ref_type:branch:ref:main",
        "project_id": "7", "ref": "main", "ref_type": "branch",
    });
    merged(usual, changes)
}

/// Posts a body without a token.
pub async fn post_login(node: &TestNode, body: &Value) -> Response {
    let request = Request::post("/api/login", body.to_string());
    node.send(&request.token("")).await
}

/// Logs a machine in.
pub async fn post_jwt(node: &TestNode, jwt: &str) -> Response {
    post_login(node, &json!({"jwt": jwt})).await
}

/// Returns the body that a dashboard posts after a person with these claims has come back.
#[must_use]
pub fn code_request(provider: &ImitatedProvider, claims: Value, userinfo: Value) -> Value {
    let (challenge, nonce) = (s256(VERIFIER), s256(&format!("nonce{VERIFIER}")));
    let query = format!(
        "client_id=dashboard&redirect_uri={REDIRECT}&code_challenge={challenge}&nonce={nonce}"
    );
    let code = provider.authorize_with_userinfo(&query, claims, userinfo);
    json!({"code": code, "verifier": VERIFIER, "redirect_uri": REDIRECT})
}

/// Asserts that a log-in was refused with this status, and that `detail` contains `reason`.
pub fn assert_login_refused(response: &Response, status: u16, reason: &str) {
    let code = match status {
        400 => "invalid_argument",
        401 => "unauthenticated",
        403 => "forbidden",
        _ => "login_unavailable",
    };
    assert_problem(response, status, code);
    let detail = response.json()["detail"].to_string();
    assert!(detail.contains(reason), "no {reason:?} in {detail}");
}
