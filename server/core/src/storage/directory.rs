//! The data directory: its node identity, its format, and the lock that keeps other processes out.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use conclave_base::platform::files;
use conclave_base::util::shell::flag;
use conclave_state::{CLUSTER_FORMAT, FIRST_FORMAT};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::layout::only_own_entries;
use crate::formation::{DirectoryId, Founder, Founding, Pledge, SeekerState};
use crate::raft::{ClusterId, Member, NodeId};

/// Held while an identity file is read, changed and written again.
static CHANGING_IDENTITY: Mutex<()> = Mutex::new(());
pub const IDENTITY_FILE: &str = "node.json";
pub(super) const LOCK_FILE: &str = "LOCK";
/// Cluster formation state, kept until the directory has an [`IDENTITY_FILE`].
pub(super) const SEEKING_FILE: &str = "formation.json";
/// How a node became a member of its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Formation {
    /// The node is a founding member: it formed the cluster alone or with other nodes.
    Formed,
    /// A leader added the node.
    Joined,
    /// The node was removed from the cluster.
    Removed,
}

/// The node that a data directory belongs to. Losing the directory loses the identity (invariant 10).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The highest data format that the log and the snapshots may hold. A directory with a format
    /// that this version does not know is refused and left untouched.
    pub format: u8,
    pub cluster: ClusterId,
    pub id: NodeId,
    pub name: String,
    pub formation: Formation,
    /// The id that other nodes used for this directory during cluster formation.
    pub directory: Option<DirectoryId>,
    /// The founding members, if several nodes formed the cluster.
    pub founding: Option<Founding>,
    /// The node was invited, but has not yet seen a committed membership that includes it.
    pub unconfirmed: bool,
}

/// The identity file as it is on disk.
#[derive(Debug, Serialize, Deserialize)]
struct IdentityFile {
    format: u8,
    cluster_id: String,
    node_id: NodeId,
    name: String,
    formation: Formation,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    directory_id: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    founding: Option<FoundingEntry>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    unconfirmed: bool,
    /// See [`IdentityFile::sum`]; older directories have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    checksum: Option<u32>,
}

impl IdentityFile {
    /// Returns the CRC-32 of the other fields as compact JSON, so that corruption cannot yield a
    /// different id.
    fn sum(&mut self) -> Result<u32, String> {
        let given = self.checksum.take();
        let fields = serde_json::to_vec(self).map_err(|error| error.to_string())?;
        self.checksum = given;
        Ok(crc32fast::hash(&fields))
    }
}

/// [`Founding`] as it is on disk, with directory ids as text.
#[derive(Debug, Serialize, Deserialize)]
struct FoundingEntry {
    attempt: u64,
    founders: Vec<FounderEntry>,
}

#[derive(Debug, Serialize, Deserialize)]
struct FounderEntry {
    node_id: NodeId,
    directory_id: String,
    member: Member,
}

impl FoundingEntry {
    fn of(founding: &Founding) -> Self {
        let entry = |founder: &Founder| FounderEntry {
            node_id: founder.id,
            directory_id: founder.directory.to_string(),
            member: founder.member.clone(),
        };
        Self {
            attempt: founding.attempt,
            founders: founding.founders.iter().map(entry).collect(),
        }
    }

    fn read(self, cluster: ClusterId) -> Result<Founding, String> {
        let founder = |entry: FounderEntry| {
            Ok(Founder {
                id: entry.node_id,
                directory: entry.directory_id.parse()?,
                member: entry.member,
            })
        };
        Ok(Founding {
            cluster,
            attempt: self.attempt,
            founders: self
                .founders
                .into_iter()
                .map(founder)
                .collect::<Result<_, String>>()?,
        })
    }
}

/// [`SeekerState`] as it is on disk.
#[derive(Debug, Serialize, Deserialize)]
struct SeekingFile {
    format: u8,
    directory_id: String,
    pledged_to: String,
    attempt: u64,
    name: String,
    raft: String,
}

/// Why a directory cannot be used. Each text names the directory.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// `r#` keeps thiserror from chaining the cause, which the message already has.
    #[error("cannot use data directory `{}`: {}", path.display(), files::explain(path, r#source))]
    Io { path: PathBuf, r#source: io::Error },
    #[error("data directory `{}` is in use by another process: stop that node, or use another directory", .0.display())]
    Locked(PathBuf),
    #[error(
        "`{}` is not a Conclave data directory: it contains `{entry}`; use an empty or new directory",
        path.display()
    )]
    Foreign { path: PathBuf, entry: String },
    #[error(
        "data directory `{}` holds an unfinished restore: run conclave restore or conclave recover again",
        .0.display()
    )]
    Unfinished(PathBuf),
    #[error(
        "data directory `{}` holds a log but no {IDENTITY_FILE}: its identity is lost, so it \
         must not be used",
        .0.display()
    )]
    IdentityLost(PathBuf),
    #[error(
        "data directory `{}` belongs to node `{name}`, which was removed from cluster {cluster}: it \
         must not be used again; to rejoin as a new member, {}, and start with -join",
        path.display(),
        super::reset_advice(path)
    )]
    Removed {
        path: PathBuf,
        name: String,
        cluster: ClusterId,
    },
    #[error("{IDENTITY_FILE} in `{}` is damaged: {reason}", path.display())]
    IdentityDamaged { path: PathBuf, reason: String },
    #[error("{SEEKING_FILE} in `{}` is damaged: {reason}. The node has no data yet: start it with a new, empty directory. If its cluster already runs, you can instead {}", path.display(), super::reset_advice(path))]
    SeekingDamaged { path: PathBuf, reason: String },
    #[error(
        "data directory `{}` was written by another version: it has format {found}, this version reads {FIRST_FORMAT} to {CLUSTER_FORMAT}",
        path.display()
    )]
    OtherFormat { path: PathBuf, found: u32 },
    #[error(
        "data directory `{}` belongs to node `{found}`, not `{requested}`; \
         start it with {} or use another directory",
        path.display(),
        flag("-id", found)
    )]
    OtherName {
        path: PathBuf,
        found: String,
        requested: String,
    },
}

/// An open data directory, locked against other processes unless it is only being read.
#[derive(Debug)]
pub struct DataDirectory {
    path: PathBuf,
    /// The kernel unlocks it when the file is closed, even after SIGKILL. `None` for read-only use
    /// without a lock.
    pub(super) lock: Option<File>,
}

impl DataDirectory {
    /// Creates the directory if it is missing, and locks it.
    ///
    /// # Errors
    ///
    /// The path cannot be created, is not a directory, contains foreign files, or is locked.
    pub fn open(path: &Path) -> Result<Self, DirectoryError> {
        let io_error = |source| DirectoryError::Io {
            path: path.to_owned(),
            source,
        };
        make_durably(path).map_err(io_error)?;
        only_own_entries(path)?;
        let lock = File::options()
            .create(true)
            .truncate(false)
            .write(true)
            .read(true)
            .open(path.join(LOCK_FILE))
            .map_err(io_error)?;
        Self::locked(path, Some(lock))
    }

    /// Locks a stopped node's directory for reading, without changing it. A missing lock file means
    /// no node uses it.
    ///
    /// # Errors
    ///
    /// The directory is missing, unreadable or locked.
    pub fn open_stopped(path: &Path) -> Result<Self, DirectoryError> {
        let io_error = |source| DirectoryError::Io {
            path: path.to_owned(),
            source,
        };
        fs::read_dir(path).map_err(io_error)?;
        let lock = match File::open(path.join(LOCK_FILE)) {
            Ok(lock) => Some(lock),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(io_error(error)),
        };
        Self::locked(path, lock)
    }

    /// Opens a directory without locking it. A node may be running on it, so only the identity may
    /// be read.
    ///
    /// # Errors
    ///
    /// The directory is unreadable or contains foreign files.
    pub fn look_at(path: &Path) -> Result<Self, DirectoryError> {
        only_own_entries(path)?;
        Self::locked(path, None)
    }

    fn locked(path: &Path, lock: Option<File>) -> Result<Self, DirectoryError> {
        if let Some(lock) = &lock {
            lock.try_lock().map_err(|error| match error {
                fs::TryLockError::WouldBlock => DirectoryError::Locked(path.to_owned()),
                fs::TryLockError::Error(source) => DirectoryError::Io {
                    path: path.to_owned(),
                    source,
                },
            })?;
        }
        Ok(Self {
            path: path.to_owned(),
            lock,
        })
    }

    /// Returns the directory's path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Reads the identity; `None` if there is none yet.
    ///
    /// # Errors
    ///
    /// The identity file is damaged, has another format version, or belongs to a node other than
    /// `name`.
    pub fn identity(&self, name: Option<&str>) -> Result<Option<Identity>, DirectoryError> {
        let path = self.path.clone();
        let text = match fs::read_to_string(path.join(IDENTITY_FILE)) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                let reason = error.to_string();
                return Err(DirectoryError::IdentityDamaged { path, reason });
            }
            Err(source) => return Err(DirectoryError::Io { path, source }),
        };
        let damaged = |reason| DirectoryError::IdentityDamaged {
            path: path.clone(),
            reason,
        };
        refuse_other_format(&path, &text)?;
        let mut file: IdentityFile =
            serde_json::from_str(&text).map_err(|error| damaged(error.to_string()))?;
        if let Some(given) = file.checksum
            && given != file.sum().map_err(&damaged)?
        {
            return Err(damaged("its checksum does not match".to_owned()));
        }
        if let Some(requested) = name.filter(|requested| *requested != file.name) {
            let requested = requested.to_owned();
            return Err(DirectoryError::OtherName {
                path,
                found: file.name,
                requested,
            });
        }
        let cluster = file.cluster_id.parse().map_err(&damaged)?;
        let directory = file.directory_id.map(|text| text.parse());
        let founding = file.founding.map(|entry| entry.read(cluster));
        Ok(Some(Identity {
            format: file.format,
            cluster,
            id: file.node_id,
            name: file.name,
            formation: file.formation,
            directory: directory.transpose().map_err(&damaged)?,
            founding: founding.transpose().map_err(&damaged)?,
            unconfirmed: file.unconfirmed,
        }))
    }

    /// Records durably that the node was removed from its cluster.
    ///
    /// # Errors
    ///
    /// The identity cannot be read or written.
    pub fn mark_removed(&self) -> io::Result<()> {
        self.mark(|identity| identity.formation = Formation::Removed)
    }

    /// Records durably that the node has seen itself in a committed membership.
    ///
    /// # Errors
    ///
    /// The identity cannot be read or written.
    pub fn mark_confirmed(&self) -> io::Result<()> {
        self.mark(|identity| identity.unconfirmed = false)
    }

    /// Records durably that the directory at `path` may hold data of this format, before any is
    /// stored. An earlier version then reports another version instead of damaged files. Blocks.
    pub(super) fn raise_format(path: &Path, format: u8) -> io::Result<()> {
        let directory = Self {
            path: path.to_owned(),
            lock: None,
        };
        directory.mark(|identity| identity.format = identity.format.max(format))
    }

    fn mark(&self, change: impl FnOnce(&mut Identity)) -> io::Result<()> {
        let _alone = CHANGING_IDENTITY.lock();
        let Some(before) = self.identity(None).map_err(io::Error::other)? else {
            return Ok(());
        };
        let mut identity = before.clone();
        change(&mut identity);
        match identity == before {
            true => Ok(()),
            false => self.write_identity(&identity),
        }
    }

    /// Writes the identity durably, before Raft starts for the first time.
    ///
    /// # Errors
    ///
    /// The disk fails; then the node must not start.
    pub fn write_identity(&self, identity: &Identity) -> io::Result<()> {
        let mut file = IdentityFile {
            format: identity.format,
            cluster_id: identity.cluster.to_string(),
            node_id: identity.id,
            name: identity.name.clone(),
            formation: identity.formation,
            directory_id: identity.directory.map(|id| id.to_string()),
            founding: identity.founding.as_ref().map(FoundingEntry::of),
            unconfirmed: identity.unconfirmed,
            checksum: None,
        };
        file.checksum = Some(file.sum().map_err(io::Error::other)?);
        write_durably(&self.path, IDENTITY_FILE, &file)?;
        // The formation file is obsolete now. If a crash leaves it behind, it is ignored.
        files::discard([self.path.join(SEEKING_FILE)]);
        Ok(())
    }

    /// Reads the cluster formation state.
    ///
    /// # Errors
    ///
    /// The file is corrupt or has an unsupported format.
    pub fn seeking(&self) -> Result<Option<SeekerState>, DirectoryError> {
        let path = self.path.clone();
        let text = match fs::read_to_string(path.join(SEEKING_FILE)) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(source) => return Err(DirectoryError::Io { path, source }),
        };
        let damaged = |reason| DirectoryError::SeekingDamaged {
            path: path.clone(),
            reason,
        };
        refuse_other_format(&path, &text)?;
        let file: SeekingFile =
            serde_json::from_str(&text).map_err(|error| damaged(error.to_string()))?;
        Ok(Some(SeekerState {
            directory: file.directory_id.parse().map_err(&damaged)?,
            pledge: Pledge {
                leader: file.pledged_to.parse().map_err(&damaged)?,
                attempt: file.attempt,
                name: file.name,
                raft: file.raft,
            },
        }))
    }
}

/// Reads only the format number of a file, because another format may have other fields.
fn refuse_other_format(path: &Path, text: &str) -> Result<(), DirectoryError> {
    let fields: serde_json::Value = serde_json::from_str(text).unwrap_or_default();
    match fields["format"].as_u64() {
        Some(found) if !(FIRST_FORMAT.into()..=CLUSTER_FORMAT.into()).contains(&found) => {
            Err(DirectoryError::OtherFormat {
                path: path.to_owned(),
                found: u32::try_from(found).unwrap_or(u32::MAX),
            })
        }
        _ => Ok(()),
    }
}

/// Replaces the cluster formation state durably.
///
/// # Errors
///
/// The disk fails; then the new state must not be sent to other nodes.
pub fn write_seeking(directory: &Path, seeking: &SeekerState) -> io::Result<()> {
    let file = SeekingFile {
        format: FIRST_FORMAT,
        directory_id: seeking.directory.to_string(),
        pledged_to: seeking.pledge.leader.to_string(),
        attempt: seeking.pledge.attempt,
        name: seeking.pledge.name.clone(),
        raft: seeking.pledge.raft.clone(),
    };
    write_durably(directory, SEEKING_FILE, &file)
}

pub(super) fn rename_if_there(from: &Path, to: &Path) -> io::Result<()> {
    // Windows refuses to rename `snapshots` while a cancelled snapshot is still being written.
    match files::retry_long(|| fs::rename(from, to)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

pub(super) fn write_durably(
    directory: &Path,
    name: &str,
    content: &impl Serialize,
) -> io::Result<()> {
    let temporary = directory.join(format!("{name}.tmp"));
    let mut out = files::retry(|| File::create(&temporary))?;
    out.write_all(&serde_json::to_vec_pretty(content).map_err(io::Error::other)?)?;
    out.sync_all()?;
    files::rename(&temporary, directory.join(name))?;
    files::sync_directory(directory)
}

/// Creates a directory and its parents durably.
pub fn make_durably(path: &Path) -> io::Result<()> {
    let missing = path
        .ancestors()
        .take_while(|it| !it.as_os_str().is_empty() && !it.exists());
    let missing: Vec<_> = missing.collect();
    fs::create_dir_all(path)?;
    for made in missing {
        let parent = made.parent().filter(|it| !it.as_os_str().is_empty());
        files::sync_directory(parent.unwrap_or(Path::new(".")))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity() -> Identity {
        Identity {
            format: FIRST_FORMAT,
            cluster: ClusterId([7; 16]),
            id: 12,
            name: "node0".to_owned(),
            formation: Formation::Formed,
            directory: Some(DirectoryId([9; 16])),
            founding: Some(Founding {
                cluster: ClusterId([7; 16]),
                attempt: u64::MAX,
                founders: vec![Founder {
                    id: 12,
                    directory: DirectoryId([9; 16]),
                    member: Member::default(),
                }],
            }),
            unconfirmed: true,
        }
    }

    #[test]
    fn a_pledge_reads_back_until_there_is_an_identity() {
        let directory = tempfile::tempdir().unwrap();
        let data = DataDirectory::open(directory.path()).unwrap();
        assert_eq!(data.seeking().unwrap(), None);
        let mut seeking = SeekerState::begin(&Member::default());
        seeking.pledge.leader = DirectoryId([3; 16]);
        write_seeking(data.path(), &seeking).unwrap();
        assert_eq!(data.seeking().unwrap(), Some(seeking));
        data.write_identity(&identity()).unwrap();
        assert_eq!(data.seeking().unwrap(), None);
        fs::write(directory.path().join(SEEKING_FILE), "{").unwrap();
        let error = data.seeking().unwrap_err();
        assert!(error.to_string().contains(SEEKING_FILE), "{error}");
    }

    #[test]
    fn an_identity_reads_back_and_another_name_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let data = DataDirectory::open(directory.path()).unwrap();
        assert_eq!(data.identity(Some("node0")).unwrap(), None);
        data.write_identity(&identity()).unwrap();
        assert_eq!(data.identity(None).unwrap(), Some(identity()));
        let error = data.identity(Some("node1")).unwrap_err();
        assert!(matches!(error, DirectoryError::OtherName { .. }), "{error}");
        data.mark_removed().unwrap();
        let removed = data.identity(None).unwrap().unwrap();
        assert_eq!((removed.id, removed.formation), (12, Formation::Removed));
        assert!(removed.unconfirmed);
        data.mark_confirmed().unwrap();
        let confirmed = Identity {
            unconfirmed: false,
            ..removed
        };
        assert_eq!(data.identity(None).unwrap(), Some(confirmed));
        let text = fs::read_to_string(directory.path().join(IDENTITY_FILE)).unwrap();
        assert!(!text.contains("unconfirmed"), "{text}");
    }

    #[test]
    fn the_root_of_a_file_system_is_a_directory_like_others() {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join("lost+found")).unwrap();
        assert!(DataDirectory::open(directory.path()).is_ok());
    }

    #[test]
    fn one_flipped_bit_makes_no_other_identity() {
        let directory = tempfile::tempdir().unwrap();
        let data = DataDirectory::open(directory.path()).unwrap();
        data.write_identity(&identity()).unwrap();
        let path = directory.path().join(IDENTITY_FILE);
        let whole = fs::read(&path).unwrap();
        for bit in 0..8 * whole.len() {
            let mut damaged = whole.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            // Remove the file first: some file systems flush immediately when a file is
            // overwritten.
            fs::remove_file(&path).unwrap();
            fs::write(&path, &damaged).unwrap();
            match data.identity(Some("node0")) {
                Ok(read) => assert_eq!(read, Some(identity()), "bit {bit}"),
                Err(DirectoryError::OtherFormat { found, .. }) => {
                    assert_ne!(found, u32::from(FIRST_FORMAT))
                }
                Err(error) => {
                    let is_named = matches!(error, DirectoryError::IdentityDamaged { .. });
                    assert!(is_named, "bit {bit}: {error}");
                }
            }
        }
    }

    #[test]
    fn an_identity_without_a_checksum_is_taken() {
        let directory = tempfile::tempdir().unwrap();
        let data = DataDirectory::open(directory.path()).unwrap();
        data.write_identity(&identity()).unwrap();
        let path = directory.path().join(IDENTITY_FILE);
        let text = fs::read_to_string(&path).unwrap();
        let mut fields: serde_json::Value = serde_json::from_str(&text).unwrap();
        assert!(fields.as_object_mut().unwrap().remove("checksum").is_some());
        fs::write(&path, fields.to_string()).unwrap();
        assert_eq!(data.identity(None).unwrap(), Some(identity()));
    }

    #[test]
    fn a_second_opener_is_refused_until_the_first_is_gone() {
        let directory = tempfile::tempdir().unwrap();
        let first = DataDirectory::open(directory.path()).unwrap();
        let error = DataDirectory::open(directory.path()).unwrap_err();
        assert!(matches!(error, DirectoryError::Locked(_)), "{error}");
        drop(first);
        DataDirectory::open(directory.path()).unwrap();
    }

    #[test]
    fn history_and_what_was_set_aside_of_it_belong_here() {
        let directory = tempfile::tempdir().unwrap();
        for name in ["history", "history.broken-12", "left-1"] {
            fs::create_dir(directory.path().join(name)).unwrap();
        }
        DataDirectory::open(directory.path()).unwrap();
    }

    #[test]
    fn foreign_files_and_damaged_identities_are_refused() {
        let foreign = tempfile::tempdir().unwrap();
        fs::write(foreign.path().join("thesis.doc"), "x").unwrap();
        let error = DataDirectory::open(foreign.path()).unwrap_err();
        assert!(error.to_string().contains("thesis.doc"), "{error}");

        let damaged = tempfile::tempdir().unwrap();
        fs::write(damaged.path().join(IDENTITY_FILE), "{").unwrap();
        let error = DataDirectory::open(damaged.path())
            .unwrap()
            .identity(None)
            .unwrap_err();
        assert!(
            matches!(error, DirectoryError::IdentityDamaged { .. }),
            "{error}"
        );

        for other in [FIRST_FORMAT - 1, CLUSTER_FORMAT + 1].map(u32::from) {
            let folder = tempfile::tempdir().unwrap();
            let data = DataDirectory::open(folder.path()).unwrap();
            data.write_identity(&identity()).unwrap();
            let path = folder.path().join(IDENTITY_FILE);
            let text = fs::read_to_string(&path).unwrap().replace(
                &format!("\"format\": {FIRST_FORMAT}"),
                &format!("\"format\": {other}"),
            );
            fs::write(&path, text).unwrap();
            let error = data.identity(None).unwrap_err();
            assert!(
                matches!(error, DirectoryError::OtherFormat { found, .. } if found == other),
                "{error}"
            );
        }
    }
}
