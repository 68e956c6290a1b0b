//! The settings of scheduled backups. Checking them never touches the destination, which may hang.

use std::fmt;
use std::path::{Component, Path, PathBuf, absolute};
use std::time::Duration;

use clap::Args;
use conclave_base::util::units::duration_flag;
use conclave_security::bucket::BucketUrl;

use super::ConfigError;

const DEFAULT_EVERY: &str = "1h";
const DEFAULT_KEEP: &str = "24";

/// Where and how often a node saves backups.
#[derive(Debug, Clone)]
pub(crate) struct BackupOptions {
    pub target: BackupTarget,
    pub every: Duration,
    pub keep: BackupRetention,
}

/// The setting `-backup-dir` or `-backup-url`.
#[derive(Debug, Clone)]
pub(crate) enum BackupTarget {
    Directory(PathBuf),
    /// The URL is a prefix.
    Bucket(BucketUrl),
}

impl BackupTarget {
    /// Describes a destination that has made no progress for a time, with the remedy.
    pub(crate) fn describe_hang(&self, time: Duration) -> String {
        let suspect = match self {
            Self::Directory(_) => "its volume",
            Self::Bucket(_) => "the server and the network",
        };
        let seconds = time.as_secs();
        format!("`{self}` has not responded for {seconds} s; check {suspect}")
    }
}

impl fmt::Display for BackupTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(path) => write!(f, "{}", path.display()),
            Self::Bucket(url) => write!(f, "{url}"),
        }
    }
}

/// How many of its backups a node keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BackupRetention {
    /// At least 1.
    Newest(u16),
    /// The node never deletes a backup, not even a damaged one.
    All,
}

#[derive(Debug, Args)]
pub(super) struct BackupScheduleFlags {
    /// Save backups in this directory, which must exist. Nodes may share it [default: off].
    #[arg(long, env = "CONCLAVE_BACKUP_DIR", value_name = "DIR")]
    backup_dir: Option<PathBuf>,

    // A text, because clap would quote a wrong URL, which may contain a secret key.
    #[arg(
        long,
        env = "CONCLAVE_BACKUP_URL",
        value_name = "URL",
        hide_env_values = true,
        help = "Save backups in S3-compatible storage, at s3://BUCKET/PREFIX/. Credentials, region \
                and endpoint come from the usual AWS_ variables [default: off]"
    )]
    backup_url: Option<String>,

    /// Time between two backups.
    #[arg(long, env = "CONCLAVE_BACKUP_EVERY", value_name = "TIME", default_value = DEFAULT_EVERY,
          value_parser = interval)]
    backup_every: Duration,

    /// Number of this node's backups to keep, or `all`. Older ones are removed after a new one is
    /// complete.
    #[arg(long, env = "CONCLAVE_BACKUP_KEEP", value_name = "N", default_value = DEFAULT_KEEP,
          value_parser = retention)]
    backup_keep: BackupRetention,
}

impl BackupScheduleFlags {
    pub(super) fn resolve(
        self,
        data_dir: Option<&Path>,
    ) -> Result<Option<BackupOptions>, ConfigError> {
        let (every, keep) = (self.backup_every, self.backup_keep);
        let options = |target| BackupOptions {
            target,
            every,
            keep,
        };
        let text = match (self.backup_dir, self.backup_url) {
            (Some(_), Some(_)) => {
                "-backup-dir and -backup-url exclude each other: a node has one destination for its backups"
            }
            (Some(directory), None) if data_dir.is_some_and(|data| is_inside(&directory, data)) => {
                "-backup-dir must be outside the data directory, or the backups are lost with the data"
            }
            (Some(directory), None) if directory.to_str().is_some_and(BucketUrl::has_scheme) => {
                "-backup-dir takes a directory; use -backup-url for a bucket"
            }
            (Some(directory), None) => {
                return Ok(Some(options(BackupTarget::Directory(directory))));
            }
            (None, Some(url)) => {
                let url = BucketUrl::parse(&url)
                    .map_err(|reason| ConfigError::Usage(format!("-backup-url: {reason}")))?;
                return Ok(Some(options(BackupTarget::Bucket(url.into_prefix()))));
            }
            // The defaults are accepted, because the output of `conclave config` has them.
            (None, None) if Ok(every) != interval(DEFAULT_EVERY) => {
                "-backup-every needs -backup-dir or -backup-url"
            }
            (None, None) if Ok(keep) != retention(DEFAULT_KEEP) => {
                "-backup-keep needs -backup-dir or -backup-url"
            }
            (None, None) => return Ok(None),
        };
        Err(ConfigError::Usage(text.to_owned()))
    }
}

fn retention(text: &str) -> Result<BackupRetention, &'static str> {
    match text.parse::<u16>() {
        Ok(count @ 1..=10_000) => Ok(BackupRetention::Newest(count)),
        _ if text == "all" => Ok(BackupRetention::All),
        _ => Err("must be a number from 1 to 10000, or `all`"),
    }
}

fn interval(text: &str) -> Result<Duration, &'static str> {
    Some(duration_flag(text)?)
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
