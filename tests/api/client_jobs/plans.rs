//! Folder commands whose transaction is refused.

use conclave_tests::Cluster;
use conclave_tests::tools::run;

use super::proxy::RefusingProxy;

#[tokio::test]
async fn a_clash_is_reported_without_its_key_if_the_node_names_no_condition() {
    let cluster = Cluster::single().await;
    let proxy = RefusingProxy::start(&cluster[0]).await;
    let address = proxy.address.as_str();
    run(cluster.folder(), &["put", "a", "1", "-a", address], 0).await;
    proxy.refuse_writes((409, "condition_failed"));
    let exit = run(cluster.folder(), &["cp", "a", "b", "-a", address], 1).await;
    exit.assert_refused(&["has just changed one of the keys", "run the command again"]);
}
