//! Other users cannot read what a node or a tool writes, whatever the umask.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown, symlink};
use std::path::{Path, PathBuf};

use conclave_tests::Cluster;
use conclave_tests::cluster::conclave;
use conclave_tests::secured::secret_at;
use conclave_tests::tools::DONE_WITHIN;
use tokio::process::Command;

fn mode(path: &Path) -> u32 {
    path.metadata().expect("a file").mode() & 0o7777
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).expect("a changed mode");
}

/// Returns a path and everything below it, without links.
fn tree(path: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let paths = entries.map(|it| it.path()).filter(|it| !it.is_symlink());
    let below = paths.flat_map(|it| tree(&it));
    below.chain([path.to_owned()]).collect()
}

/// Returns the files and folders on which other users have a right.
fn shared(path: &Path) -> Vec<PathBuf> {
    let paths = tree(path).into_iter();
    paths.filter(|it| mode(it) & 0o077 != 0).collect()
}

/// Runs a script with the umask 0. `$0` is the program.
async fn shell(folder: &Path, script: &str) -> String {
    let mut command = Command::new("sh");
    command.args(["-ec", &format!("umask 0; {script}")]);
    command.arg(conclave()).current_dir(folder);
    let ended = tokio::time::timeout(DONE_WITHIN, command.kill_on_drop(true).output());
    let output = ended.await.expect("an end").expect("a shell");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[tokio::test]
async fn an_open_node_makes_its_own_files_private() {
    let mut cluster = Cluster::single().await;
    let data = cluster[0].data_dir();
    cluster[0].put("/api/keys/a", "1").await.expect_status(201);
    cluster[0].stop().await;
    assert_eq!(shared(&data), [] as [PathBuf; 0]);

    let outside = cluster.folder().join("outside");
    fs::write(&outside, "").expect("a file");
    set_mode(&outside, 0o644);
    symlink(&outside, data.join("link")).expect("a link");
    // Only root can give a directory away.
    for owner in [None, Some(54_321)] {
        let is_given = owner.is_some() && chown(&data, owner, None).is_ok();
        for path in tree(&data) {
            set_mode(&path, if path.is_dir() { 0o2775 } else { 0o664 });
        }
        cluster[0].start().await;
        cluster[0].stop().await;
        let expected = Vec::from_iter(is_given.then(|| data.clone()));
        assert_eq!(shared(&data), expected);
        assert_eq!(mode(&data), if is_given { 0o2775 } else { 0o2700 });
        assert_eq!(mode(&outside), 0o644);
    }
}

#[tokio::test]
async fn a_foreign_directory_keeps_its_mode() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let script = r#"mkdir home; touch home/thesis; ! "$0" ./home"#;
    shell(folder.path(), script).await;
    assert_eq!(shared(&folder.path().join("home")).len(), 2);
}

#[tokio::test]
async fn the_tools_create_private_files() {
    let mut cluster = Cluster::single().await;
    cluster[0].put("/api/keys/a", "1").await.expect_status(201);
    cluster[0].stop().await;
    let data = cluster[0].data_dir();
    let script = format!(
        r#"mkdir -m 700 out; cd out
        "$0" backup --data-dir '{0}' --out backup
        "$0" restore --in backup --out new/restored
        "$0" recover --data-dir '{0}' --out recovered
        "$0" reset --data-dir recovered
        "$0" secret create secret
        "$0" token create jobs read: -secret secret > token"#,
        data.display()
    );
    shell(cluster.folder(), &script).await;
    assert_eq!(shared(&cluster.folder().join("out")), [] as [PathBuf; 0]);
}

#[tokio::test]
async fn only_the_exports_of_a_secured_cluster_are_private() {
    let builder = || Cluster::builder().nodes(1);
    for (builder, expected) in [(builder(), 0o666), (builder().secured(), 0o600)] {
        let cluster = builder.start().await;
        let (node, address) = (&cluster[0], cluster[0].http_address());
        node.put("/api/keys/f/A", "1").await.expect_status(201);
        let login = secret_at(&address).map(|it| format!("--secret '{}'", it.file.display()));
        let login = login.unwrap_or_default();
        let script = format!(
            r#""$0" export --addr {address} {login} > exported
            "$0" env f --addr {address} {login} > variables
            "$0" env f --addr {address} {login} -- true > log
            "$0" backup --from {address} {login} --out saved
            "$0" export --backup saved > of-backup"#
        );
        shell(cluster.folder(), &script).await;
        for name in ["exported", "variables", "of-backup"] {
            assert_eq!(mode(&cluster.folder().join(name)), expected, "{name}");
        }
        assert_eq!(mode(&cluster.folder().join("log")), 0o666);
    }
}

#[tokio::test]
async fn a_users_program_keeps_its_umask() {
    let cluster = Cluster::single().await;
    cluster[0]
        .put("/api/keys/f/A", "1")
        .await
        .expect_status(201);
    let address = cluster[0].http_address();
    for command in ["lock job", "hold key 1", "env f"] {
        let script = format!(r#""$0" {command} --addr {address} -- sh -c umask"#);
        assert_eq!(shell(cluster.folder(), &script).await, "0000\n");
    }
}
