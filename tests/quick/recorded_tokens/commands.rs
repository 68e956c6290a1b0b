//! The life of a token, and who may change one.

use conclave_tests::api::tokens::TokenShell;
use conclave_tests::api::tokens::WriteVerdict::{Allowed, Forbidden, Unauthenticated};
use conclave_tests::api::watch::SOON;
use conclave_tests::http::assert_problem;
use conclave_tests::tools::run;
use conclave_tests::{Cluster, Request, wait_for};
use serde_json::json;

use super::row;

#[tokio::test]
async fn a_token_is_created_changed_replaced_and_deleted() {
    let shell = TokenShell::single().await;
    let first = shell.record("jobs write:jobs/").await;
    assert_eq!(shell.node(0).status().await["format"], 6);
    assert_eq!(shell.write(0, &first, "jobs/1").await, Allowed);
    assert_eq!(shell.write(0, &first, "cron/1").await, Forbidden);
    shell
        .says("token show jobs", 0, "name: jobs\nkind: recorded")
        .await;
    shell.says("token create jobs status", 1, "jobs").await;

    shell
        .says("token set jobs write:cron/", 0, "every member")
        .await;
    assert_eq!(shell.write(0, &first, "jobs/1").await, Forbidden);
    assert_eq!(shell.write(0, &first, "cron/1").await, Allowed);

    let second = shell.record("jobs --replace").await;
    assert_eq!(shell.write(0, &first, "cron/1").await, Unauthenticated);
    assert_eq!(shell.write(0, &second, "cron/1").await, Allowed);
    let own = shell.run("whoami --token jobs", 0).await.stdout;
    assert_eq!(
        own,
        "name: jobs\nkind: recorded\npermissions: write:cron/\nexpires: never\n"
    );

    shell
        .says("token delete jobs", 0, "every member refuses it")
        .await;
    assert_eq!(shell.write(0, &second, "cron/1").await, Unauthenticated);
    assert_eq!(shell.list().await["recorded"], json!([]));
    shell.run("whoami --token jobs", 77).await;
    for line in [
        "token create jobs status",
        "token create jobs status --replace",
    ] {
        shell.says(line, 1, "revoked").await;
    }

    for request in [
        "POST /api/tokens",
        "PUT /api/tokens/jobs",
        "DELETE /api/tokens/jobs",
    ] {
        shell
            .node(0)
            .wait_logs(&["audit:", request, "token=ops"])
            .await;
    }
    let log = shell.node(0).stderr();
    for token in [first, second] {
        assert!(!log.contains(token.split_once('.').unwrap().1), "{log}");
    }
}

#[tokio::test]
async fn a_mistaken_command_changes_nothing() {
    let shell = TokenShell::single().await;
    shell.record("jobs write:").await;
    let before = row(&shell, "recorded", "jobs").await;
    for (line, status, cause) in [
        ("token set absent status", 1, "absent"),
        ("token delete absent", 1, "absent"),
        (
            "token reissue absent -secret secret",
            1,
            "no token `absent`",
        ),
        ("token reissue jobs", 64, "-secret FILE"),
        ("token create jobs --replace -secret secret", 64, "--addr"),
        (
            "token create new status -certificate new.pem",
            64,
            "offline",
        ),
        ("token create ada--abcdefgh234567ab status", 64, "log-in"),
        ("token set jobs admin -token jobs", 77, "admin"),
        ("token create new status -token jobs", 77, "admin"),
        ("token list -token jobs", 77, "admin"),
    ] {
        shell.says(line, status, cause).await;
    }
    let recorded = shell.list().await["recorded"].clone();
    assert_eq!(recorded.as_array().unwrap().len(), 1, "{recorded}");
    for field in ["id", "allow"] {
        assert_eq!(recorded[0][field], before[field]);
    }
}

#[tokio::test]
async fn the_routes_answer_with_their_documented_codes() {
    let shell = TokenShell::single().await;
    let node = shell.node(0);
    let jobs = r#"{"name":"jobs","allow":["read:"]}"#;
    let created = node
        .post("/api/tokens", jobs)
        .await
        .expect_status(201)
        .json();
    assert_eq!(created["members_behind"], json!([]));
    assert_problem(&node.post("/api/tokens", jobs).await, 409, "name_taken");
    let absent = node
        .put("/api/tokens/absent", r#"{"allow":["read:"]}"#)
        .await;
    assert_problem(&absent, 404, "token_not_found");
    for body in [
        json!({"name": "new"}),
        json!({"name": "New", "allow": ["read:"]}),
        json!({"name": "root", "allow": ["read:"]}),
        json!({"name": "new", "allow": vec!["status"; 33]}),
        json!({"name": "new", "allow": ["read:"], "ttl": "1h"}),
    ] {
        node.post("/api/tokens", &body.to_string())
            .await
            .expect_status(400);
    }
    node.put("/api/tokens/jobs", r#"{"allow":[]}"#)
        .await
        .expect_status(400);

    node.post("/api/tokens/jobs/revoke", "")
        .await
        .expect_status(200);
    let token = created["token"].as_str().unwrap();
    assert_eq!(shell.write(0, token, "a").await, Unauthenticated);
    assert_eq!(row(&shell, "recorded", "jobs").await["state"], "revoked");
}

#[tokio::test]
async fn the_secret_records_a_token_only_with_the_flag_for_an_address() {
    let shell = TokenShell::single().await;
    shell.offline("made-offline status").await;
    let address = shell.node(0).http_address();
    shell
        .offline(&format!("recorded status --addr {address}"))
        .await;
    shell
        .says("whoami --token made-offline", 0, "kind: offline")
        .await;
    shell.says("whoami --secret secret", 0, "kind: root").await;
    assert_eq!(
        row(&shell, "recorded", "recorded").await["created_by"],
        "root"
    );
}

#[tokio::test]
async fn a_caller_that_expires_makes_no_access_that_outlives_it() {
    let shell = TokenShell::single().await;
    shell.record("lasting write:a/").await;
    shell.offline("guest admin --ttl 1h").await;
    shell.record("visitor admin --ttl 1h").await;
    for caller in ["guest", "visitor"] {
        for (change, status) in [
            ("create new status", 77),
            ("create new status --ttl 2h", 77),
            ("create lasting --replace", 77),
            ("create visitor --replace --ttl 2h", 77),
            ("set lasting write:", 77),
            ("set lasting write:a/b/ read:b/", 77),
            ("set lasting write:a/b/", 0),
            ("create short status --ttl 10m --replace", 0),
            ("set short admin", 0),
        ] {
            shell
                .run(&format!("token {change} -token {caller}"), status)
                .await;
        }
    }
    shell
        .says("whoami --token lasting", 0, "permissions: write:a/b/\n")
        .await;
}

#[tokio::test]
async fn a_caller_that_expires_revokes_but_ends_no_revocation() {
    let shell = TokenShell::single().await;
    let visitor = shell.record("visitor admin --ttl 1h").await;
    shell.run("token revoke old -token visitor", 0).await;
    let login = "token revoke ada--abcdefgh234567ab -token visitor";
    shell.says(login, 0, "every member refuses it").await;
    let hash = "/api/keys/conclave/revoked/--abcdefgh234567ab";
    shell.node(0).get(hash).await.expect_status(200);
    let path = "/api/keys/conclave/revoked/old";
    let expiring = Request::put(&format!("{path}?ttl=1s"), "");
    for request in [Request::delete(path), expiring] {
        let response = shell.node(0).send(&request.token(&visitor)).await;
        response.expect_status(403);
    }
}

#[tokio::test]
async fn no_token_deletes_its_own_revocation() {
    let shell = TokenShell::single().await;
    let token = shell.offline("eve admin").await;
    shell.run("token revoke eve2", 0).await;
    for (name, status) in [("eve", 403), ("eve2", 200)] {
        let request = Request::delete(&format!("/api/keys/conclave/revoked/{name}"));
        let response = shell.node(0).send(&request.token(&token)).await;
        response.expect_status(status);
    }
}

#[tokio::test]
async fn a_recorded_name_ends_its_offline_tokens_and_keeps_its_leases() {
    let shell = TokenShell::single().await;
    let offline = shell.offline("app write:app/").await;
    let grant = Request::post("/api/leases", r#"{"id":"7","ttl_ms":600000}"#);
    shell
        .node(0)
        .send(&grant.token(&offline))
        .await
        .expect_status(201);
    shell
        .says("token create app write:app/", 1, "replace")
        .await;
    assert_eq!(shell.write(0, &offline, "app/1").await, Allowed);

    let recorded = shell.record("app write:app/ --replace").await;
    assert_eq!(shell.write(0, &offline, "app/1").await, Unauthenticated);
    assert_eq!(row(&shell, "seen", "app").await["state"], "superseded");
    let renewal = Request::post("/api/leases/7/renew", "").token(&recorded);
    shell.node(0).send(&renewal).await.expect_status(200);
}

#[tokio::test]
async fn an_expired_record_still_ends_the_offline_tokens_of_its_name() {
    let shell = TokenShell::single().await;
    let recorded = shell.record("brief write: --ttl 1s").await;
    wait_for("the token expires", SOON, async || {
        let row = row(&shell, "recorded", "brief").await;
        (row["state"] == "expired")
            .then_some(())
            .ok_or_else(|| row.to_string())
    })
    .await;
    let offline = shell.offline("brief write:").await;
    for token in [recorded, offline] {
        assert_eq!(shell.write(0, &token, "a").await, Unauthenticated);
    }
    shell
        .says("token reissue brief -secret secret", 1, "expired")
        .await;
    shell.says("token create brief --replace", 64, "ttl").await;
    let renewed = shell.record("brief --replace --ttl 1h").await;
    assert_eq!(shell.write(0, &renewed, "a").await, Allowed);
}

#[tokio::test]
async fn a_revocation_names_the_tokens_that_its_name_has_made() {
    let shell = TokenShell::single().await;
    shell.record("ada admin").await;
    shell.record("older status").await;
    shell.record("other status").await;
    let made = shell.record("made write: -token ada").await;
    shell.record("older --replace -token ada").await;
    let report = shell.run("token revoke ada", 0).await.stdout;
    assert!(
        report.contains("which stay valid: made, older\n"),
        "{report}"
    );
    assert!(!report.contains("spelling"), "{report}");
    shell.run("whoami --token ada", 77).await;
    assert_eq!(shell.write(0, &made, "a").await, Allowed);
    shell
        .says("token revoke adda", 0, "check the spelling")
        .await;
}

#[tokio::test]
async fn a_caller_without_a_token_records_none() {
    let body = r#"{"name":"mine","allow":["admin"]}"#;
    let open = Cluster::single().await;
    open[0].post("/api/tokens", body).await.expect_status(400);
    let own = run(open.folder(), &["whoami", "-a", &open[0].http_address()], 0).await;
    assert!(own.stdout.contains("kind: open"), "{own:?}");
    drop(open);

    let shell = TokenShell::start(Cluster::builder().nodes(1).args(&["-securing"])).await;
    let request = Request::post("/api/tokens", body).token("");
    assert_problem(&shell.node(0).send(&request).await, 401, "unauthenticated");
    shell
        .says("token list", 0, "also serve clients without a token")
        .await;
}
