//! Which object `restore` takes, and what it does if that one is damaged or its download fails.

use conclave_tests::api::backups::wait_saved;
use conclave_tests::buckets::{BucketCall, BucketFault};

use super::{BucketRig, PREFIX, URL, with_part};

#[tokio::test]
async fn a_prefix_gives_its_newest_backup_and_never_an_older_one() {
    let Some(mut rig) = BucketRig::new().await else {
        return;
    };
    let line = format!("restore --in {URL} --out new --id node0");
    let refused = rig.run(&line, 66).await;
    refused.assert_refused(&[URL, "has no scheduled backup"]);
    let refused = rig.run("restore --dry-run --in s3://acme/prod", 66).await;
    refused.assert_refused(&["NoSuchKey", "check the URL"]);
    let refused = rig
        .run("restore --dry-run --in http://127.0.0.1/acme/", 66)
        .await;
    refused.assert_refused(&["s3://BUCKET/PREFIX/", "AWS_ENDPOINT_URL"]);
    let refused = rig
        .run(&format!("backup --data-dir none --out {URL}"), 73)
        .await;
    refused.assert_refused(&["-backup-url"]);

    // Among nodes the time decides, not the name or the number.
    let newest = rig.save_first(&[]).await;
    let older = with_part(&with_part(&newest, 0, "node1"), 1, "20260101T000000Z");
    let older = with_part(&older, 3, "9.backup");
    let bytes = rig.server.get(&format!("{PREFIX}{newest}")).await;
    rig.server.put(&format!("{PREFIX}{older}"), &bytes).await;
    let verified = rig.run(&format!("restore --dry-run --in {URL}"), 0).await;
    assert!(verified.stdout.contains(&newest), "{verified:#?}");
    assert!(verified.stdout.contains("keys 1"), "{verified:#?}");
    assert!(!verified.stderr.contains("no multi-master part"));
    let verified = rig.run("restore --dry-run --in S3://acme/prod", 0).await;
    assert!(verified.stdout.contains(&newest), "{verified:#?}");

    rig.put_damaged(&newest, &newest).await;
    let refused = rig.run(&line, 65).await;
    refused.assert_refused(&[&format!("{URL}{newest}"), "is damaged"]);
    refused.assert_refused(&["previous", &format!("{URL}{older}")]);
    let line = format!("restore --in {URL}{older} --out new --id node0");
    rig.run(&line, 0).await;
}

#[tokio::test]
async fn a_prefix_with_two_clusters_is_refused_with_the_newest_backup_of_each() {
    let Some(mut rig) = BucketRig::new().await else {
        return;
    };
    let lost = rig.save_first(&[]).await;
    rig.cluster.wipe(0, &[]);
    rig.schedule(&[]).await;
    let empty = wait_saved(rig.node(), 1).await;
    let refused = rig.run(&format!("restore --in {URL} --out new"), 64).await;
    refused.assert_refused(&[URL, "2 clusters"]);
    for name in [lost, empty] {
        refused.assert_refused(&[&format!("{URL}{name}"), "bytes"]);
    }
}

#[tokio::test]
async fn a_download_that_is_cut_is_not_called_damaged_and_can_be_repeated() {
    let Some(mut rig) = BucketRig::new().await else {
        return;
    };
    let name = rig.save_first(&[]).await;
    rig.proxy
        .inject(&[BucketCall::Download], BucketFault::CutResponse);
    let line = format!("restore --in {URL} --out new --id node0");
    let refused = rig.run(&line, 69).await;
    refused.assert_refused(&[&name, "was cut"]);
    assert!(!refused.stderr.contains("damaged"), "{refused:#?}");
    rig.proxy.heal();
    rig.run(&line, 0).await;
}
