//! Backups in a bucket: over TLS, with Object Lock, on a second server, on bad lines, and with 1 GB.

use std::time::Duration;

use conclave_tests::api::backups::{wait_failing, wait_saved};
use conclave_tests::buckets::{BUCKET, BucketCall, BucketFault, BucketServer, variables};
use conclave_tests::cluster::run::run_in;
use conclave_tests::report::measured;
use conclave_tests::tools::{DONE_WITHIN, text};
use conclave_tests::{Request, wait_for};

use crate::buckets::saving::{add_foreign_objects, lose_all_and_restore, three_nodes, wait_pruned};
use crate::buckets::{BucketRig, URL};

const MIB: u64 = 1 << 20;
/// Longer than the time without progress that ends a request.
const SLOW_DOWNLOAD: Duration = Duration::from_secs(40);
/// Longer than the time for which a backup waits for a destination without progress.
const SLOW_PART: Duration = Duration::from_secs(70);
const LARGE_BACKUP_WITHIN: Duration = Duration::from_secs(900);

#[tokio::test]
async fn a_server_with_its_own_authority_needs_the_bundle() {
    let Some(mut server) = BucketServer::minio().await else {
        return;
    };
    server.create_bucket().await;
    let authority = text(&server.restart_with_tls().await);
    let mut env = variables(server.endpoint());
    let mut cluster = three_nodes(&env).await;
    wait_failing(&cluster[0], "unknown authority").await;

    env.push(("AWS_CA_BUNDLE", authority.as_str()));
    for node in cluster.nodes_mut() {
        node.set_env(&env);
    }
    cluster.restart_all().await;
    lose_all_and_restore(&mut cluster, &env).await;
}

#[tokio::test]
async fn seaweedfs_keeps_and_returns_the_backups() {
    let Some(server) = BucketServer::seaweedfs().await else {
        return;
    };
    server.create_bucket().await;
    let env = variables(server.endpoint());
    let mut cluster = three_nodes(&env).await;
    let first = wait_saved(&cluster[0], 1).await;
    let foreign = add_foreign_objects(&server, &first).await;
    wait_pruned(&server, &cluster, &foreign).await;
    lose_all_and_restore(&mut cluster, &env).await;

    // This server shows the prefix without its last `/` as an empty object.
    wait_saved(&cluster[0], 1).await;
    let line = ["restore", "--dry-run", "--in", URL.trim_end_matches('/')];
    let refused = run_in(cluster.folder(), &line, &env, DONE_WITHIN).await;
    refused.assert_refused(&["2 clusters"]);
}

#[tokio::test]
async fn a_bucket_with_object_lock_takes_backups_with_checksums() {
    let Some(server) = BucketServer::minio().await else {
        return;
    };
    let bucket = Request::put(&format!("/{BUCKET}"), "");
    let bucket = bucket.header("x-amz-bucket-object-lock-enabled", "true");
    server.send(bucket).await;
    let rule = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>\
                <DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention>\
                </Rule></ObjectLockConfiguration>";
    let target = format!("/{BUCKET}?object-lock");
    server.send(Request::put(&target, rule)).await;
    let mut env = variables(server.endpoint());
    env.push(("AWS_CHECKSUM_ALGORITHM", "sha256"));
    let mut cluster = three_nodes(&env).await;
    lose_all_and_restore(&mut cluster, &env).await;
}

#[tokio::test]
async fn a_slow_download_succeeds_and_a_stalled_one_ends() {
    let Some(mut rig) = BucketRig::new().await else {
        return;
    };
    rig.save_first(&[]).await;
    let line = format!("restore --dry-run --in {URL}");
    rig.proxy
        .inject(&[BucketCall::Download], BucketFault::Slow(SLOW_DOWNLOAD));
    let verified = rig.run(&line, 0).await;
    assert!(verified.took > SLOW_DOWNLOAD * 3 / 4, "{verified:#?}");
    rig.proxy
        .inject(&[BucketCall::Download], BucketFault::StallResponse);
    let refused = rig.run(&line, 69).await;
    refused.assert_refused(&[URL, "has not responded"]);
}

/// Writes keys of 1 MB to a node that makes no backups yet.
async fn fill(rig: &mut BucketRig, keys: usize) {
    rig.cluster[0].start().await;
    let value = "v".repeat(1_000_000);
    for key in 0..keys {
        let written = rig.node().put(&format!("/api/keys/{key}"), &value).await;
        written.expect_status(201);
    }
}

#[tokio::test]
async fn a_part_that_takes_over_a_minute_fails_no_backup() {
    let Some(mut rig) = BucketRig::new().await else {
        return;
    };
    fill(&mut rig, 30).await;
    rig.proxy
        .inject(&[BucketCall::Upload], BucketFault::Slow(SLOW_PART));
    rig.schedule(&[]).await;
    wait_for("a backup", 3 * SLOW_PART, async || {
        // Only the first part is slow, while the others wait.
        if rig.proxy.count(BucketCall::Upload) > 0 {
            rig.proxy.heal();
        }
        let backup = rig.node().try_status().await?["backup"].take();
        assert!(backup["error"].is_null(), "{backup}");
        backup["bytes"].as_u64().ok_or(backup.to_string())
    })
    .await;
    assert!(rig.proxy.count(BucketCall::Upload) > 2);
}

#[tokio::test]
async fn the_upload_of_a_gigabyte_adds_at_most_64_mib_of_memory() {
    let Some(mut rig) = BucketRig::without_bucket().await else {
        return;
    };
    fill(&mut rig, 1_000).await;
    // The restart drops the memory of the writes, in which the upload's could hide. The proxy would
    // hold the whole download.
    let endpoint = rig.server.endpoint().to_owned();
    let env = variables(&endpoint);
    rig.cluster[0].set_env(&env);
    rig.schedule(&[]).await;
    let node = rig.node();
    wait_failing(node, "NoSuchBucket").await;

    // The largest rise above an earlier sample, because the node may still free memory of its start.
    let (mut lowest, mut added) = (node.resident_bytes(), 0_u64);
    rig.server.create_bucket().await;
    let bytes = wait_for("a backup", LARGE_BACKUP_WITHIN, async || {
        let now = node.resident_bytes();
        lowest = lowest.min(now);
        added = added.max(now - lowest);
        let backup = node.try_status().await?["backup"].take();
        backup["bytes"].as_u64().ok_or(backup.to_string())
    })
    .await;
    measured(&format!(
        "a backup of {bytes} bytes adds {} MiB",
        added / MIB
    ));
    assert!(bytes >= 1_000_000_000, "{bytes} bytes");
    assert!(added <= 64 * MIB, "{added} bytes were added");

    rig.cluster[0].kill();
    let line = ["restore", "--dry-run", "--in", URL];
    let verified = run_in(rig.cluster.folder(), &line, &env, LARGE_BACKUP_WITHIN).await;
    assert!(verified.stdout.contains("keys 1000"), "{verified:#?}");
}
