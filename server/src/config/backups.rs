//! The settings of scheduled backups. Checking them never touches the directory, which may hang.

use std::path::{Component, Path, PathBuf, absolute};
use std::time::Duration;

use clap::Args;

use super::ConfigError;
use super::values::duration;

const DEFAULT_EVERY: &str = "1h";
const DEFAULT_KEEP: u16 = 24;

/// Where and how often a node saves backups.
#[derive(Debug, Clone)]
pub struct BackupOptions {
    pub directory: PathBuf,
    pub every: Duration,
    /// At least 1.
    pub keep: usize,
}

#[derive(Debug, Args)]
pub(super) struct BackupScheduleFlags {
    /// Save backups in this directory, which must exist. Nodes may share it [default: off].
    #[arg(long, env = "CONCLAVE_BACKUP_DIR", value_name = "DIR")]
    backup_dir: Option<PathBuf>,

    /// Time between two backups.
    #[arg(long, env = "CONCLAVE_BACKUP_EVERY", value_name = "TIME", default_value = DEFAULT_EVERY,
          value_parser = interval)]
    backup_every: Duration,

    /// Number of this node's backups to keep. Older ones are removed after a new one is complete.
    #[arg(long, env = "CONCLAVE_BACKUP_KEEP", value_name = "N", default_value_t = DEFAULT_KEEP,
          value_parser = clap::value_parser!(u16).range(1..=10_000))]
    backup_keep: u16,
}

impl BackupScheduleFlags {
    pub(super) fn resolve(
        self,
        data_dir: Option<&Path>,
    ) -> Result<Option<BackupOptions>, ConfigError> {
        let text = match self.backup_dir {
            Some(directory) if data_dir.is_some_and(|data| is_inside(&directory, data)) => {
                "-backup-dir must be outside the data directory, or the backups are lost with the data"
            }
            Some(directory) => {
                return Ok(Some(BackupOptions {
                    directory,
                    every: self.backup_every,
                    keep: self.backup_keep.into(),
                }));
            }
            // The defaults are accepted, because the output of `conclave config` has them.
            None if Ok(self.backup_every) != interval(DEFAULT_EVERY) => {
                "-backup-every needs -backup-dir"
            }
            None if self.backup_keep != DEFAULT_KEEP => "-backup-keep needs -backup-dir",
            None => return Ok(None),
        };
        Err(ConfigError::Usage(text.to_owned()))
    }
}

fn interval(text: &str) -> Result<Duration, &'static str> {
    Some(duration(text)?)
        .filter(|time| *time >= Duration::from_secs(1))
        .ok_or("must not be shorter than 1s")
}

/// Compares the paths as they are written, without following links.
fn is_inside(inner: &Path, outer: &Path) -> bool {
    let (Ok(inner), Ok(outer)) = (absolute(inner), absolute(outer)) else {
        return false;
    };
    let rest = inner.strip_prefix(outer);
    rest.is_ok_and(|rest| rest.components().all(|part| part != Component::ParentDir))
}
