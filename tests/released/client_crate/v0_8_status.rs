//! Version 0.8.0's public items for an answer without an error code. Change no line.

use std::time::Duration;

use conclave_client::{Conclave, Error, Result};
use conclave_tests::Cluster;

#[tokio::test]
async fn a_program_that_reads_a_plain_status_compiles_and_runs() -> Result<()> {
    let mut cluster = Cluster::builder().nodes(2).prepare().await;
    // The other node never starts, so this one stays unready.
    let absent = cluster[1].http_address();
    cluster[0].add_args(["-join", &absent]);
    cluster[0].spawn();
    cluster[0].wait_says(&[&absent]).await;
    let client = Conclave::builder(&cluster[0].http_address())
        .timeout(Duration::from_secs(2))
        .build()?;
    let unready = client.request("GET", "/readyz").send().await;
    let unready: Error = unready.expect_err("a node without a cluster");
    let plain: Option<u16> = unready.plain_status();
    assert_eq!((plain, unready.status()), (Some(503), None));
    Ok(())
}
