//! Each failure of a bucket has its own message, harms no earlier backup, and stops no write.

use std::fs;
use std::time::Duration;

use conclave_tests::api::backups::{number, wait_backup, wait_failing, wait_saved};
use conclave_tests::api::metrics::scrape;
use conclave_tests::buckets::{
    ACCESS_KEY, BucketCall, BucketFault, BucketProxy, BucketServer, SECRET_KEY, variables,
};
use conclave_tests::tools::text;
use conclave_tests::{Cluster, Ports, Request, wait_for};
use serde_json::Value;

use super::{BucketRig, EVERY_SECOND, URL};

const VERIFY: &str = "restore --dry-run --in s3://acme/prod/";
const TOKEN: &str = "test-session-token";
/// Shorter than the time that a hung request has left when the status reports it.
const STOPPED_WITHIN: Duration = Duration::from_secs(12);
const SOON: Duration = Duration::from_secs(30);

impl BucketRig {
    /// Waits for an error with `cause`, and returns the status's `backup`. The alert
    /// `ConclaveBackupFailing` must see the failure, and writes must not.
    async fn expect_failure(&self, cause: &str) -> Value {
        let node = self.node();
        let backup = wait_failing(node, cause).await;
        assert!(backup["error"].to_string().contains(URL), "{backup}");
        assert_eq!(scrape(node).await.value("conclave_backup_failing"), 1.0);
        let written = node.put("/api/keys/meanwhile", "1").await;
        assert!(written.status < 300, "{written:?}");
        backup
    }

    /// As [`Self::expect_failure`], for a node that has saved a backup before. That backup must
    /// remain the last one during further attempts, and stay intact.
    async fn expect_lasting_failure(&self, cause: &str) -> Value {
        let first = self.expect_failure(cause).await;
        let later = wait_backup(self.node(), "another attempt", |it| {
            it["failures"] != first["failures"]
        })
        .await;
        assert_eq!(later["file"], first["file"]);
        let name = first["file"].as_str().expect("an earlier backup");
        self.assert_intact(name).await;
        first
    }

    /// Ends the faults. The node must save again, and remove what the faults have left.
    async fn expect_recovery(&self) {
        let last = number(&self.node().status().await["backup"]);
        self.proxy.heal();
        wait_saved(self.node(), last + 1).await;
        wait_for("only the newest backup", SOON, async || {
            let names = self.names().await;
            (names.len() == 1).then_some(()).ok_or(format!("{names:?}"))
        })
        .await;
    }

    /// Runs `doctor` for a node that has not started, and returns its line about backups.
    async fn doctor(&self, more: &[(&str, &str)], code: i32) -> String {
        let Ports { http, raft, .. } = Ports::reserve();
        let line = format!("doctor -inmem -haddr :{http} -raddr :{raft} -backup-url {URL}");
        let report = self.run_with(&line, more, code).await.stdout;
        let line = report.lines().find(|line| line.contains(URL));
        line.unwrap_or_else(|| panic!("{report}")).to_owned()
    }
}

#[tokio::test]
async fn a_wrong_key_region_or_endpoint_is_named_by_the_node_doctor_and_restore() {
    let Some(mut rig) = BucketRig::new().await else {
        return;
    };
    let good = rig.save_first(&["-backup-keep=1"]).await;
    assert!(rig.doctor(&[], 0).await.starts_with("ok"));
    let closed = format!("http://127.0.0.1:{}", Ports::reserve().http);
    for (variable, value, cause, code) in [
        (
            "AWS_SECRET_ACCESS_KEY",
            "wrong",
            "SignatureDoesNotMatch",
            77,
        ),
        ("AWS_ACCESS_KEY_ID", "wrong", "InvalidAccessKeyId", 77),
        ("AWS_REGION", "eu-west-1", "set AWS_REGION", 69),
        ("AWS_ENDPOINT_URL", closed.as_str(), "is unreachable", 69),
    ] {
        let wrong = [(variable, value)];
        let mut env = variables(rig.proxy.endpoint());
        env.extend(wrong);
        rig.cluster[0].set_env(&env);
        rig.schedule(&EVERY_SECOND).await;
        let backup = rig.expect_failure(cause).await;
        assert_eq!(backup["overdue"], true, "{backup}");
        let refused = rig.run_with(VERIFY, &wrong, code).await;
        refused.assert_refused(&[URL, cause, variable]);
        let finding = rig.doctor(&wrong, 1).await;
        assert!(finding.contains(cause), "{finding}");
    }
    assert_eq!(rig.names().await, [good]);
}

#[tokio::test]
async fn a_missing_bucket_is_never_created_and_is_used_once_it_exists() {
    let Some(mut rig) = BucketRig::without_bucket().await else {
        return;
    };
    rig.schedule(&EVERY_SECOND).await;
    rig.expect_failure("NoSuchBucket").await;
    let refused = rig.run(VERIFY, 66).await;
    refused.assert_refused(&[URL, "NoSuchBucket", "create it"]);
    assert!(rig.doctor(&[], 1).await.contains("NoSuchBucket"));
    let buckets = rig.server.send(Request::get("/")).await.text();
    assert!(!buckets.contains("<Bucket>"), "{buckets}");

    rig.server.create_bucket().await;
    wait_saved(rig.node(), 1).await;
    assert_eq!(rig.node().status().await["backup"]["overdue"], false);
}

#[tokio::test]
async fn a_bucket_that_hangs_blocks_no_write_stop_or_start() {
    let Some(mut rig) = BucketRig::new().await else {
        return;
    };
    rig.save_first(&EVERY_SECOND).await;
    rig.proxy.inject(&[BucketCall::Upload], BucketFault::Hang);
    let backup = rig.expect_failure("has not responded").await;
    rig.cluster[0].terminate();
    assert!(rig.cluster[0].wait_exit(STOPPED_WITHIN).await.success());

    rig.proxy.inject(&BucketCall::ALL, BucketFault::Hang);
    rig.schedule(&EVERY_SECOND).await;
    let status = rig.node().status().await;
    assert_eq!(status["backup"]["failures"], 0, "the start has waited");
    let (_, finding) = tokio::join!(rig.expect_failure("has not responded"), rig.doctor(&[], 1));
    assert!(finding.contains("has not responded"), "{finding}");
    rig.assert_intact(backup["file"].as_str().unwrap()).await;
    rig.expect_recovery().await;
}

#[tokio::test]
async fn a_cut_upload_is_aborted_and_leaves_no_object() {
    let Some(mut rig) = BucketRig::new().await else {
        return;
    };
    rig.save_first(&EVERY_SECOND).await;
    rig.proxy
        .inject(&[BucketCall::Upload], BucketFault::CutRequest);
    let backup = rig.expect_lasting_failure("was cut").await;
    assert!(backup["error"].to_string().contains("cannot upload"));
    assert_eq!(rig.names().await, [backup["file"].as_str().unwrap()]);
    assert!(rig.proxy.count(BucketCall::Abort) >= 2);
    rig.expect_recovery().await;
}

#[tokio::test]
async fn an_object_that_the_server_has_damaged_never_counts_and_is_deleted() {
    let Some(mut rig) = BucketRig::new().await else {
        return;
    };
    rig.save_first(&EVERY_SECOND).await;
    rig.proxy.inject(&[BucketCall::Upload], BucketFault::Damage);
    let backup = rig.expect_lasting_failure("is damaged").await;
    wait_for("only the good backup", SOON, async || {
        let names = rig.names().await;
        let is_alone = names == [backup["file"].as_str().unwrap()];
        is_alone.then_some(()).ok_or(format!("{names:?}"))
    })
    .await;
    rig.expect_recovery().await;
}

#[tokio::test]
async fn an_object_that_cannot_be_read_back_neither_counts_nor_is_deleted() {
    let Some(mut rig) = BucketRig::new().await else {
        return;
    };
    rig.save_first(&EVERY_SECOND).await;
    let refusal = BucketFault::Refuse(403, "AccessDenied");
    rig.proxy.inject(&[BucketCall::Download], refusal);
    rig.expect_lasting_failure("s3:GetObject").await;
    let deletions = rig.proxy.count(BucketCall::Delete);

    rig.proxy
        .inject(&[BucketCall::Download], BucketFault::CutRequest);
    rig.schedule(&EVERY_SECOND).await;
    let backup = rig.expect_failure("was cut").await;
    assert!(backup["file"].is_null(), "{backup}");
    wait_backup(rig.node(), "another attempt", |it| {
        it["failures"] != backup["failures"]
    })
    .await;
    assert_eq!(rig.proxy.count(BucketCall::Delete), deletions);
    rig.expect_recovery().await;
}

#[tokio::test]
async fn a_node_without_a_quorum_stops_listing_the_bucket_until_it_has_one() {
    let Some(server) = BucketServer::minio().await else {
        return;
    };
    server.create_bucket().await;
    let proxy = BucketProxy::start(&server).await;
    let mut cluster = Cluster::builder().nodes(2).start().await;
    cluster[1].kill();
    cluster[0].kill();
    cluster[0].set_env(&variables(proxy.endpoint()));
    cluster[0].add_args(["-backup-url", URL, "-backup-every=1s"]);
    cluster[0].spawn();
    let second_failure = async || {
        let backup = cluster[0].try_status().await?["backup"].take();
        let has_retried = backup["failures"].as_u64() >= Some(2);
        has_retried.then_some(()).ok_or(backup.to_string())
    };
    wait_for("two failed attempts", SOON, second_failure).await;
    wait_failing(&cluster[0], "up to date").await;
    assert_eq!(proxy.count(BucketCall::List), 1);
    cluster[1].start().await;
    wait_saved(&cluster[0], 1).await;
}

fn assert_no_credentials(output: &str) {
    for secret in [ACCESS_KEY, SECRET_KEY, TOKEN, "Signature="] {
        assert!(!output.contains(secret), "`{secret}` in:\n{output}");
    }
}

#[tokio::test]
async fn credentials_that_a_server_echoes_are_never_shown() {
    let Some(mut rig) = BucketRig::new().await else {
        return;
    };
    let token = [("AWS_SESSION_TOKEN", TOKEN)];
    let mut env = variables(rig.proxy.endpoint());
    env.extend(token);
    rig.cluster[0].set_env(&env);
    // The library retries the last of these, and logs each attempt.
    for (status, name, cause, code) in [
        (403, "AccessDenied", "s3:ListBucket", 77),
        (400, "ExpiredToken", "have expired", 77),
        (403, "RequestTimeTooSkewed", "clock", 78),
        (503, "SlowDown", "SlowDown", 69),
    ] {
        rig.proxy
            .inject(&BucketCall::ALL, BucketFault::Refuse(status, name));
        rig.schedule(&["-log=trace"]).await;
        rig.expect_failure(name).await;
        assert_no_credentials(&rig.node().status().await.to_string());
        let refused = rig.run_with(VERIFY, &token, code).await;
        refused.assert_refused(&[URL, name, cause]);
        assert_no_credentials(&format!("{refused:?}"));
        assert_no_credentials(&rig.doctor(&token, 1).await);
    }
    assert_no_credentials(&rig.node().stderr());
    let settings = format!("config -backup-url {URL}");
    assert_no_credentials(&rig.run_with(&settings, &token, 0).await.stdout);
}

#[tokio::test]
async fn a_token_goes_only_to_a_fitting_service_and_is_never_shown() {
    let Some(rig) = BucketRig::new().await else {
        return;
    };
    let service = BucketProxy::start(&rig.server).await;
    service.inject(&BucketCall::ALL, BucketFault::Refuse(403, "AccessDenied"));
    let file = text(&rig.cluster.folder().join("token"));
    fs::write(&file, TOKEN).unwrap();
    // Every source of credentials has the test's own address.
    let common = [
        ("AWS_ACCESS_KEY_ID", ""),
        ("AWS_SECRET_ACCESS_KEY", ""),
        ("AWS_ENDPOINT_URL_STS", service.endpoint()),
        ("AWS_EC2_METADATA_SERVICE_ENDPOINT", service.endpoint()),
    ];
    let calls = || {
        BucketCall::ALL
            .map(|it| service.count(it))
            .iter()
            .sum::<usize>()
    };

    let identity = [
        ("AWS_WEB_IDENTITY_TOKEN_FILE", file.as_str()),
        ("AWS_ROLE_ARN", "arn:aws:iam::1:role/backups"),
    ];
    let refused = rig
        .attempt(VERIFY, &[&common[..], &identity].concat())
        .await;
    refused.assert_refused(&["https"]);
    assert_eq!(calls(), 0, "the token was sent without TLS");
    assert_no_credentials(&format!("{refused:?}"));

    let container = [
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", service.endpoint()),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", file.as_str()),
    ];
    let refused = rig
        .attempt(VERIFY, &[&common[..], &container].concat())
        .await;
    refused.assert_refused(&["the metadata service gave no credentials"]);
    assert!(calls() > 0);
    assert_no_credentials(&format!("{refused:?}"));
}
