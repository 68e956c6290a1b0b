//! Client commands against an open cluster, while a node keeps restarting.

use crate::process::script::run;

#[tokio::test]
async fn commands_work_while_a_node_restarts_all_the_time() {
    run("commands/restarts.sh").await;
}
