//! Client commands in scenarios that take long.

use crate::process::script::run;

#[tokio::test]
async fn commands_work_while_a_node_restarts_all_the_time() {
    run("commands/restarts.sh").await;
}

#[tokio::test]
async fn instances_that_need_five_seconds_are_replaced_without_a_failed_request() {
    run("commands/nginx-services.sh 5").await;
}
