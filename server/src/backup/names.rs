//! The names of scheduled backups: `NODE-TIME-CLUSTER-NUMBER.backup`.
//!
//! The number orders the backups of one node in one cluster, so a wrong clock cannot make the
//! newest backup look like the oldest. The mark of a second writer has a backup's name and a suffix.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;

const TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";
const CLUSTER_DIGITS: usize = 12;
pub(crate) const MARK_SUFFIX: &str = ".second-writer";

/// What a file's name says about a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BackupStamp {
    pub(super) number: u64,
    /// When the backup began, in milliseconds since 1970. A name has only whole seconds.
    pub(super) wall_ms: u64,
}

impl BackupStamp {
    /// Returns the stamp that a listing shows for this one.
    pub(super) const fn as_in_name(mut self) -> Self {
        self.wall_ms -= self.wall_ms % 1_000;
        self
    }
}

/// The file names of one node in one cluster.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BackupNames {
    node: String,
    cluster: String,
}

impl BackupNames {
    pub(super) fn new(name: &str, cluster: &str) -> Self {
        let is_unsafe = |c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c);
        let safe = name.replace(is_unsafe, "_");
        let mut node = safe.trim_start_matches(['.', '-']).to_owned();
        if node != name {
            // Without the checksum, `a:1` and `a/1` would remove each other's backups.
            node += &format!("_{:08x}", crc32fast::hash(name.as_bytes()));
        }
        let cluster = cluster.chars().take(CLUSTER_DIGITS).collect();
        Self { node, cluster }
    }

    pub(super) fn format(&self, stamp: BackupStamp) -> String {
        let time = Timestamp::from_millisecond(stamp.wall_ms.cast_signed());
        let time = time.unwrap_or(Timestamp::MAX).strftime(TIME_FORMAT);
        let Self { node, cluster } = self;
        format!("{node}-{time}-{cluster}-{}.backup", stamp.number)
    }

    /// Returns `None` unless [`Self::format`] returns exactly this name.
    pub(super) fn parse(&self, name: &str) -> Option<BackupStamp> {
        let backup = ScheduledBackup::of(name)?;
        (backup.names == *self).then_some(backup.stamp)
    }

    pub(super) fn format_mark(&self, stamp: BackupStamp) -> String {
        self.format(stamp) + MARK_SUFFIX
    }

    /// Returns `None` unless [`Self::format_mark`] returns exactly this name.
    pub(super) fn parse_mark(&self, name: &str) -> Option<BackupStamp> {
        self.parse(name.strip_suffix(MARK_SUFFIX)?)
    }

    pub(super) fn node(&self) -> &str {
        &self.node
    }

    /// Returns the start of the cluster's id.
    pub(super) fn cluster(&self) -> &str {
        &self.cluster
    }

    /// Returns the start of the name of a file that is still being written.
    pub(super) fn unfinished_prefix(&self) -> String {
        format!(".{}-{}.unfinished-", self.node, self.cluster)
    }
}

/// The name of a scheduled backup of any node and cluster.
#[derive(Debug)]
pub(crate) struct ScheduledBackup {
    pub(super) names: BackupNames,
    pub(super) stamp: BackupStamp,
}

impl ScheduledBackup {
    /// Returns `None` unless a node would write exactly this name.
    pub(crate) fn of(name: &str) -> Option<Self> {
        let mut parts = name.strip_suffix(".backup")?.rsplitn(4, '-');
        let number = parts.next()?.parse().ok()?;
        let cluster = parts.next()?.to_owned();
        let time = DateTime::strptime(TIME_FORMAT, parts.next()?).ok()?;
        let time = Offset::UTC.to_timestamp(time).ok()?;
        let wall_ms = time.as_millisecond().try_into().ok()?;
        let node = parts.next()?.to_owned();
        let backup = Self {
            names: BackupNames { node, cluster },
            stamp: BackupStamp { number, wall_ms },
        };
        (backup.names.format(backup.stamp) == name).then_some(backup)
    }

    /// Returns the backup after which a mark of a second writer is named.
    pub(super) fn of_mark(name: &str) -> Option<Self> {
        Self::of(name.strip_suffix(MARK_SUFFIX)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_recognises_only_its_own_names() {
        let stamp = BackupStamp {
            number: 7,
            wall_ms: 1_800_000_000_000,
        };
        let nodes = ["a", "a-1", "a:1", "a/1", "a_1", ".a", "..", "ä", "ö"];
        for writer in nodes {
            let name = BackupNames::new(writer, "c").format(stamp);
            assert!(!name.contains('/') && !name.starts_with('.'), "{name}");
            for reader in nodes {
                let parsed = BackupNames::new(reader, "c").parse(&name);
                assert_eq!(parsed, (reader == writer).then_some(stamp), "{name}");
            }
            let names = BackupNames::new(writer, "c");
            let mark = names.format_mark(stamp);
            assert_eq!(names.parse_mark(&mark), Some(stamp));
            assert_eq!((names.parse(&mark), names.parse_mark(&name)), (None, None));
        }
    }
}
