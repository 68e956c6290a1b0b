//! Checks the backup directory, and reports the last scheduled backup of a running node.

use std::sync::mpsc;
use std::time::Duration;

use conclave_shared::NodeStatus;

use super::Finding;
use crate::backup::check_writable;
use crate::config::Config;
use crate::util::units::rough_duration;

/// Longest wait for the backup directory, which may hang.
const TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn examine(config: &Config, running: Option<&NodeStatus>) -> Finding {
    const WHAT: &str = "backups";
    // The node's own report counts, because the node may have another user and other mounts.
    if let Some(finding) = running.and_then(of_node) {
        return finding;
    }
    let Some(options) = &config.backups else {
        return Finding::ok(
            WHAT,
            "none are scheduled on this node; -backup-dir schedules them",
        );
    };
    let (path, (sender, result)) = (options.directory.clone(), mpsc::channel());
    std::thread::spawn(move || sender.send(check_writable(&path)));
    let shown = options.directory.display();
    match result.recv_timeout(TIMEOUT) {
        Ok(Ok(())) if running.is_some() => Finding::warn(
            WHAT,
            "the running node makes none; restart it with -backup-dir",
        ),
        Ok(Ok(())) => Finding::ok(WHAT, format!("this user can write to `{shown}`")),
        Ok(Err(reason)) => Finding::fail(WHAT, reason),
        Err(_) => Finding::fail(
            WHAT,
            format!("`{shown}` has not responded for {TIMEOUT:?}; check its volume"),
        ),
    }
}

/// Returns a finding if the node has `-backup-dir`.
pub(super) fn of_node(status: &NodeStatus) -> Option<Finding> {
    let backup = status.backup.as_ref()?;
    let what = format!("backups of `{}`", status.node);
    let mut text = match backup.age_ms.map(rough_duration) {
        Some(age) => format!("the last one in `{}` is {age} old", backup.directory),
        None => "none was made or found yet".to_owned(),
    };
    if let Some(error) = &backup.error {
        text += &format!("; {error}");
    }
    Some(if backup.overdue {
        Finding::fail(what, format!("overdue: {text}"))
    } else if backup.error.is_some() {
        Finding::warn(what, text)
    } else if backup.on_data_disk {
        Finding::warn(
            what,
            text + "; the backups share a disk with the data, so copy them to another machine",
        )
    } else {
        Finding::ok(what, text)
    })
}
