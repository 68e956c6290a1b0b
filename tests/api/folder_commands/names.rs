//! Version 0.3.0 took the names of the folder commands for data directories.

use std::fs;

use conclave_tests::cluster::run::run_in;
use conclave_tests::tools::DONE_WITHIN;
use tempfile::TempDir;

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
        for line in [&[name][..], &[name, "-secret", "s"], &with_file] {
            let usage = format!("Usage: conclave {name}");
            assert!(message(line).await.contains(&usage), "{line:?}");
        }
        for line in [
            &[name, "-id", "n"][..],
            &[name, "-read-only"],
            &["-c", "node.toml", name],
        ] {
            assert!(message(line).await.contains("nonsense"), "{line:?}");
        }
        fs::create_dir(directory.path().join(name)).unwrap();
        fs::write(directory.path().join(name).join("node.json"), "").unwrap();
        assert!(message(&with_file).await.contains("nonsense"), "{name}");
        assert!(message(&[name]).await.contains("nonsense"), "{name}");
    }
}
