//! A program with the client crate under `conclave lock`. The test starts itself as that program.

use std::env;

use conclave_client::Conclave;
use conclave_tests::Cluster;
use conclave_tests::cluster::conclave;
use conclave_tests::tools::{run, text};

const TEST: &str = "client_jobs::guards::a_surrounding_lock_fences_a_program_unless_it_opts_out";

#[tokio::test]
async fn a_surrounding_lock_fences_a_program_unless_it_opts_out() {
    if env::var("CONCLAVE_LOCK").is_ok_and(|name| name == "inner") {
        return write_under_locks(&env::var("CONCLAVE_ADDR").unwrap()).await;
    }
    let cluster = Cluster::single().await;
    let (address, conclave) = (cluster[0].http_address(), text(conclave()));
    let program = text(&env::current_exe().unwrap());
    // With this TTL, the outer command notices the broken lock only at its end.
    let outer = ["--addr", &address, "lock", "outer", "--ttl", "1h", "--"];
    let inner = [&conclave, "lock", "inner", "--", &program, "--exact", TEST];
    let exit = run(cluster.folder(), &[outer, inner].concat(), 79).await;
    let value = cluster[0].get("/api/keys/report").await.text();
    assert_eq!(value, "unguarded", "{exit:?}");
}

async fn write_under_locks(addresses: &str) {
    let plain = Conclave::new(addresses).expect("a client");
    let unguarded = Conclave::builder(addresses).unguarded().build();
    let unguarded = unguarded.expect("a client");
    plain.put("report", "held").send().await.expect("a write");
    let broken = unguarded.break_lock("outer").send().await;
    broken.expect("a broken lock");
    let late = plain.put("report", "late").send().await;
    assert_eq!(late.expect_err("a fence").code(), Some("lock_not_held"));
    let written = unguarded.put("report", "unguarded").send().await;
    written.expect("a write");
}
