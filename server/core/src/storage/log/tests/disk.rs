//! Records the log's calls to the file system, and derives what a power cut could leave of them.
//!
//! Each unsynced sector, length and change of the folder survives or not, whatever the others do. Only
//! appended bytes survive as a prefix: a real file system reports the rest as holes. A new file may
//! be lost until both the file and its folder are synced. A rename over a file leaves one of the two.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::panic::Location;
use std::path::Path;

use conclave_test_support::Random;

use super::FolderImage;
use super::sync_sites::SyncSite;
use crate::storage::log::files::SECTOR_BYTES;

#[derive(Debug, Clone)]
pub(in crate::storage::log) enum DiskCall {
    Create,
    Write(usize, Vec<u8>),
    SetLength(usize),
    Sync,
    Rename(String),
    Remove,
    SyncFolder,
    SyncParent,
}

thread_local! {
    /// The disks of this thread have room only for the log's own files.
    pub(in crate::storage::log) static IS_NEARLY_FULL: Cell<bool> = const { Cell::new(false) };
    static CALLS: RefCell<Option<Vec<(String, DiskCall)>>> = const { RefCell::new(None) };
    static DROPPED: RefCell<Option<SyncSite>> = const { RefCell::new(None) };
}

/// From now on, the syncs of this one line do not reach the disks of this thread.
pub(super) fn drop_syncs_of(site: SyncSite) {
    DROPPED.set(Some(site));
}

#[track_caller]
pub(in crate::storage::log) fn observe(path: &Path, call: impl FnOnce() -> DiskCall) {
    let caller = Location::caller();
    if DROPPED.with_borrow(|site| site.as_ref().is_some_and(|it| it.is_at(caller))) {
        return;
    }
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
    was_never_synced: bool,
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

    fn after_power_cut(&self, random: &mut Random) -> Vec<u8> {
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
    /// The files that a rename has replaced.
    replaced: BTreeSet<usize>,
    /// Until then, a power cut may take the whole folder.
    is_parent_synced: bool,
}

impl ModelDisk {
    pub(super) fn with(image: FolderImage) -> Self {
        let names: BTreeMap<_, _> = image.keys().cloned().zip(0..).collect();
        Self {
            files: image.into_values().map(ModelFile::synced).collect(),
            synced_names: names.clone(),
            replaced: BTreeSet::new(),
            is_parent_synced: true,
            names,
        }
    }

    fn file(&mut self, name: &str) -> &mut ModelFile {
        let position = self.names.entry(name.to_owned()).or_insert_with(|| {
            self.files.push(ModelFile {
                was_never_synced: true,
                ..ModelFile::synced(Vec::new())
            });
            self.files.len() - 1
        });
        &mut self.files[*position]
    }

    pub(super) fn apply(&mut self, name: &str, call: DiskCall) {
        match call {
            DiskCall::Create => {
                self.file(name);
            }
            DiskCall::Write(offset, bytes) => self.file(name).write(offset, &bytes),
            DiskCall::SetLength(length) => {
                let mut bytes = self.file(name).current();
                bytes.resize(length, 0);
                self.file(name).versions.push(bytes);
            }
            DiskCall::Sync => *self.file(name) = ModelFile::synced(self.file(name).current()),
            DiskCall::Rename(new) => {
                let position = self.names.remove(name).unwrap();
                self.replaced.extend(self.names.insert(new, position));
            }
            DiskCall::Remove => drop(self.names.remove(name)),
            DiskCall::SyncFolder => self.synced_names = self.names.clone(),
            DiskCall::SyncParent => self.is_parent_synced = true,
        }
    }

    pub(super) fn after_kill(&self) -> FolderImage {
        self.names
            .iter()
            .map(|(name, position)| (name.clone(), self.files[*position].current()))
            .collect()
    }

    pub(super) fn after_power_cut(&self, random: &mut Random) -> FolderImage {
        let mut image = FolderImage::new();
        if !self.is_parent_synced && random.below(2) == 0 {
            return image;
        }
        for (name, position) in self.synced_names.iter().chain(&self.names) {
            let file = &self.files[*position];
            let is_durable = !file.was_never_synced
                && (self.names.get(name) == self.synced_names.get(name)
                    || self.replaced.contains(position));
            if is_durable || random.below(2) == 0 {
                image.insert(name.clone(), file.after_power_cut(random));
            }
        }
        image
    }
}
