//! A command whose name is also that of a node's data directory.

use std::fs;

use conclave_tests::cluster::run::run_in;
use conclave_tests::tools::{DONE_WITHIN, run};
use tempfile::TempDir;

#[tokio::test]
async fn a_line_that_could_start_an_existing_node_is_refused() {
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
    for name in ["diff", "get", "reset", "token"] {
        let (usage, path) = (format!("Usage: conclave {name}"), format!("./{name}"));
        for line in [&[name][..], &[name, "-secret", "s"], &[name, "-read-only"]] {
            assert!(message(line).await.contains(&usage), "{line:?}");
        }
        fs::create_dir(directory.path().join(name)).unwrap();
        fs::write(directory.path().join(name).join("node.json"), "").unwrap();
        for line in [
            &[name][..],
            &[name, "-id", "n"],
            &[name, "-c", "node.toml"],
            &["-c", "node.toml", name],
        ] {
            let advice = format!("To start that node, write {path};");
            assert!(message(line).await.contains(&advice), "{line:?}");
        }
        assert!(
            message(&[path.as_str()]).await.contains("nonsense"),
            "{name}"
        );
        // No node accepts these lines.
        run(directory.path(), &[name, "--help"], 0).await;
        assert!(message(&[name, "--no-such-flag"]).await.contains(&usage));
    }
}

#[tokio::test]
async fn config_runs_beside_a_data_directory_of_its_name() {
    let directory = TempDir::new().unwrap();
    fs::create_dir(directory.path().join("config")).unwrap();
    fs::write(directory.path().join("config/node.json"), "").unwrap();
    let exit = run(directory.path(), &["config", "-id", "n"], 0).await;
    assert!(exit.stdout.contains("id = \"n\""), "{exit:?}");
}
