//! Records the log's calls to the file system, and derives what a power cut could leave of them.
//!
//! Each unsynced sector, length and change of the folder survives or not, whatever the others do. Only
//! appended bytes survive as a prefix: a real file system reports the rest as holes.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;

use super::FolderImage;
use crate::storage::log::files::SECTOR_BYTES;
use crate::util::testing::Xorshift;

#[derive(Debug, Clone)]
pub(in crate::storage::log) enum DiskCall {
    Write(usize, Vec<u8>),
    SetLength(usize),
    Sync,
    Rename(String),
    Remove,
    SyncFolder,
}

thread_local! {
    static CALLS: RefCell<Option<Vec<(String, DiskCall)>>> = const { RefCell::new(None) };
}

pub(in crate::storage::log) fn observe(path: &Path, call: impl FnOnce() -> DiskCall) {
    CALLS.with_borrow_mut(|calls| {
        if let Some(calls) = calls {
            calls.push((
                path.file_name().unwrap().to_str().unwrap().to_owned(),
                call(),
            ));
        }
    });
}

/// Returns the result of `work`, and its calls with their files' names.
pub(super) fn calls_of<T>(work: impl FnOnce() -> T) -> (T, Vec<(String, DiskCall)>) {
    CALLS.set(Some(Vec::new()));
    (work(), CALLS.take().unwrap())
}

#[derive(Debug, Default, Clone)]
struct ModelFile {
    /// The synced contents, and the contents after each later call.
    versions: Vec<Vec<u8>>,
    /// Where unsynced writes end beyond the synced length. A file system may store such a length.
    write_ends: Vec<usize>,
    /// The offset from which bytes were appended since the sync.
    appended_from: Option<usize>,
}

impl ModelFile {
    fn synced(bytes: Vec<u8>) -> Self {
        Self {
            versions: vec![bytes],
            ..Self::default()
        }
    }

    fn current(&self) -> Vec<u8> {
        self.versions.last().unwrap().clone()
    }

    fn write(&mut self, offset: usize, written: &[u8]) {
        let (mut bytes, end) = (self.current(), offset + written.len());
        if end > bytes.len() {
            self.appended_from.get_or_insert(bytes.len());
            bytes.resize(end, 0);
        }
        self.write_ends
            .extend((end > self.versions[0].len()).then_some(end));
        bytes[offset..end].copy_from_slice(written);
        self.versions.push(bytes);
    }

    fn after_power_cut(&self, random: &mut Xorshift) -> Vec<u8> {
        if let Some(from) = self.appended_from {
            let mut bytes = self.current();
            bytes.truncate(from + random.below(bytes.len().saturating_sub(from) + 1));
            return bytes;
        }
        let lengths = Vec::from_iter(
            self.versions
                .iter()
                .map(Vec::len)
                .chain(self.write_ends.clone()),
        );
        let mut bytes = vec![0; lengths[random.below(lengths.len())]];
        for (number, sector) in bytes.chunks_mut(SECTOR_BYTES).enumerate() {
            let version = &self.versions[random.below(self.versions.len())];
            let source = version.get(number * SECTOR_BYTES..).unwrap_or_default();
            let size = source.len().min(sector.len());
            sector[..size].copy_from_slice(&source[..size]);
        }
        bytes
    }
}

#[derive(Debug, Default)]
pub(super) struct ModelDisk {
    files: Vec<ModelFile>,
    /// The names with their positions in `files`: now, and at the last sync of the folder.
    names: BTreeMap<String, usize>,
    synced_names: BTreeMap<String, usize>,
}

impl ModelDisk {
    pub(super) fn with(image: FolderImage) -> Self {
        let names: BTreeMap<_, _> = image.keys().cloned().zip(0..).collect();
        Self {
            files: image.into_values().map(ModelFile::synced).collect(),
            synced_names: names.clone(),
            names,
        }
    }

    fn file(&mut self, name: &str) -> &mut ModelFile {
        let position = self.names.entry(name.to_owned()).or_insert_with(|| {
            self.files.push(ModelFile::synced(Vec::new()));
            self.files.len() - 1
        });
        &mut self.files[*position]
    }

    pub(super) fn apply(&mut self, name: &str, call: DiskCall) {
        match call {
            DiskCall::Write(offset, bytes) => self.file(name).write(offset, &bytes),
            DiskCall::SetLength(length) => {
                let mut bytes = self.file(name).current();
                bytes.resize(length, 0);
                self.file(name).versions.push(bytes);
            }
            DiskCall::Sync => *self.file(name) = ModelFile::synced(self.file(name).current()),
            DiskCall::Rename(new) => {
                let position = self.names.remove(name).unwrap();
                self.names.insert(new, position);
            }
            DiskCall::Remove => drop(self.names.remove(name)),
            DiskCall::SyncFolder => self.synced_names = self.names.clone(),
        }
    }

    pub(super) fn after_kill(&self) -> FolderImage {
        self.names
            .iter()
            .map(|(name, position)| (name.clone(), self.files[*position].current()))
            .collect()
    }

    pub(super) fn after_power_cut(&self, random: &mut Xorshift) -> FolderImage {
        let mut image = FolderImage::new();
        for (name, position) in self.synced_names.iter().chain(&self.names) {
            if self.names.get(name) == self.synced_names.get(name) || random.below(2) == 0 {
                image.insert(name.clone(), self.files[*position].after_power_cut(random));
            }
        }
        image
    }
}
