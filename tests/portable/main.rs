//! What differs between systems, tested in the same way on Linux, macOS and Windows.
//!
//! `-discover` is left out, because GitHub's macOS runners cannot send multicast.

mod node;

use std::fs::{self, File};
use std::net::TcpStream;
use std::path::{Path, PathBuf};

use node::{KilledOnDrop, PROGRAM, PortableNode, free_address, new_folder, send_to, wait_for};

#[test]
fn three_nodes_keep_their_keys_when_the_leader_is_killed() {
    let folder = new_folder("kill");
    let mut leader = PortableNode::started(&folder, "a", "");
    let others = ["b", "c"]
        .map(|name| PortableNode::started(&folder, name, &format!("-join {}", leader.http)));
    wait_for("three nodes vote", || {
        let status = others[1].send("GET /api/status", "");
        status.matches(r#""voter":true"#).count() == 3 && status.contains(r#""joint":false"#)
    });
    others[0].run("put before grün", 0);
    leader.process = None;
    others[1].run("put after 2 --timeout 60s", 0);
    leader.start("");
    assert_eq!(leader.run("get before --level consistent", 0), "grün");
    wait_for("the node has caught up", || {
        leader
            .send("GET /api/keys/after?level=stale", "")
            .ends_with("\n2")
    });
}

/// Opens a file as a virus scanner does. Windows then refuses to delete or rename it.
fn hold(path: &Path) -> File {
    let mut options = File::options();
    #[cfg(windows)]
    std::os::windows::fs::OpenOptionsExt::share_mode(&mut options, 0x1 | 0x2);
    options.read(true).open(path).expect("a file")
}

fn files_in(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder)
        .expect("a folder")
        .flatten()
        .map(|it| it.path());
    let mut paths =
        Vec::from_iter(paths.filter(|path| path.extension().is_some_and(|it| it == extension)));
    paths.sort();
    paths
}

#[test]
fn a_held_snapshot_is_deleted_later_and_a_backup_restores() {
    let folder = new_folder("files");
    let mut node = PortableNode::started(&folder, "a", "");
    let snapshot = |value: &str| {
        node.succeed("PUT /api/keys/key", value);
        node.succeed("POST /api/cluster/snapshot", "");
        files_in(&folder.join("a/snapshots"), "snap")
    };
    let held = hold(&snapshot("1")[0]);
    assert_eq!(snapshot("2").len(), if cfg!(windows) { 2 } else { 1 });
    drop(held);
    assert_eq!(snapshot("3").len(), 1);

    node.run("put --multi shared 4", 0);
    node.run("backup --out online", 0);
    node.process = None;
    node.run("backup --data-dir a --out offline", 0);
    for (backup, name) in [("online", "b"), ("offline", "c")] {
        let mut new = PortableNode::new(&folder, name);
        new.run(
            &format!(
                "restore --in {backup} --out {name} --id {name} --haddr {} --raddr {}",
                new.http, new.raft
            ),
            0,
        );
        new.start("");
        assert_eq!(
            [new.run("get key", 0), new.run("get --multi shared", 0)],
            ["3", "4"]
        );
    }
}

#[test]
fn a_node_moves_to_another_cluster() {
    let folder = new_folder("move");
    let [target, moving] = ["a", "b"].map(|name| PortableNode::started(&folder, name, ""));
    target.run("put key 1", 0);
    moving.succeed("POST /api/cluster/snapshot", "");
    moving.succeed(
        "POST /cluster/join",
        &format!(r#"{{"Peers": ["{}"]}}"#, target.http),
    );
    assert_eq!(moving.run("get key --level consistent", 0), "1");
    assert!(folder.join("b/left-1/raft").is_dir());
}

#[test]
fn a_port_or_directory_in_use_is_refused() {
    let node = PortableNode::started(&new_folder("in-use"), "a", "");
    for listen in [node.http.clone(), node.http.replace("127.0.0.1", "0.0.0.0")] {
        let error = node.run(
            &format!(
                "-inmem -haddr {} -hlisten {listen} -raddr {}",
                node.http,
                free_address()
            ),
            1,
        );
        assert!(error.contains("cannot listen on"), "{error}");
    }
    let error = node.run(
        &format!("-haddr {} -raddr {} a", free_address(), free_address()),
        1,
    );
    assert!(error.contains("in use"), "{error}");
}

#[test]
fn a_secured_node_needs_a_token_and_keeps_its_secret_private() {
    let mut node = PortableNode::started(&new_folder("secured"), "a", "-secure");
    node.run("put key 1 --secret a/secret", 0);
    node.run("get key", 77);
    node.process = None;
    node.start("");
    assert!(
        !node.log().contains("can read the secret: run"),
        "{}",
        node.log()
    );
}

/// Writes a script, and returns the words that run it.
fn script(folder: &Path, of_unix: &str, of_windows: &str) -> &'static str {
    fs::write(folder.join("job.sh"), of_unix).expect("a script");
    fs::write(folder.join("job.cmd"), of_windows).expect("a script");
    if cfg!(windows) { r".\job" } else { "sh job.sh" }
}

#[test]
fn a_lost_lock_or_a_killed_holder_ends_the_commands_children() {
    let node = PortableNode::started(&new_folder("lock"), "a", "");
    for lock in ["broken", "killed"] {
        // The child is a node, because a port shows on every system whether it runs.
        let address = free_address();
        let flags = format!(
            "-inmem -log error -haddr {address} -raddr {}",
            free_address()
        );
        let job = script(
            &node.folder,
            &format!("\"$CHILD\" {flags}; :"),
            &format!("@\"%CHILD%\" {flags}"),
        );
        let mut command = node.command(&format!("lock {lock} --ttl 9s -- {job}"));
        let mut holder = KilledOnDrop(
            command
                .env("CHILD", std::path::absolute(PROGRAM).unwrap())
                .spawn()
                .unwrap(),
        );
        // Under Wine, the port of a killed process accepts connections a little longer.
        let responds = || send_to(&address, "GET /livez", "").starts_with("HTTP/");
        wait_for("the child runs", responds);
        if lock == "broken" {
            node.run("unlock broken", 0);
            wait_for("the holder ends", || holder.0.try_wait().unwrap().is_some());
            assert_eq!(holder.0.wait().unwrap().code(), Some(79));
            assert!(!responds(), "the child outlives its lock");
        }
        drop(holder);
        wait_for("the child ends", || TcpStream::connect(&address).is_err());
    }
}

#[test]
fn a_check_decides_whether_apply_writes() {
    let node = PortableNode::started(&new_folder("check"), "a", "");
    script(
        &node.folder,
        "#!/bin/sh\ntest -f \"$1/good\"",
        r#"@if not exist "%~1\good" exit 3"#,
    );
    #[cfg(unix)]
    fs::set_permissions(
        node.folder.join("job.sh"),
        std::os::unix::fs::PermissionsExt::from_mode(0o755),
    )
    .unwrap();
    let program = if cfg!(windows) { r".\job" } else { "./job.sh" };
    let line = format!("apply files app --check {program}");
    fs::create_dir_all(node.folder.join("files")).unwrap();
    fs::write(node.folder.join("files/a"), "1").unwrap();
    assert!(node.run(&line, 1).contains("nothing was changed"));
    node.run("put app/good 1", 0);
    node.run(&line, 0);
    assert_eq!(node.run("get app/a", 0), "1");
}

#[test]
fn files_become_keys_and_keys_become_variables() {
    let node = PortableNode::started(&new_folder("commands"), "a", "");
    fs::create_dir_all(node.folder.join("files/db")).unwrap();
    for name in ["db/host", "db/Thumbs.db", ".DS_Store"] {
        fs::write(node.folder.join("files").join(name), "db1").unwrap();
    }
    node.run("apply files app/", 0);
    assert_eq!(node.run("get app/db/host", 0), "db1");
    let job = script(
        &node.folder,
        "echo $DB_HOST$DB_THUMBS_DB",
        "@echo %DB_HOST%%DB_THUMBS_DB%",
    );
    assert_eq!(node.run(&format!("env app/ -- {job}"), 0), "db1");
    let job = script(&node.folder, "exit 255", "@exit 256");
    for command in ["env app/", "lock a", "watch app/ --since 0 --first"] {
        node.run(&format!("{command} -- {job}"), 255);
        node.run(&format!("{command} -- no-such-program"), 127);
    }
    if cfg!(windows) {
        node.run("put app/comspec x", 0);
        assert!(node.run("env app/", 65).contains("--allow COMSPEC"));
        for line in [
            "mirror app/ copy --once",
            "lock a --signal-command-only -- cmd",
        ] {
            assert!(
                node.run(line, 64)
                    .ends_with("not available on Windows: use WSL")
            );
        }
    }
}
