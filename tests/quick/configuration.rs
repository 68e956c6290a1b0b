//! The configuration file, combined with environment variables and flags.

use std::fs;
use std::path::Path;

use conclave_tests::cluster::run::{Exit, run_in};
use conclave_tests::tools::{DONE_WITHIN, run, text};
use conclave_tests::{Cluster, TestNode};
use tempfile::TempDir;

/// Returns the output of `conclave config` without the comments that name each value's source.
fn values(exit: &Exit) -> Vec<String> {
    let lines = exit.stdout.lines();
    let value = |line: &str| line.split("  # ").next().unwrap_or(line).to_owned();
    lines.map(value).collect()
}

fn assert_line(exit: &Exit, wanted: &str) {
    let found = exit.stdout.lines().any(|line| line == wanted);
    assert!(found, "no line `{wanted}` in\n{}", exit.stdout);
}

#[tokio::test]
async fn flags_win_over_the_environment_and_that_over_the_file() {
    let folder = TempDir::new().expect("a temporary folder");
    let file = "haddr = \"file:1\"\nraddr = \"file:2\"\nid = \"file\"\nenv = \"file\"\n";
    fs::write(folder.path().join("n.toml"), file).expect("a written file");
    let env = [
        ("CONCLAVE_HADDR", "variable:1"),
        ("CONCLAVE_RADDR", "variable:2"),
        ("CONCLAVE_INMEM", "yes"),
        ("CONCLAVE_READ_ONLY", "true"),
        ("CONCLAVE_CONFIG", "n.toml"),
    ];
    let args = ["config", "-haddr", "flag:1"];
    let exit = run_in(folder.path(), &args, &env, DONE_WITHIN).await;
    assert_eq!(exit.status.code(), Some(0), "{exit:#?}");
    assert_line(&exit, "haddr = \"flag:1\"  # flag -haddr");
    assert_line(
        &exit,
        "raddr = \"variable:2\"  # environment CONCLAVE_RADDR",
    );
    assert_line(&exit, "id = \"file\"  # file n.toml:3");
    assert_line(&exit, "env = \"file\"  # file n.toml:4");
    assert_line(&exit, "inmem = true  # environment CONCLAVE_INMEM");
    assert_line(&exit, "read-only = true  # environment CONCLAVE_READ_ONLY");
    assert_line(&exit, "join-timeout = \"30s\"  # default");

    fs::write(folder.path().join("all.toml"), &exit.stdout).expect("a written file");
    let again = run(folder.path(), &["config", "-c", "all.toml"], 0).await;
    assert_eq!(
        values(&again),
        values(&exit),
        "reloading the output changed a value"
    );
}

#[tokio::test]
async fn in_memory_is_refused_beside_a_data_directory() {
    let folder = TempDir::new().expect("a temporary folder");
    let used = folder.path().join("data/used");
    fs::create_dir_all(&used).expect("a directory");
    fs::write(used.join("node.json"), "").expect("a written file");
    fs::write(folder.path().join("memory.toml"), "inmem = true").expect("a written file");
    fs::write(folder.path().join("disk.toml"), "data-dir = 'd'").expect("a written file");
    let (in_memory, image) = (("CONCLAVE_INMEM", "true"), ("CONCLAVE_IN_IMAGE", "true"));
    let [variable, of_image] = ["d", "/data"].map(|it| ("CONCLAVE_DATA_DIR", it));
    let in_image = match Path::new("/data/node.json").exists() {
        true => 64,
        false => 0,
    };
    for (line, env, code, source) in [
        ("-inmem d", &[][..], 64, "flag DATA_DIR"),
        ("-inmem -data-dir d", &[], 64, "flag -data-dir"),
        ("-inmem", &[variable], 64, "CONCLAVE_DATA_DIR"),
        ("-inmem -c disk.toml", &[], 78, "disk.toml:1"),
        ("./d", &[in_memory], 64, "CONCLAVE_INMEM"),
        ("-c memory.toml d", &[], 78, "memory.toml:1"),
        ("-id used", &[in_memory], 64, "used` (default)"),
        ("doctor -inmem d", &[], 64, "flag DATA_DIR"),
        ("-inmem", &[of_image], 64, "/data"),
        ("-inmem", &[image, variable], 64, "CONCLAVE_DATA_DIR"),
        ("config -inmem", &[image, of_image], in_image, "volume"),
        ("config -id used -inmem", &[], 0, ""),
        ("config -inmem=false d", &[in_memory], 0, ""),
    ] {
        let args: Vec<_> = line.split(' ').collect();
        let exit = run_in(folder.path(), &args, env, DONE_WITHIN).await;
        assert_eq!(exit.status.code(), Some(code), "{line}: {exit:#?}");
        if code != 0 {
            exit.assert_refused(&["remove -inmem", source]);
        }
    }
    assert!(!folder.path().join("d").exists());
}

#[tokio::test]
async fn what_is_wrong_in_a_file_is_named_with_its_line() {
    let folder = TempDir::new().expect("a temporary folder");
    for (file, names) in [
        (
            "id = \"n\"\n\nhadr = \"a:1\"\n",
            ["n.toml:3", "hadr", "haddr"],
        ),
        (
            "id = \"n\"\nhistory-revisions = \"many\"\n",
            ["n.toml:2", "history-revisions", "number"],
        ),
        (
            "history-age = \"for ever\"\n",
            ["n.toml:1", "history-age", "for ever"],
        ),
        ("haddr = \"nowhere\"\n", ["n.toml:1", "haddr", "nowhere"]),
        ("id = \"n\"\nid = \"m\"\n", ["n.toml:2", "duplicate", "key"]),
        ("id = \"n\n", ["n.toml:1", "", ""]),
    ] {
        fs::write(folder.path().join("n.toml"), file).expect("a written file");
        for args in [
            ["-c", "n.toml", "data"],
            ["doctor", "-c", "n.toml"],
            ["config", "-c", "n.toml"],
        ] {
            run(folder.path(), &args, 78).await.assert_refused(&names);
        }
    }
    let exit = run(folder.path(), &["-c", "missing.toml"], 78).await;
    exit.assert_refused(&["missing.toml"]);
    let exit = run(folder.path(), &["-id", "n", "backup"], 64).await;
    exit.assert_refused(&["backup", "./backup"]);
    let left = fs::read_dir(folder.path()).expect("the folder").count();
    assert_eq!(left, 1, "nothing was started");
}

fn write_file(node: &TestNode, path: &Path) {
    let (http, raft, data) = (
        node.http_address(),
        node.raft_address(),
        text(&node.data_dir()),
    );
    let lines = format!(
        "id = \"{}\"\nhaddr = \"{http}\"\nraddr = \"{raft}\"\ndata-dir = \"{data}\"\n\
         history-revisions = 5\n",
        node.name()
    );
    fs::write(path, lines).expect("a written file");
}

#[tokio::test]
async fn a_node_runs_by_its_file() {
    let mut cluster = Cluster::builder().nodes(1).prepare().await;
    let path = cluster.folder().join("node.toml");
    write_file(&cluster[0], &path);
    // The harness passes the same data directory as the file.
    cluster[0].set_args(["-c", &text(&path)]);
    cluster[0].start().await;
    assert_eq!(cluster[0].status().await["node"], "node0");
    cluster[0].put("/api/keys/a", "1").await.expect_status(201);
    assert_eq!(cluster[0].stop().await.code(), Some(0));
    assert!(cluster[0].data_dir().join("node.json").is_file());
}

#[tokio::test]
async fn a_file_by_the_manuals_recipe_follows_an_edited_address() {
    let mut cluster = Cluster::builder().nodes(1).prepare().await;
    let (http, raft) = (cluster[0].http_address(), cluster[0].raft_address());
    let flags = ["config", "-haddr", "localhost:1", "-raddr", &raft];
    let printed = run(cluster.folder(), &flags, 0).await.stdout;
    let chosen: Vec<&str> = printed
        .lines()
        .filter(|line| !line.contains("# default"))
        .collect();
    let edited = chosen
        .join("\n")
        .replace("\"localhost:1\"", &format!("\"{http}\""));
    let path = cluster.folder().join("node.toml");
    fs::write(&path, edited).expect("a written file");
    cluster[0].set_args(["-c", &text(&path)]);
    cluster[0].start().await;
    cluster[0].put("/api/keys/a", "1").await.expect_status(201);
}
