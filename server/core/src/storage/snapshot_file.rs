//! The snapshot format: `[length u32][crc32 u32][record]` repeated, the header first.
//!
//! A file is valid only if all checksums match, the record counts match the header, there is no
//! trailing data, and the rebuilt state has the header's hash. A truncated or corrupt file is
//! therefore never loaded.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use conclave_base::platform::files::FileExt as _;
use conclave_base::runtime;
use conclave_shared::api::access::SecurityMode;
use conclave_state::{
    ChangeSet, Key, Lease, LeaseId, Lock, LockName, Record, Requests, SettledRequest, State,
};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::PublishedState;
use super::codec;
use super::snapshot_header::SnapshotHeader;
use crate::events::Tail;
use crate::raft::SnapshotMeta;

/// Maximum record length; anything longer is corrupt. A request and a stored change set are each at
/// most 8 MiB.
const RECORD_BYTES: u32 = 16 << 20;
const BUFFER_BYTES: usize = 1 << 20;
/// Number of keys that are restored together.
const KEYS_PER_BATCH: usize = 512;

/// An open, complete snapshot. It stays readable after a newer snapshot has replaced it.
#[derive(Debug, Clone)]
pub struct SnapshotFile {
    /// The file's path; `None` for an in-memory snapshot.
    pub(super) path: Option<PathBuf>,
    pub(super) file: Arc<File>,
    pub bytes: u64,
    /// Deletes the temporary file when the last clone is dropped, unless it was renamed.
    pub(super) unfinished: Option<Arc<PartialFile>>,
    /// See [`Self::load`].
    pub(super) loaded: Arc<Mutex<Option<(SnapshotMeta, Contents)>>>,
}

/// Deletes a `.tmp` file on drop, unless it was renamed. Never deletes a complete snapshot.
#[derive(Debug)]
pub(super) struct PartialFile(pub(super) PathBuf);

impl Drop for PartialFile {
    fn drop(&mut self) {
        if self
            .0
            .extension()
            .is_some_and(|extension| extension == "tmp")
        {
            // If this fails, the file is deleted at the next start.
            drop(std::fs::remove_file(&self.0));
        }
    }
}

impl SnapshotFile {
    /// Opens a file without verifying it.
    ///
    /// # Errors
    ///
    /// The file cannot be opened.
    pub fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        Ok(Self {
            path: Some(path.to_owned()),
            bytes: file.metadata()?.len(),
            file: Arc::new(file),
            unfinished: None,
            loaded: Arc::default(),
        })
    }

    /// Returns whether this process has written or received the file: it has a temporary name, or
    /// is in memory.
    pub(super) const fn is_new(&self) -> bool {
        self.unfinished.is_some() || self.path.is_none()
    }

    /// Reads a received snapshot into memory, and returns its log position. That shortens the
    /// installation, during which Raft answers no heartbeat. Blocks.
    ///
    /// # Errors
    ///
    /// The snapshot is damaged or was cut off, or the disk fails.
    pub fn load(&self, replaced: &PublishedState) -> io::Result<SnapshotMeta> {
        // The second state needs the memory of slow backups.
        replaced.read(|view| replaced.backups.count_all(&view.state));
        let (meta, contents) = self.read()?;
        *self.loaded.lock() = Some((meta.clone(), contents));
        Ok(meta)
    }

    /// Reads and verifies the whole snapshot. Blocks.
    pub(super) fn read(&self) -> io::Result<(SnapshotMeta, Contents)> {
        read(from_start(&self.file)).map_err(|error| self.with_name(error))
    }

    /// As [`Self::read`], but lets other tasks run between the keys. Each read of the file blocks.
    pub(super) async fn read_yielding(&self) -> io::Result<(SnapshotMeta, Contents)> {
        let read = async {
            let mut reader = SnapshotReader::open(from_start(&self.file))?;
            while reader.read_keys()? {
                runtime::yield_now().await;
            }
            reader.finish()
        };
        read.await.map_err(|error| self.with_name(error))
    }

    pub(super) fn with_name(&self, error: io::Error) -> io::Error {
        match &self.path {
            None => error,
            Some(path) => {
                codec::reworded(&error, format!("snapshot `{}`: {error}", path.display()))
            }
        }
    }

    /// Reads up to `buffer.len()` bytes at a position; 0 means the end.
    ///
    /// # Errors
    ///
    /// The disk fails.
    pub fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.file.read_at(buffer, position)
    }

    /// Verifies all checksums and returns the snapshot's log position. Blocks.
    ///
    /// # Errors
    ///
    /// The snapshot is damaged or was cut off, or the disk fails.
    pub fn verify(&self) -> io::Result<SnapshotMeta> {
        let header = verify(from_start(&self.file), |_, _| Ok(()));
        Ok(header.map_err(|error| self.with_name(error))?.meta)
    }
}

/// Reads a shared file from its beginning without moving the shared file offset.
struct OffsetReader<'a> {
    file: &'a File,
    position: u64,
}

const fn from_start(file: &File) -> OffsetReader<'_> {
    OffsetReader { file, position: 0 }
}

impl Read for OffsetReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read_at(buffer, self.position)?;
        self.position += read as u64;
        Ok(read)
    }
}

/// A snapshot's contents, without its log position.
#[derive(Debug)]
pub(super) struct Contents {
    pub(super) state: State,
    pub(super) requests: Requests,
    /// Revision after which `tail` has every change.
    pub(super) floor: u64,
    pub(super) tail: Vec<ChangeSet>,
}

fn put_all(out: &mut impl Write, values: impl Iterator<Item: Serialize>) -> io::Result<()> {
    let mut record = Vec::new();
    for value in values {
        codec::encode_into(&value, &mut record)?;
        put_record(out, &record)?;
    }
    Ok(())
}

fn put_record(out: &mut impl Write, record: &[u8]) -> io::Result<()> {
    let length = u32::try_from(record.len()).map_err(io::Error::other)?;
    if length > RECORD_BYTES {
        // Otherwise an unreadable snapshot would replace a readable one.
        let message = format!("a record of {length} bytes is too long for a snapshot");
        return Err(io::Error::other(message));
    }
    out.write_all(&length.to_be_bytes())?;
    out.write_all(&crc32fast::hash(record).to_be_bytes())?;
    out.write_all(record)
}

fn take<T: DeserializeOwned>(input: &mut impl Read, buffer: &mut Vec<u8>) -> io::Result<T> {
    take_record(input, buffer)?;
    codec::decode(buffer)
}

fn read_header(input: &mut impl Read, buffer: &mut Vec<u8>) -> io::Result<SnapshotHeader> {
    take_record(input, buffer)?;
    SnapshotHeader::decode(buffer)
}

/// Reads one record into `buffer` and checks its checksum.
fn take_record(input: &mut impl Read, buffer: &mut Vec<u8>) -> io::Result<()> {
    let (mut length, mut checksum) = ([0; 4], [0; 4]);
    input.read_exact(&mut length)?;
    input.read_exact(&mut checksum)?;
    let length = u32::from_be_bytes(length);
    if length > RECORD_BYTES {
        return Err(codec::invalid(format!("invalid record length {length}")));
    }
    buffer.clear();
    input.take(u64::from(length)).read_to_end(buffer)?;
    if buffer.len() as u64 != u64::from(length) {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    if crc32fast::hash(buffer).to_be_bytes() != checksum {
        return Err(codec::invalid(
            "a record's checksum does not match".to_owned(),
        ));
    }
    Ok(())
}

/// Writes a state with its log position.
pub(super) fn write(
    out: impl Write,
    meta: &SnapshotMeta,
    state: &State,
    requests: &Requests,
    tail: &Tail,
) -> io::Result<()> {
    write_backup(out, meta, state, requests, tail, SecurityMode::Open)
}

/// As [`write`], and records whether the cluster is secured. With `-securing`, it is not yet.
pub(super) fn write_backup(
    out: impl Write,
    meta: &SnapshotMeta,
    state: &State,
    requests: &Requests,
    tail: &Tail,
    security: SecurityMode,
) -> io::Result<()> {
    let mut out = BufWriter::with_capacity(BUFFER_BYTES, out);
    let header = SnapshotHeader::of(meta, state, requests, tail, security);
    put_record(&mut out, &header.encode()?)?;
    let quotas = state.quotas().iter();
    put_all(&mut out, quotas.map(|it| (it.prefix, it.limit_bytes)))?;
    put_all(&mut out, state.from(""))?;
    put_all(&mut out, requests.iter())?;
    put_all(&mut out, state.locks().from(""))?;
    put_all(&mut out, state.leases().from(LeaseId(0)))?;
    put_all(&mut out, tail.entries.iter().map(|entry| entry.set()))?;
    out.flush()
}

/// Reads only the log position and membership.
pub(super) fn read_meta(file: &File) -> io::Result<SnapshotMeta> {
    let mut input = BufReader::new(from_start(file));
    Ok(read_header(&mut input, &mut Vec::new())?.meta)
}

/// The kinds of records that follow the header, in the order of the file.
#[derive(Debug, Clone, Copy)]
pub(super) enum SnapshotSection {
    Quotas,
    Keys,
    Requests,
    Locks,
    Leases,
    Changes,
}

/// Checks every record's checksum and the record count, without building the state. `visit` gets
/// each encoded record.
pub(super) fn verify(
    input: impl Read,
    mut visit: impl FnMut(SnapshotSection, &[u8]) -> io::Result<()>,
) -> io::Result<SnapshotHeader> {
    let mut input = BufReader::with_capacity(BUFFER_BYTES, input);
    let mut buffer = Vec::new();
    let header = read_header(&mut input, &mut buffer)?;
    for (section, records) in [
        (SnapshotSection::Quotas, header.sharing_fields.quotas),
        (SnapshotSection::Keys, header.keys),
        (SnapshotSection::Requests, header.requests),
        (SnapshotSection::Locks, header.locks),
        (SnapshotSection::Leases, header.lease_fields.leases),
        (SnapshotSection::Changes, header.changes),
    ] {
        for _ in 0..records {
            take_record(&mut input, &mut buffer)?;
            visit(section, &buffer)?;
        }
    }
    nothing_follows(&mut input)?;
    Ok(header)
}

fn nothing_follows(input: &mut impl Read) -> io::Result<()> {
    match input.read(&mut [0])? {
        0 => Ok(()),
        _ => Err(codec::invalid(
            "extra bytes follow the last record".to_owned(),
        )),
    }
}

/// Reads and verifies a whole snapshot.
pub(super) fn read(input: impl Read) -> io::Result<(SnapshotMeta, Contents)> {
    SnapshotReader::open(input)?.finish()
}

/// A snapshot that is being read, some keys at a time.
pub(super) struct SnapshotReader<R> {
    input: BufReader<R>,
    buffer: Vec<u8>,
    pub(super) header: SnapshotHeader,
    state: State,
    unread_keys: u64,
}

impl<R: Read> SnapshotReader<R> {
    pub(super) fn open(input: R) -> io::Result<Self> {
        let mut input = BufReader::with_capacity(BUFFER_BYTES, input);
        let mut buffer = Vec::new();
        let header = read_header(&mut input, &mut buffer)?;
        let mut state = header.empty_state();
        for _ in 0..header.sharing_fields.quotas {
            let (prefix, limit_bytes): (String, u64) = take(&mut input, &mut buffer)?;
            state.restore_quota(&prefix, limit_bytes);
        }
        Ok(Self {
            input,
            buffer,
            state,
            unread_keys: header.keys,
            header,
        })
    }

    /// Reads up to [`KEYS_PER_BATCH`] keys. Returns true if more keys follow.
    fn read_keys(&mut self) -> io::Result<bool> {
        let mut keys: Vec<(Key, Arc<Record>)> = Vec::with_capacity(KEYS_PER_BATCH);
        while self.unread_keys > 0 && keys.len() < KEYS_PER_BATCH {
            let (key, record) = take(&mut self.input, &mut self.buffer)?;
            keys.push((key, Arc::new(record)));
            self.unread_keys -= 1;
        }
        self.state.restore_keys(&keys);
        Ok(self.unread_keys > 0)
    }

    /// Reads the remaining records, and checks the state against the header's hash.
    pub(super) fn finish(mut self) -> io::Result<(SnapshotMeta, Contents)> {
        while self.read_keys()? {}
        let (mut input, mut buffer) = (self.input, self.buffer);
        let (header, mut state) = (self.header, self.state);
        let mut requests = Requests::restore(header.forgotten, header.requests);
        for _ in 0..header.requests {
            let settled: SettledRequest = take(&mut input, &mut buffer)?;
            requests.restore_entry(settled);
        }
        for _ in 0..header.locks {
            let (name, lock): (LockName, Lock) = take(&mut input, &mut buffer)?;
            state.restore_lock(&name, lock);
        }
        for _ in 0..header.lease_fields.leases {
            let (id, lease): (LeaseId, Lease) = take(&mut input, &mut buffer)?;
            state.restore_lease(id, lease);
        }
        let mut tail = Vec::new();
        for _ in 0..header.changes {
            tail.push(take(&mut input, &mut buffer)?);
        }
        nothing_follows(&mut input)?;
        let hash = state.hash().wrapping_add(requests.hash());
        if (state.len() as u64, hash) != (header.keys, header.hash) {
            return Err(codec::invalid(
                "the records do not match the header's hash".to_owned(),
            ));
        }
        let contents = Contents {
            state,
            requests,
            floor: header.floor,
            tail,
        };
        Ok((header.meta, contents))
    }
}
