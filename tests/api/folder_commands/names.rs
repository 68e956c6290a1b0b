//! Version 0.3.0 took the names of the folder commands for data directories.

use std::fs;

use conclave_tests::cluster::run::run_in;
use conclave_tests::tools::DONE_WITHIN;
use conclave_tests::{Cluster, wait_for};
use tempfile::TempDir;

#[tokio::test]
async fn a_name_alone_starts_a_node_without_a_terminal() {
    let cluster = Cluster::builder().nodes(1).prepare().await;
    let (http, raft) = (cluster[0].http_address(), cluster[0].raft_address());
    let variables = [
        ("CONCLAVE_HADDR", &*http),
        ("CONCLAVE_RADDR", &*raft),
        ("CONCLAVE_ADDR", &*http),
    ];
    let directory = cluster[0].working_dir();
    let founded = wait_for("a data directory", DONE_WITHIN, async || {
        fs::metadata(directory.join("env/node.json")).map_err(|error| error.to_string())
    });
    tokio::select! {
        exit = run_in(&directory, &["env"], &variables, DONE_WITHIN) => panic!("{exit:?}"),
        _ = founded => {}
    }
}

#[tokio::test]
async fn node_flags_and_existing_directories_mean_a_node() {
    let directory = TempDir::new().unwrap();
    fs::write(directory.path().join("node.toml"), "").unwrap();
    // Only a node reads this variable, and then ends before it opens a port.
    let message = async |line: &[&str]| {
        let exit = run_in(
            directory.path(),
            line,
            &[("CONCLAVE_RADDR", "nonsense")],
            DONE_WITHIN,
        )
        .await;
        assert_eq!(exit.status.code(), Some(64), "{line:?}: {exit:?}");
        exit.stderr
    };
    for name in ["diff", "apply", "rollback", "cp", "mv", "mirror", "env"] {
        let with_file = [name, "-c", "node.toml"];
        assert!(
            message(&with_file)
                .await
                .contains(&format!("Usage: conclave {name}")),
            "{name}"
        );
        for line in [
            &[name][..],
            &[name, "-id", "n"],
            &[name, "-read-only"],
            &[name, "-secret", "s"],
            &["-c", "node.toml", name],
        ] {
            assert!(message(line).await.contains("nonsense"), "{line:?}");
        }
        fs::create_dir(directory.path().join(name)).unwrap();
        fs::write(directory.path().join(name).join("node.json"), "").unwrap();
        assert!(message(&with_file).await.contains("nonsense"), "{name}");
    }
}
