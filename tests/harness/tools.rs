//! Runs the commands of `conclave` other than a node, and reads the files that they leave.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::cluster::run::{Exit, run_in};

/// Timeout for one command, on a busy machine.
pub const DONE_WITHIN: Duration = Duration::from_secs(60);

/// Returns a path as an argument.
pub fn text(path: &Path) -> String {
    path.to_str()
        .expect("a path of plain characters")
        .to_owned()
}

/// Runs `conclave` in a folder and checks its exit code.
pub async fn run(folder: &Path, args: &[&str], status: i32) -> Exit {
    let exit = run_in(folder, args, &[], DONE_WITHIN).await;
    assert_eq!(exit.status.code(), Some(status), "{args:?}: {exit:#?}");
    exit
}

/// Writes a shell script that runs as a program.
pub fn executable(path: &Path, script: &str) {
    fs::write(path, format!("#!/bin/sh\n{script}\n")).expect("a script");
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).expect("a program");
}

/// Returns the bytes of every file below a folder.
pub fn contents(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(folder).expect("a folder").flatten() {
        let path = entry.path();
        if path.is_dir() {
            found.extend(contents(&path));
        } else {
            let bytes = fs::read(&path).expect("a file");
            found.insert(path, bytes);
        }
    }
    found
}
