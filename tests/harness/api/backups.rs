//! Waits for a node's scheduled backups, and lists their files.

use std::fs;
use std::path::Path;
use std::time::Duration;

use serde_json::Value;

use crate::{TestNode, wait_for};

/// Longer than the time after which a node reports a hung directory.
const REPORTED_WITHIN: Duration = Duration::from_secs(30);

/// Returns `backup` of the node's status, once it meets the condition.
pub async fn wait_backup(node: &TestNode, what: &str, condition: impl Fn(&Value) -> bool) -> Value {
    wait_for(what, REPORTED_WITHIN, async || {
        let backup = node.try_status().await?["backup"].take();
        let seen = backup.to_string();
        condition(&backup).then_some(backup).ok_or(seen)
    })
    .await
}

/// Waits for a backup with at least this number and for no error. Returns the file's name.
pub async fn wait_saved(node: &TestNode, at_least: u64) -> String {
    let is_saved = |it: &Value| it["error"].is_null() && number(it) >= at_least;
    let backup = wait_backup(node, "a backup", is_saved).await;
    backup["file"].as_str().expect("a name").to_owned()
}

/// Waits for an error that contains `text`.
pub async fn wait_failing(node: &TestNode, text: &str) -> Value {
    let has_text = |it: &Value| it["error"].as_str().is_some_and(|it| it.contains(text));
    wait_backup(node, text, has_text).await
}

/// Returns the number of the last backup in a status's `backup`; 0 if there is none.
#[must_use]
pub fn number(backup: &Value) -> u64 {
    let name = backup["file"].as_str();
    let digits = name.and_then(|it| it.rsplit(['-', '.']).nth(1));
    digits.map_or(0, |it| it.parse().expect("a number"))
}

/// Returns the sorted names in a folder that contain `part`.
#[must_use]
pub fn names(folder: &Path, part: &str) -> Vec<String> {
    let entries = fs::read_dir(folder).expect("a folder").flatten();
    let names = entries.map(|it| it.file_name().to_string_lossy().into_owned());
    let mut names: Vec<_> = names.filter(|it| it.contains(part)).collect();
    names.sort();
    names
}
