//! Version 0.8.0's public items for breaking one grant of a lock. Change no line.

use conclave_client::{Conclave, Result, WriteRequest};
use conclave_tests::Cluster;
use conclave_tests::api::locks::is_free;

#[tokio::test]
async fn a_program_that_breaks_one_grant_compiles_and_runs() -> Result<()> {
    let cluster = Cluster::single().await;
    let client = Conclave::new(&cluster[0].http_address())?;
    let held = client.lock("l").acquire().await?;
    let token: u64 = held.token();
    let outdated: WriteRequest = client.break_grant("l", token - 1);
    outdated.send().await.expect_err("another grant");
    assert!(!is_free(&cluster[0], "l").await);
    client.break_grant("l", token).send().await?;
    assert!(is_free(&cluster[0], "l").await);
    Ok(())
}
