//! Version 0.9.0's public items for counters, quotas, locks with several holders, erasing, and the
//! authors of records. Change no line.

use std::fmt::Debug;
use std::time::Duration;

use conclave_client::{
    Acquire, Builder, Conclave, ErrorCause, Increment, Incremented, QuotaInfo, Record, Result,
    Rollback,
};
use conclave_tests::Cluster;
use serde_json::json;

use super::MINUTE;

implement!([Clone + Eq + Sync]: Incremented, QuotaInfo);
implement!([Sync]: Increment);

const _: ErrorCause = ErrorCause::HostUnreachable;

#[tokio::test]
async fn a_program_with_counters_quotas_and_shared_locks_compiles_and_runs() {
    let cluster = Cluster::single().await;
    let address = cluster[0].http_address();
    let program = tokio::spawn(async move {
        let builder: Builder = Conclave::builder(&address).unguarded();
        let client = builder.label("released").build()?;
        let _id: String = client.learn_majority(MINUTE).await.expect("an id");
        counters(&client).await?;
        quotas(&client).await?;
        holders(&client).await?;
        history(&client).await
    });
    let ended = tokio::time::timeout(MINUTE, program).await;
    ended
        .expect("in time")
        .expect("no panic")
        .expect("no error");
}

async fn counters(client: &Conclave) -> Result<()> {
    let increment: Increment = client.increment("n", -2_i64).ttl(MINUTE).id("once");
    let sum: Incremented = increment.send().await?;
    let (value, created, _json): (i64, bool, String) = (sum.value, sum.created, sum.json);
    assert_eq!((value, created), (-2, true));

    let record: Record = client.get("n").await?.expect("a record");
    assert_eq!(record.mod_revision, sum.revision);
    let (by, ms): (Option<String>, Option<u64>) = (record.modified_by, record.modified_ms);
    assert!(by.is_some_and(|it| it.contains("released")) && ms.is_some());
    Ok(())
}

async fn quotas(client: &Conclave) -> Result<()> {
    let (): () = client.set_quota("team/", 4_096_u64).await?;
    let quotas: Vec<QuotaInfo> = client.quotas("team/").await?;
    let wanted = vec![QuotaInfo {
        prefix: "team/".to_owned(),
        limit_bytes: 4_096_u64,
        used_bytes: 0_u64,
    }];
    assert_eq!(serde_json::from_value(json!(quotas)).ok(), Some(wanted));
    client.remove_quota("team/").await
}

async fn holders(client: &Conclave) -> Result<()> {
    let one_of_two: Acquire = client.lock("l").limit(2_u16);
    let first = one_of_two.acquire().await?;
    let reader: Acquire = client.lock("l").shared();
    let second = reader.wait(Duration::ZERO).acquire().await?;
    let both: Conclave = client.guarded(first.guard()).also_guarded(second.guard());
    both.put("report", "1").send().await?;
    first.release().await?;
    both.put("report", "2").send().await.expect_err("fenced");
    Ok(())
}

async fn history(client: &Conclave) -> Result<()> {
    let before = client.put("other", "").send().await?.revision;
    client.put("dir/a", "one").send().await?;
    let rollback: Rollback = client.rollback("dir/", before).allow_empty();
    assert_eq!(rollback.send().await?.summary.removed, 1);
    let floor: u64 = client.erase_history().await?;
    assert!(floor > before);
    Ok(())
}
