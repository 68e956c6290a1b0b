//! The history index: an ordered map in sled, or in memory with `-inmem`.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::Bound;
use std::panic::{self, AssertUnwindSafe};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Once};
use std::time::Duration;

use conclave_base::runtime::clock;
use parking_lot::RwLock;

use super::flusher::{self, IndexFlusher};

/// Size of sled's cache, bytes. sled counts the stored size, and takes several times that in memory.
const CACHE_BYTES: u64 = 2 << 20;

/// An ordered map of byte strings. Its keys are called names, to tell them from clients' keys.
#[derive(Debug)]
pub(super) enum Index {
    Sled {
        _flusher: IndexFlusher,
        db: Arc<sled::Db>,
        path: PathBuf,
    },
    Memory(RwLock<BTreeMap<Vec<u8>, Vec<u8>>>),
}

/// Longest wait for sled to unlock a directory that was just closed.
const UNLOCK_WAIT: Duration = Duration::from_secs(5);

/// A name with its value.
type IndexPair = (Vec<u8>, Vec<u8>);

fn failed(error: sled::Error) -> io::Error {
    match error {
        sled::Error::Io(error) => error,
        sled::Error::Corruption { .. } => {
            io::Error::new(io::ErrorKind::InvalidData, error.to_string())
        }
        other => io::Error::other(other.to_string()),
    }
}

fn owned((name, value): (sled::IVec, sled::IVec)) -> IndexPair {
    (name.to_vec(), value.to_vec())
}

thread_local! {
    /// Whether a panic on this thread will be caught and converted to an error.
    static IS_GUARDED: Cell<bool> = const { Cell::new(false) };
}

/// Suppresses the message of a caught panic, because the caller logs the resulting error.
fn print_only_what_is_not_caught() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if !IS_GUARDED.get() {
                print(info);
            }
        }));
    });
}

/// Runs a function that uses sled, which can panic on corrupt data.
///
/// # Errors
///
/// Any error from `function`; a panic becomes `InvalidData`.
pub(super) fn guarded<T>(function: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    print_only_what_is_not_caught();
    let before = IS_GUARDED.replace(true);
    let result = panic::catch_unwind(AssertUnwindSafe(function));
    IS_GUARDED.set(before);
    result.unwrap_or_else(|panic| {
        let text = panic
            .downcast_ref::<String>()
            .map(String::as_str)
            .or_else(|| panic.downcast_ref::<&str>().copied())
            .unwrap_or("no message");
        let text = format!("sled panicked: {text}");
        Err(io::Error::new(io::ErrorKind::InvalidData, text))
    })
}

/// Opens sled's file. Windows syncs only a handle that can write.
fn open_for_sync(folder: &Path) -> io::Result<File> {
    File::options().write(true).open(folder.join("db"))
}

impl Index {
    /// Opens sled. May panic: use [`guarded`].
    ///
    /// # Errors
    ///
    /// The disk fails, or a file is damaged. `ResourceBusy` if the directory stays locked.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let config = sled::Config::default()
            .path(path)
            .cache_capacity(CACHE_BYTES)
            .flush_every_ms(None);
        let deadline = clock::now() + UNLOCK_WAIT;
        let db = loop {
            match config.open() {
                // A background thread of sled may hold the lock briefly after the last handle is
                // dropped. A held lock is the only error of this kind that opening returns.
                Err(sled::Error::Io(error)) if error.kind() == io::ErrorKind::Other => {
                    if clock::now() > deadline {
                        return Err(io::Error::new(io::ErrorKind::ResourceBusy, error));
                    }
                    std::thread::sleep(UNLOCK_WAIT / 100);
                }
                opened => break Arc::new(opened.map_err(failed)?),
            }
        };
        Ok(Self::Sled {
            _flusher: IndexFlusher::start(db.clone(), open_for_sync(path)?)?,
            db,
            path: path.to_owned(),
        })
    }

    pub(super) fn in_memory() -> Self {
        Self::Memory(RwLock::default())
    }

    pub(super) fn get(&self, name: &[u8]) -> io::Result<Option<Vec<u8>>> {
        match self {
            Self::Sled { db, .. } => Ok(db.get(name).map_err(failed)?.map(|value| value.to_vec())),
            Self::Memory(map) => Ok(map.read().get(name).cloned()),
        }
    }

    /// Returns the first entry in `from..=to`.
    pub(super) fn first(&self, from: &[u8], to: &[u8]) -> io::Result<Option<IndexPair>> {
        if from > to {
            return Ok(None);
        }
        match self {
            Self::Sled { db, .. } => {
                let found = db.range(from..=to).next();
                Ok(found.transpose().map_err(failed)?.map(owned))
            }
            Self::Memory(map) => Ok(map
                .read()
                .range::<[u8], _>(between(from, to))
                .next()
                .map(copied)),
        }
    }

    /// Returns the last entry in `from..=to`.
    pub(super) fn last(&self, from: &[u8], to: &[u8]) -> io::Result<Option<IndexPair>> {
        if from > to {
            return Ok(None);
        }
        match self {
            Self::Sled { db, .. } => {
                let found = db.range(from..=to).next_back();
                Ok(found.transpose().map_err(failed)?.map(owned))
            }
            Self::Memory(map) => {
                let map = map.read();
                Ok(map
                    .range::<[u8], _>(between(from, to))
                    .next_back()
                    .map(copied))
            }
        }
    }

    pub(super) fn insert(&self, name: &[u8], value: &[u8]) -> io::Result<()> {
        match self {
            Self::Sled { db, .. } => {
                db.insert(name, value).map_err(failed)?;
            }
            Self::Memory(map) => {
                map.write().insert(name.to_vec(), value.to_vec());
            }
        }
        Ok(())
    }

    pub(super) fn remove(&self, name: &[u8]) -> io::Result<()> {
        match self {
            Self::Sled { db, .. } => {
                db.remove(name).map_err(failed)?;
            }
            Self::Memory(map) => {
                map.write().remove(name);
            }
        }
        Ok(())
    }

    /// Makes the index durable. sled's own flush syncs neither file metadata nor the drive's cache.
    pub(super) fn sync(&self) -> io::Result<()> {
        if let Self::Sled { db, path, .. } = self {
            flusher::flush(db).map_err(failed)?;
            open_for_sync(path)?.sync_all()?;
        }
        Ok(())
    }

    /// Returns the size on disk or in memory, bytes.
    pub(super) fn size(&self) -> io::Result<u64> {
        match self {
            Self::Sled { db, .. } => db.size_on_disk().map_err(failed),
            Self::Memory(map) => {
                let map = map.read();
                let sizes = map.iter().map(|(name, value)| name.len() + value.len());
                Ok(sizes.sum::<usize>() as u64)
            }
        }
    }
}

fn between<'a>(from: &'a [u8], to: &'a [u8]) -> (Bound<&'a [u8]>, Bound<&'a [u8]>) {
    (Bound::Included(from), Bound::Included(to))
}

fn copied((name, value): (&Vec<u8>, &Vec<u8>)) -> IndexPair {
    (name.clone(), value.clone())
}
