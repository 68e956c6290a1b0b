//! What `restore --in` names: a file, a pipe, an object, or the newest backup below a prefix.
//!
//! It never guesses or falls back to an older backup, because that would silently lose writes.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::Instant;

use conclave_base::runtime::clock;
use conclave_base::util::units::date;
use conclave_commands::tool::{Status, ToolError};
use conclave_security::bucket::{Bucket, BucketDownload, BucketError, BucketErrorKind, BucketUrl};

use super::backup::multi_file;
use super::backup_source::PROGRESS_INTERVAL;
use crate::backup::{BackupChoice, BackupDoubt, ListedBackup, MARK_SUFFIX, ScheduledBackup};

/// An open backup.
pub(super) struct RestoreInput {
    /// The file's path, or the object's URL.
    pub(super) path: PathBuf,
    /// The file with the multi-master keys, if one lies beside the backup.
    pub(super) second_file: Option<PathBuf>,
    pub(super) reader: RestoreReader,
}

pub(super) enum RestoreReader {
    Local(Box<dyn Read + Send>),
    Object(Box<ObjectReader>),
}

/// A download that reports its progress.
pub(super) struct ObjectReader {
    download: BucketDownload,
    /// The backup before this one, if this one was chosen as the newest.
    previous: Option<BucketUrl>,
    reported_at: Instant,
    say: fn(&str),
}

impl RestoreInput {
    pub(super) fn open(path: &Path, say: fn(&str)) -> Result<Self, ToolError> {
        if let Some(url) = path.to_str().filter(|text| BucketUrl::has_scheme(text)) {
            let wrong = |reason: &str| ToolError::new(Status::Usage, format!("--in: {reason}"));
            return Self::download(BucketUrl::parse(url).map_err(wrong)?, say);
        }
        let file = open_local(path, say).map_err(|error| unreadable_file(path, &error))?;
        Ok(Self {
            path: path.to_owned(),
            second_file: find_multi_file(path),
            reader: RestoreReader::Local(file),
        })
    }

    fn download(mut url: BucketUrl, say: fn(&str)) -> Result<Self, ToolError> {
        let (bucket, mut previous) = (Bucket::open(&url, || {})?, None);
        let download = match BucketLookup::of(&bucket, &url)? {
            BucketLookup::Object(download) => *download,
            BucketLookup::Prefix(listed) => {
                (url, previous) = choose(&url.into_prefix(), &listed)?;
                say(&format!("the newest backup is `{url}`"));
                BucketDownload::begin(&bucket, &url)?
            }
        };
        say(&format!("reading {} bytes", download.bytes));
        Ok(Self {
            path: url.to_string().into(),
            second_file: None,
            reader: RestoreReader::Object(Box::new(ObjectReader {
                download,
                previous,
                reported_at: clock::now(),
                say,
            })),
        })
    }
}

/// What a URL names.
enum BucketLookup {
    Object(Box<BucketDownload>),
    /// With the names and sizes of the scheduled backups and the marks below it.
    Prefix(Vec<(String, u64)>),
}

impl BucketLookup {
    fn of(bucket: &Bucket, url: &BucketUrl) -> Result<Self, BucketError> {
        let list = || {
            let prefix = url.clone().into_prefix();
            bucket.list(&prefix, |name, bytes| {
                BackupChoice::needs(name).then(|| (name.to_owned(), bytes))
            })
        };
        if url.is_prefix() {
            return list().map(Self::Prefix);
        }
        let download = BucketDownload::begin(bucket, url);
        let may_be_prefix = match &download {
            // Some servers show a folder as an empty object.
            Ok(download) => download.bytes == 0,
            Err(error) => error.kind == BucketErrorKind::Missing,
        };
        // `-backup-url` takes a prefix without its last `/`, so the same text works here.
        if may_be_prefix
            && let Ok(backups) = list()
            && !backups.is_empty()
        {
            return Ok(Self::Prefix(backups));
        }
        Ok(Self::Object(Box::new(download?)))
    }
}

/// Returns the newest of the backups below a prefix, and the one before it.
fn choose(
    prefix: &BucketUrl,
    listed: &[(String, u64)],
) -> Result<(BucketUrl, Option<BucketUrl>), ToolError> {
    let BackupChoice { doubts, backups } = BackupChoice::of(listed);
    let url = |backup: &ListedBackup| prefix.join(&backup.name);
    let Some(newest) = backups.first() else {
        let text =
            format!("`{prefix}` has no scheduled backup; check the prefix, or name an object");
        return Err(ToolError::new(Status::NoInput, text));
    };
    if doubts.is_empty() {
        return Ok((url(newest), backups.get(1).map(url)));
    }
    let mut text = String::new();
    for doubt in &doubts {
        text += &describe_doubt(prefix, doubt);
    }
    text += "Pass one of these URLs to --in:";
    for backup in &backups {
        let time = date(backup.wall_ms);
        text += &format!("\n  {}  {time}  {} bytes", url(backup), backup.bytes);
    }
    Err(ToolError::new(Status::Usage, text))
}

/// Returns whole sentences, each with a space at its end.
fn describe_doubt(prefix: &BucketUrl, doubt: &BackupDoubt) -> String {
    match doubt {
        BackupDoubt::Clusters(count) => format!(
            "`{prefix}` has backups of {count} clusters, and the newest may be that of an empty one. "
        ),
        BackupDoubt::SecondWriter(node) => format!(
            "`{prefix}` has backups of two writers named `{node}`, as its `{MARK_SUFFIX}` files \
             record. The newest may be that of a clone, so compare them with --dry-run. "
        ),
        BackupDoubt::Order(node) => format!(
            "`{prefix}` has backups of `{node}` whose counters and times disagree. A clock was set \
             back, or they come from two sources, so compare them with --dry-run. "
        ),
    }
}

impl RestoreReader {
    /// Corrects the error of a failed reading: a cut download says nothing about the backup.
    pub(super) fn blame(&self, error: ToolError) -> ToolError {
        let Self::Object(object) = self else {
            return error;
        };
        if let Some(failure) = &object.download.failure {
            return failure.clone().into();
        }
        match &object.previous {
            Some(url) if error.status == Status::Data => ToolError::new(
                Status::Data,
                format!(
                    "{error}\nthe previous backup is `{url}`; to restore it, pass that URL to --in"
                ),
            ),
            _ => error,
        }
    }
}

impl Read for RestoreReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let object = match self {
            Self::Local(file) => return file.read(buffer),
            Self::Object(object) => object,
        };
        let length = object.download.read(buffer)?;
        if clock::since(object.reported_at) > PROGRESS_INTERVAL {
            object.reported_at = clock::now();
            let (received, bytes) = (object.download.received_bytes, object.download.bytes);
            (object.say)(&format!("{received} of {bytes} bytes"));
        }
        Ok(length)
    }
}

fn unreadable_file(path: &Path, error: &io::Error) -> ToolError {
    let error = ToolError::reading(path, error);
    if !path.to_string_lossy().contains("://") {
        return error;
    }
    // The URL is not quoted, because a signed one contains credentials.
    let text = "--in takes no other URL than s3://BUCKET/PREFIX/; \
                the server's address belongs in AWS_ENDPOINT_URL";
    ToolError::new(error.status, text.to_owned())
}

fn open_local(path: &Path, say: fn(&str)) -> io::Result<Box<dyn Read + Send>> {
    if path == Path::new("-") {
        return Ok(Box::new(io::stdin()));
    }
    let file = File::open(path)?;
    if let Some(found) = file.metadata().ok().filter(std::fs::Metadata::is_file) {
        say(&format!("reading {} bytes", found.len()));
    }
    Ok(Box::new(file))
}

/// Returns a path, and its target if it is a link such as `latest`.
fn with_target(path: &Path) -> impl Iterator<Item = PathBuf> {
    [Some(path.to_owned()), path.canonicalize().ok()]
        .into_iter()
        .flatten()
}

fn find_multi_file(path: &Path) -> Option<PathBuf> {
    let mut files = with_target(path).map(|name| multi_file(&name));
    files.find(|file| path != Path::new("-") && file.symlink_metadata().is_ok())
}

/// Returns true if a file or an object has the name of a scheduled backup.
pub(super) fn is_scheduled(path: &Path) -> bool {
    with_target(path).any(|path| {
        let name = path.file_name().and_then(|name| name.to_str());
        name.and_then(ScheduledBackup::of).is_some()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the name of a backup of 1 January 2027.
    fn name(node: &str, hour: u8, cluster: &str, number: u64) -> String {
        format!("{node}-20270101T{hour:02}0000Z-{cluster}-{number}.backup")
    }

    fn chosen(names: &[&String]) -> Result<(String, Option<String>), ToolError> {
        let listed = Vec::from_iter(names.iter().map(|&it| (it.clone(), 7)));
        let (newest, previous) = choose(&BucketUrl::parse("s3://b").unwrap(), &listed)?;
        let name = |url: BucketUrl| url.to_string().replace("s3://b/", "");
        Ok((name(newest), previous.map(name)))
    }

    /// Returns the reason for refusing a prefix, and the names that it offers.
    fn refusal(names: &[&String]) -> (String, Vec<String>) {
        let error = chosen(names).unwrap_err();
        assert_eq!(error.status, Status::Usage);
        let text = error.to_string();
        let words = text.split_whitespace();
        let offered = words.filter_map(|word| word.strip_prefix("s3://b/"));
        let offered = offered.map(str::to_owned).collect();
        (text, offered)
    }

    #[test]
    fn times_order_the_nodes_whatever_their_numbers_are() {
        let (of_a, of_b) = (name("a", 5, "c", 10), name("b-1", 6, "c", 2));
        let found = chosen(&[&name("a", 5, "c", 9), &of_b, &of_a]).unwrap();
        assert_eq!(found, (of_b, Some(of_a.clone())));
        assert_eq!(chosen(&[&of_a]).unwrap(), (of_a, None));
    }

    #[test]
    fn counters_and_times_that_disagree_are_refused_until_a_backup_follows_both() {
        let (oldest, highest) = (name("a", 1, "c", 3), name("a", 2, "c", 4));
        for number in [1, 4] {
            let (latest, next) = (name("a", 3, "c", number), name("a", 4, "c", 5));
            let (reason, offered) = refusal(&[&oldest, &highest, &latest]);
            assert!(reason.contains("disagree"), "{reason}");
            assert_eq!(offered, [latest.clone(), highest.clone()]);
            let found = chosen(&[&oldest, &highest, &latest, &next]).unwrap();
            assert_eq!(found, (next, Some(latest)));
        }
    }

    #[test]
    fn a_recorded_second_writer_is_refused() {
        let (first, second) = (name("a", 1, "c", 1), name("a", 2, "c", 2));
        let (reason, offered) = refusal(&[&first, &second, &format!("{first}{MARK_SUFFIX}")]);
        assert!(reason.contains("two writers named `a`"), "{reason}");
        assert_eq!(offered, [second, first]);
    }

    #[test]
    fn no_cluster_or_several_are_refused() {
        assert_eq!(chosen(&[]).unwrap_err().status, Status::NoInput);
        let (old, full) = (name("a", 1, "full", 1), name("a", 2, "full", 2));
        let empty = name("a", 3, "empty", 1);
        let error = chosen(&[&old, &full, &empty]).unwrap_err().to_string();
        assert_eq!(
            Vec::from_iter(error.lines().skip(1)),
            [
                format!("  s3://b/{empty}  2027-01-01T03:00:00Z  7 bytes"),
                format!("  s3://b/{full}  2027-01-01T02:00:00Z  7 bytes"),
            ]
        );
    }

    #[test]
    fn a_scheduled_name_is_recognised_in_a_path_and_in_a_url() {
        let name = name("a", 1, "c", 1);
        assert!(is_scheduled(Path::new(&format!("folder/{name}"))));
        assert!(is_scheduled(Path::new(&format!("s3://b/prod/{name}"))));
        assert!(!is_scheduled(Path::new(&format!("{name}/nightly.backup"))));
    }
}
