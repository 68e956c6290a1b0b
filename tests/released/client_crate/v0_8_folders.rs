//! Version 0.8.0's public items for folders, binary keys and the causes of errors. Change no line.

use std::fmt::{Debug, Display};
use std::time::Duration;

use bytes::Bytes;
use conclave_client::{
    Availability, Conclave, Diff, Difference, DifferingKey, DifferingKeys, ErrorCause, FolderUsage,
    KeyUsage, PlanSummary, PlannedKey, Record, Result, RevisionOrTime, Rollback, RollbackResult,
    StreamExt as _, Update, Usage, uptime,
};
use conclave_tests::Cluster;
use serde_json::json;

use super::MINUTE;

const BINARY: &[u8] = b"b\xff";

implement!([Clone + Eq + Sync]: DifferingKey, DifferingKeys, FolderUsage, KeyUsage, PlannedKey);
implement!([Clone + Default + Eq + Sync]: PlanSummary, RollbackResult, Usage);
implement!([Clone + Display + Eq + Sync]: RevisionOrTime);
implement!([Copy + Eq + Sync]: Availability, Difference, ErrorCause);
implement!([Clone + Sync]: Rollback);
implement!([Sync]: Diff);

#[tokio::test]
async fn a_program_with_folders_and_binary_keys_compiles_and_runs() {
    let cluster = Cluster::single().await;
    let (http, raft) = (cluster[0].http_address(), cluster[0].raft_address());
    let program = tokio::spawn(async move {
        let client = Conclave::builder(&http).token_source(|| None).build()?;
        let first = client.put("dir/a", "one").send().await?.revision;
        let second = client.put("dir/a", "two").send().await?.revision;
        usage(&client).await?;
        differences(&client, first, second).await?;
        rollbacks(&client, first).await?;
        binary_keys(&client).await?;
        causes(&raft).await
    });
    let ended = tokio::time::timeout(MINUTE, program).await;
    ended
        .expect("in time")
        .expect("no panic")
        .expect("no error");
}

async fn usage(client: &Conclave) -> Result<()> {
    let usage: Usage = client.usage("").await?;
    let (revision, bytes): (u64, u64) = (usage.revision, usage.bytes);
    let wanted = Usage {
        revision,
        keys: 1_u64,
        bytes,
        folder_count: 1_u64,
        folders: vec![FolderUsage {
            prefix: "dir/".to_owned(),
            keys: 1_u64,
            bytes,
        }],
        largest: vec![KeyUsage {
            key: "dir/a".to_owned(),
            key_base64: None::<String>,
            bytes,
        }],
    };
    assert_eq!(serde_json::from_value(json!(usage)).ok(), Some(wanted));
    Ok(())
}

async fn differences(client: &Conclave, first: u64, second: u64) -> Result<()> {
    let mut diff: Diff = client
        .diff("dir/", first)
        .to(RevisionOrTime::Revision(second));
    let mut page: DifferingKeys = diff.next_page().await?.expect("a page");
    assert_eq!((page.from, page.to), (first, second));
    let key: DifferingKey = page.keys.remove(0);
    let _: (bool, [Option<Record>; 2]) = (key.is_skipped, [key.before, key.after]);
    match key.change {
        Difference::Changed => {}
        Difference::Added | Difference::Removed => panic!("{:?}", key.change),
    }
    match RevisionOrTime::from("10m") {
        RevisionOrTime::Text(text) => assert_eq!(text, "10m"),
        RevisionOrTime::Revision(revision) => panic!("{revision}"),
    }
    for mut listing in [
        client.list("").revision(first),
        client.list("").value_contains("two"),
    ] {
        assert_eq!(listing.next_page().await?.expect("a page").records.len(), 1);
    }
    let mut listing = client.list("").at("yesterday");
    listing.next_page().await.expect_err("no time");
    Ok(())
}

async fn rollbacks(client: &Conclave, first: u64) -> Result<()> {
    let rollback: Rollback = client.rollback("", first).all();
    let RollbackResult {
        revision,
        written,
        to,
        seen,
        summary,
        keys,
        bytes,
        parts,
        more,
        next,
        dry_run,
        replayed,
    } = rollback.preview().await?;
    let PlanSummary {
        added,
        changed,
        removed,
        skipped,
        skipped_keys,
    } = summary;
    let _: ([u64; 2], Vec<String>) = ([revision, bytes], skipped_keys);
    assert_eq!(
        [added, changed, removed, skipped, parts],
        [0, 1, 0, 0, 1_u64]
    );
    assert_eq!(
        [written, more, dry_run, replayed],
        [false, false, true, false]
    );
    let planned = PlannedKey {
        key: "dir/a".to_owned(),
        key_base64: None::<String>,
        change: Difference::Changed,
    };
    assert_eq!((to, keys), (Some(first), vec![planned]));
    let done = rollback
        .seen(seen.expect("a revision"))
        .id("back")
        .send()
        .await?;
    assert!(
        client
            .rollback_revision(done.revision)
            .part(next)
            .send()
            .await?
            .written
    );
    Ok(())
}

fn on_outage(change: Availability) {
    match change {
        Availability::Away | Availability::Back => {}
    }
}

async fn binary_keys(client: &Conclave) -> Result<()> {
    let lease = client.hold_lease(MINUTE).await?;
    let held = client
        .lock("l")
        .wait_for_cluster()
        .on_outage(on_outage)
        .acquire()
        .await?;
    let deadlines: [Duration; 2] = [lease.deadline(), held.deadline()];
    assert!(deadlines.iter().all(|it| *it > uptime()));

    let put =
        json!({"op": "put", "key_base64": "Yv8=", "value": "1", "lease": lease.id().to_string()});
    client
        .transaction(json!({"then": [put]}).to_string())
        .send()
        .await?;
    let get = client.request("GET", "/api/keys").query_key("key", BINARY);
    assert_eq!(get.send().await?.body(), "1");
    let key = Bytes::from(BINARY);
    let shown = client.lease(lease.id()).await?.expect("a lease");
    assert_eq!(shown.binary_keys, Some(vec![key.clone()]));
    let record: Record = client.get_bytes(BINARY).await?.expect("a record");
    assert_eq!(
        (record.key_bytes(), record.binary_key.as_ref()),
        (BINARY, Some(&key))
    );
    client.delete_bytes(BINARY).send().await?;

    let id: String = client.learn_members(MINUTE).await.expect("an id");
    let watch = client.watch("").resume(record.mod_revision).of_cluster(&id);
    let mut watch = watch.wait_for_cluster().on_outage(on_outage);
    let Some(Update::Change(change)) = watch.next().await.transpose()? else {
        panic!("no change");
    };
    assert_eq!(
        (change.key_bytes(), change.binary_key.as_ref()),
        (BINARY, Some(&key))
    );
    assert_eq!(watch.cluster_id(), Some(id));
    client
        .restore_bytes(BINARY, record.mod_revision)
        .send()
        .await?;
    Ok(())
}

async fn causes(raft: &str) -> Result<()> {
    let client = Conclave::builder(raft).direct().build()?;
    let error = client.get("a").await.expect_err("the wrong port");
    assert_eq!(error.known_cause(), Some(ErrorCause::RaftPort));
    let _: [ErrorCause; 3] = [
        ErrorCause::OtherSecret,
        ErrorCause::NotANode,
        ErrorCause::NothingListens,
    ];
    Ok(())
}
