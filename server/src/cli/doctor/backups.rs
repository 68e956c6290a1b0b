//! Checks the destination of backups, and reports the last scheduled backup of a running node.

use std::sync::mpsc;
use std::time::Duration;

use conclave_base::util::units::rough_duration;
use conclave_shared::NodeStatus;

use super::Finding;
use crate::backup::{check_bucket, check_writable};
use crate::config::{BackupTarget, Config};

/// Longest wait for the destination, which may hang.
const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn examine(config: &Config, running: Option<&NodeStatus>) -> Finding {
    const WHAT: &str = "backups";
    // The node's own report counts, because the node may have another user and other mounts.
    if let Some(finding) = running.and_then(of_node) {
        return finding;
    }
    let Some(options) = &config.backups else {
        let text = match running {
            Some(_) => "none are scheduled on this node; -backup-dir or -backup-url schedules them",
            None => "these settings schedule none; -backup-dir or -backup-url schedules them",
        };
        return Finding::ok(WHAT, text);
    };
    let (target, (sender, result)) = (options.target.clone(), mpsc::channel());
    std::thread::spawn(move || sender.send(check(&target)));
    match result.recv_timeout(TIMEOUT) {
        Ok(Ok(_)) if running.is_some() => Finding::warn(
            WHAT,
            "the running node makes none; restart it with -backup-dir or -backup-url",
        ),
        Ok(Ok(text)) => Finding::ok(WHAT, text),
        Ok(Err(reason)) => Finding::fail(WHAT, reason),
        Err(_) => Finding::fail(WHAT, options.target.describe_hang(TIMEOUT)),
    }
}

/// Returns what works, or why the destination cannot be used. Blocks.
fn check(target: &BackupTarget) -> Result<String, String> {
    match target {
        BackupTarget::Directory(path) => {
            check_writable(path)?;
            Ok(format!("this user can write to `{target}`"))
        }
        BackupTarget::Bucket(prefix) => {
            check_bucket(prefix).map_err(|error| error.to_string())?;
            Ok(format!(
                "these credentials can list `{target}` and upload to it; reading and deleting were not checked"
            ))
        }
    }
}

/// Returns a finding if the node schedules backups.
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
