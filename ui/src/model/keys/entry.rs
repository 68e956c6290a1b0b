//! One key or subfolder of a folder, as pages and changes describe it.

use conclave_shared::KeyPage;

use super::KeyUpdate;
use crate::model::key_id;

/// A key or a folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TreeEntry {
    /// The key's id, or the folder's whole prefix with the delimiter.
    pub name: String,
    pub what: EntryKind,
}

/// An entry's type and metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EntryKind {
    Key {
        revision: u64,
    },
    Folder {
        count: u64,
        /// True if the folder has more than `count` keys.
        is_capped: bool,
        /// Revision at which the node counted the keys. Only later changes adjust the count.
        at: u64,
    },
}

pub(super) fn key_after(now: Option<EntryKind>, change: &KeyUpdate) -> Option<EntryKind> {
    match now {
        Some(EntryKind::Key { revision }) if revision >= change.revision => now,
        _ => (!change.is_gone).then_some(EntryKind::Key {
            revision: change.revision,
        }),
    }
}

pub(super) fn folder_after(now: Option<EntryKind>, change: &KeyUpdate) -> Option<EntryKind> {
    let (count, is_capped, at) = match now {
        Some(EntryKind::Folder {
            count,
            is_capped,
            at,
        }) => (count, is_capped, at),
        _ => (0, false, 0),
    };
    if change.revision <= at {
        return now;
    }
    let count = match (is_capped, change.is_gone, change.is_new) {
        (false, true, _) => count.saturating_sub(1),
        (false, false, true) => count + 1,
        _ => count,
    };
    (count > 0).then_some(EntryKind::Folder {
        count,
        is_capped,
        at,
    })
}

/// Merges a page's keys and folders, which are each sorted in byte order.
pub(super) fn entries_of(page: KeyPage) -> Vec<TreeEntry> {
    let at = page.revision;
    let mut entries: Vec<TreeEntry> = Vec::with_capacity(page.keys.len() + page.folders.len());
    entries.extend(page.keys.into_iter().map(|line| TreeEntry {
        name: key_id::of_record(&line),
        what: EntryKind::Key {
            revision: line.mod_revision,
        },
    }));
    entries.extend(page.folders.into_iter().map(|folder| TreeEntry {
        name: folder.prefix,
        what: EntryKind::Folder {
            count: folder.count,
            is_capped: folder.capped,
            at,
        },
    }));
    entries.sort_unstable_by(|one, other| key_id::order(&one.name, &other.name));
    entries
}

/// Returns the smallest name that can follow an entry; none when there can be no such name.
pub(super) fn after(entry: &TreeEntry) -> Option<String> {
    match entry.what {
        EntryKind::Key { .. } => key_id::after(&entry.name),
        EntryKind::Folder { .. } => key_id::after_prefix(&entry.name),
    }
}
