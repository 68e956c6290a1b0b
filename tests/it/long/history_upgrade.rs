//! History stays whole and searchable through an upgrade, writes under the earlier version, and a
//! second upgrade. `cargo xtask rolling COMMIT` provides the earlier server.

use conclave_tests::api::watch::{put, revision};
use conclave_tests::load::fleet::FleetApi;
use conclave_tests::report::left_out;
use conclave_tests::{Cluster, TestNode, settings};
use serde_json::json;

/// Makes more changes than one run of the index holds, and more than stay in memory. Returns the
/// revisions of the key `quiet/k`.
async fn write(node: &TestNode) -> Vec<u64> {
    let puts = (0..100)
        .map(|n| json!({"op": "put", "key": format!("busy/{n}"), "value": "x".repeat(500)}));
    let (body, mut quiet) = (
        json!({"then": Vec::from_iter(puts)}).to_string(),
        Vec::new(),
    );
    for round in 0..90 {
        revision(&node.post("/api/txn", &body).await);
        if round % 30 == 0 {
            quiet.push(put(node, "quiet/k", "v").await);
        }
    }
    quiet
}

#[tokio::test]
async fn both_versions_find_what_either_has_written() {
    let Some(earlier) = settings::earlier_binary() else {
        return left_out("cargo xtask rolling");
    };
    let earlier = Some(earlier.as_path());
    let mut quiet = Vec::new();
    let mut cluster = Cluster::builder().nodes(1).binary(earlier).start().await;
    let node = &mut cluster[0];
    let api = FleetApi::Native(node.http_address());
    let first = put(node, "first", "v").await;
    // A kill leaves records of runs whose bytes the earlier version then overwrites.
    let steps = [
        (false, None),
        (true, earlier),
        (false, None),
        (false, earlier),
        (true, None),
    ];
    for (is_killed, binary) in steps {
        quiet.extend(write(node).await);
        if is_killed {
            node.kill();
        } else {
            crate::process::rolling::stop(node).await;
        }
        node.set_binary(binary);
        node.start().await;
        assert_eq!(
            api.watch("quiet/", Some(first))
                .await
                .revisions(quiet.len())
                .await,
            quiet
        );
        for revision in quiet.iter().filter(|_| binary.is_none()) {
            let page = node
                .get(&format!("/api/keys?prefix=quiet/&revision={revision}"))
                .await;
            assert_eq!(
                page.json()["keys"][0]["mod_revision"],
                *revision,
                "{page:?}"
            );
        }
    }
    assert!(
        !node.stderr().contains("history cannot"),
        "{}",
        node.log_tail()
    );
}
