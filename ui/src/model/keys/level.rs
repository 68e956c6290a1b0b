//! The loaded entries of one folder.
//!
//! Pages are read in sequence, each at the node's revision at that time. Events keep them
//! consistent: each range records the revision it was read at, so later changes are applied and
//! earlier ones ignored. Invariant: between requests, the entries from `Level::floor` to
//! `Level::edge` match the node at the last event's revision.

use conclave_shared::KeyPage;
use std::{collections::BTreeMap, mem};

use super::{
    KeyUpdate,
    entry::{EntryKind, TreeEntry, after, entries_of, folder_after, key_after},
};
use crate::model::key_id;

/// Up to this many changes are inserted one by one; more are merged in one pass.
const MAX_SINGLE_INSERTS: usize = 8;

/// Entries loaded before the user has to ask for more.
pub const FIRST_READ_ENTRIES: usize = 200_000;
/// A wanted entry that is not among this many is listed without those before it.
const MAX_SEEK_ENTRIES: usize = 1_000;
/// Up to this many entries, subfolders are shown first. A longer listing grows page by page, in byte order.
const MAX_GROUPED_ENTRIES: usize = 500;

/// The entries of one folder.
#[derive(Debug, Clone)]
pub struct Level {
    prefix: String,
    delimiter: String,
    entries: Vec<TreeEntry>,
    /// Number of keys covered by the loaded entries.
    loaded: u64,
    /// The start name and read revision of each range, in order.
    spans: Vec<(String, u64)>,
    /// Where the listing starts; empty unless earlier entries were skipped.
    floor: String,
    /// The name of an entry that the listing has yet to reach.
    wanted: Option<String>,
    /// Where the next page starts; none when all is read.
    next: Option<String>,
    /// Exclusive upper bound of the shown entries, if any. Differs from `next` during a reload.
    edge: Option<String>,
    /// Total number of keys under the prefix, and the revision of that count.
    count: Option<(u64, u64)>,
    /// While a page is loading: its request number, and the changes received since the request.
    meanwhile: Option<(u64, Vec<KeyUpdate>)>,
    /// Entry count at which loading pauses.
    most: usize,
    /// Why the last page could not be read.
    failure: Option<String>,
}

impl Level {
    /// Creates a level with no entries loaded.
    #[must_use]
    pub fn new(prefix: &str, delimiter: &str) -> Self {
        Self {
            prefix: prefix.to_owned(),
            delimiter: delimiter.to_owned(),
            entries: Vec::new(),
            loaded: 0,
            spans: Vec::new(),
            floor: String::new(),
            wanted: None,
            next: Some(String::new()),
            edge: Some(String::new()),
            count: None,
            meanwhile: None,
            most: FIRST_READ_ENTRIES,
            failure: None,
        }
    }

    #[must_use]
    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    #[must_use]
    pub fn entries(&self) -> &[TreeEntry] {
        &self.entries
    }

    /// Returns whether the entries before the loaded ones were skipped.
    #[must_use]
    pub fn has_earlier(&self) -> bool {
        !self.floor.is_empty()
    }

    /// Returns whether the entries are loaded up to the last one.
    #[must_use]
    pub const fn is_whole(&self) -> bool {
        self.edge.is_none()
    }

    /// Returns the total key count, including subfolders; `None` before the first page.
    #[must_use]
    pub fn count(&self) -> Option<u64> {
        self.count.map(|(count, _)| count)
    }

    #[must_use]
    pub fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    /// Returns whether loading is paused until the user asks for more.
    #[must_use]
    pub fn is_held(&self) -> bool {
        // A reload goes on until it has replaced all entries.
        self.next.is_some() && self.next == self.edge && self.entries.len() >= self.most
    }

    /// Raises the entry limit so that loading resumes.
    pub fn read_on(&mut self) {
        self.most = self.entries.len() + FIRST_READ_ENTRIES;
    }

    /// Makes the listing reach an entry, without loading many entries before it.
    pub fn want(&mut self, name: &str) {
        self.wanted = Some(name.to_owned());
    }

    /// Discards the entries, and lists from `start`. Unless that is empty, loading pauses after one page.
    pub fn list_from(&mut self, start: &str) {
        *self = Self {
            floor: start.to_owned(),
            next: Some(start.to_owned()),
            edge: Some(start.to_owned()),
            count: self.count,
            most: if start.is_empty() {
                FIRST_READ_ENTRIES
            } else {
                1
            },
            ..Self::new(&self.prefix, &self.delimiter)
        };
    }

    /// Moves the listing if the next pages would not reach the wanted entry soon.
    fn approach(&mut self) {
        let Some(name) = self.wanted.take() else {
            return;
        };
        if is_before(&name, &self.floor) {
            self.list_from("");
        }
        if self.covers(&name) {
            return;
        }
        if self.entries.len() > MAX_SEEK_ENTRIES || self.is_held() {
            self.list_from(&name);
        } else {
            self.wanted = Some(name);
        }
    }

    /// Returns whether a name is within the loaded range.
    fn covers(&self, name: &str) -> bool {
        let edge = self.edge.as_deref();
        !is_before(name, &self.floor) && edge.is_none_or(|edge| is_before(name, edge))
    }

    /// Returns the number of loaded keys, plus the key counts of the loaded subfolders.
    #[must_use]
    pub const fn loaded(&self) -> u64 {
        self.loaded
    }

    fn sum_up(&mut self) {
        let keys = |entry: &TreeEntry| match entry.what {
            EntryKind::Key { .. } => 1,
            EntryKind::Folder { count, .. } => count,
        };
        self.loaded = self.entries.iter().map(keys).sum();
    }

    /// Returns the level's entry count: exact if fully loaded or flat, otherwise an upper bound.
    /// `None` if unknown.
    #[must_use]
    pub fn size(&self) -> Option<usize> {
        if self.has_earlier() {
            return None;
        }
        if self.is_whole() {
            return Some(self.entries.len());
        }
        let rest = self.count()?.saturating_sub(self.loaded());
        Some(self.entries.len() + usize::try_from(rest).unwrap_or(usize::MAX / 2))
    }

    /// Starts page request `number` and returns its start key; `None` if no page is due.
    pub fn begin(&mut self, number: u64) -> Option<String> {
        if self.meanwhile.is_some() || self.failure.is_some() {
            return None;
        }
        self.approach();
        if self.is_held() {
            return None;
        }
        let start = self.next.clone()?;
        self.meanwhile = Some((number, Vec::new()));
        Some(start)
    }

    /// Notes that the page could not be read.
    pub fn fail(&mut self, number: u64, why: String) {
        if self
            .meanwhile
            .as_ref()
            .is_some_and(|(pending, _)| *pending == number)
        {
            self.meanwhile = None;
            self.failure = Some(why);
        }
    }

    /// Forgets the failure, so that the page is read again.
    pub fn retry(&mut self) {
        self.failure = None;
    }

    /// Reloads from the start; existing entries stay until they are replaced.
    pub fn refresh(&mut self) {
        self.next = Some(self.floor.clone());
        self.meanwhile = None;
        self.failure = None;
    }

    /// Stores the page requested by [`Level::begin`]. Responses to superseded requests are ignored.
    pub fn put_page(&mut self, number: u64, page: KeyPage) {
        let (Some((pending, _)), Some(start)) = (&self.meanwhile, self.next.clone()) else {
            return;
        };
        if *pending != number {
            return;
        }
        let (_, meanwhile) = self.meanwhile.take().unwrap_or_default();
        let (revision, count, is_last) = (page.revision, page.count, page.next.is_none());
        let fresh = entries_of(page);
        let next = match fresh.last() {
            Some(last) if !is_last => after(last),
            _ => None,
        };
        self.splice(&start, next.as_deref(), fresh, revision);
        if let Some(count) = count {
            self.count = Some((count, revision));
            for change in &meanwhile {
                self.recount(change);
            }
        }
        let is_beyond = |(edge, next)| is_before(edge, next);
        if next.is_none()
            || self
                .edge
                .as_deref()
                .zip(next.as_deref())
                .is_some_and(is_beyond)
        {
            self.edge.clone_from(&next);
        }
        let is_in_page = |change: &&KeyUpdate| {
            let (name, _) = self.entry_name(&change.key);
            !is_before(name, &start) && next.as_deref().is_none_or(|next| is_before(name, next))
        };
        let meanwhile: Vec<KeyUpdate> = meanwhile.iter().filter(is_in_page).cloned().collect();
        self.apply_entries(&meanwhile);
        self.sum_up();
        self.next = next;
    }

    /// Replaces the entries in `start..next` with `fresh`, read at `revision`.
    fn splice(&mut self, start: &str, next: Option<&str>, fresh: Vec<TreeEntry>, revision: u64) {
        let from = self.find(start).unwrap_or_else(|at| at);
        let to = next.map_or(self.entries.len(), |next| {
            self.find(next).unwrap_or_else(|at| at)
        });
        drop(self.entries.splice(from..to.max(from), fresh));
        let beyond = next.map(|next| (next.to_owned(), self.read_at(next)));
        self.spans.retain(|(name, _)| {
            is_before(name, start) || next.is_some_and(|next| is_before(next, name))
        });
        let at = self
            .spans
            .partition_point(|(name, _)| is_before(name, start));
        let mut spans = vec![(start.to_owned(), revision)];
        spans.extend(beyond);
        drop(self.spans.splice(at..at, spans));
        self.spans.dedup_by(|later, earlier| later.1 == earlier.1);
    }

    /// Applies changes of keys below this level, oldest first, and returns the names of the entries
    /// that changed or are new.
    pub fn apply(&mut self, changes: &[KeyUpdate]) -> LevelChanges {
        for change in changes {
            self.recount(change);
        }
        if let Some((_, meanwhile)) = &mut self.meanwhile {
            meanwhile.extend_from_slice(changes);
        }
        self.apply_entries(changes)
    }

    /// Sets a folder's exact count, as it was at a revision.
    pub fn set_folder_count(&mut self, folder: &str, keys: u64, revision: u64) {
        let Ok(position) = self.find(folder) else {
            return;
        };
        if keys == 0 {
            self.entries.remove(position);
        } else if let EntryKind::Folder {
            count,
            is_capped,
            at,
        } = &mut self.entries[position].what
        {
            (*count, *is_capped, *at) = (keys, false, revision);
        }
        self.sum_up();
    }

    /// Finds an entry by name.
    ///
    /// # Errors
    ///
    /// The insertion index, if there is no such entry.
    pub fn find(&self, name: &str) -> Result<usize, usize> {
        self.entries
            .binary_search_by(|entry| key_id::order(&entry.name, name))
    }

    /// Returns the row within this level that shows the entry with this index.
    #[must_use]
    pub fn row_of(&self, index: usize) -> usize {
        let row = self
            .grouped()
            .and_then(|mut all| all.position(|it| it == index));
        row.unwrap_or(index)
    }

    /// Returns the entry that a row within this level shows.
    #[must_use]
    pub fn entry_at(&self, row: usize) -> &TreeEntry {
        let index = self.grouped().and_then(|mut all| all.nth(row));
        &self.entries[index.unwrap_or(row)]
    }

    /// Returns the indexes of the subfolders and then those of the keys, if they are shown so.
    fn grouped(&self) -> Option<impl Iterator<Item = usize>> {
        let all = 0..self.entries.len();
        let is_key = move |at: &usize| matches!(self.entries[*at].what, EntryKind::Key { .. });
        let folders = all.clone().filter(move |at| !is_key(at));
        let is_grouped = self.is_whole() && !self.has_earlier() && all.len() <= MAX_GROUPED_ENTRIES;
        is_grouped.then(|| folders.chain(all.filter(is_key)))
    }

    /// Returns the entry under which `key` is listed (the key itself or a subfolder), and whether
    /// that entry is a folder.
    #[must_use]
    pub fn entry_name<'k>(&self, key: &'k str) -> (&'k str, bool) {
        let from = self.prefix.len();
        let rest = key_id::text(key).get(from..).unwrap_or_default();
        match rest.find(&self.delimiter) {
            Some(at) if !self.delimiter.is_empty() => {
                let end = from + at + self.delimiter.len();
                (key.get(..end).unwrap_or(key), true)
            }
            _ => (key, false),
        }
    }

    fn recount(&mut self, change: &KeyUpdate) {
        if let Some((count, at)) = &mut self.count
            && change.revision > *at
        {
            if change.is_gone {
                *count = count.saturating_sub(1);
            } else if change.is_new {
                *count += 1;
            }
        }
    }

    /// Returns the revision at which the page that covers `name` was read.
    fn read_at(&self, name: &str) -> u64 {
        let at = self
            .spans
            .partition_point(|(from, _)| !is_before(name, from));
        at.checked_sub(1)
            .and_then(|at| self.spans.get(at))
            .map_or(0, |(_, revision)| *revision)
    }

    fn apply_entries(&mut self, changes: &[KeyUpdate]) -> LevelChanges {
        let mut touched = LevelChanges::default();
        let mut delta: BTreeMap<String, Option<EntryKind>> = BTreeMap::new();
        for change in changes {
            let (name, is_folder) = self.entry_name(&change.key);
            if !self.covers(name) || change.revision <= self.read_at(name) {
                continue;
            }
            let now = match delta.get(name) {
                Some(what) => *what,
                None => self.find(name).ok().map(|at| self.entries[at].what),
            };
            let then = if is_folder {
                folder_after(now, change)
            } else {
                key_after(now, change)
            };
            if let Some(EntryKind::Folder {
                is_capped: true, ..
            }) = then
                && change.is_gone
            {
                touched.doubts.push(name.to_owned());
            }
            if then != now {
                touched.names.push(name.to_owned());
                delta.insert(name.to_owned(), then);
            }
        }
        if !delta.is_empty() {
            self.settle(delta);
            self.sum_up();
        }
        touched
    }

    /// Applies `delta` to the entries; `None` removes an entry.
    fn settle(&mut self, delta: BTreeMap<String, Option<EntryKind>>) {
        if delta.len() <= MAX_SINGLE_INSERTS {
            for (name, what) in delta {
                match (self.find(&name), what) {
                    (Ok(at), Some(what)) => self.entries[at].what = what,
                    (Ok(at), None) => drop(self.entries.remove(at)),
                    (Err(at), Some(what)) => self.entries.insert(at, TreeEntry { name, what }),
                    (Err(_), None) => {}
                }
            }
            return;
        }
        let old = mem::take(&mut self.entries);
        let mut merged = Vec::with_capacity(old.len() + delta.len());
        let mut delta: Vec<_> = delta.into_iter().collect();
        delta.sort_unstable_by(|one, other| key_id::order(&one.0, &other.0));
        let mut delta = delta.into_iter().peekable();
        for entry in old {
            while let Some((name, what)) = delta.next_if(|(name, _)| is_before(name, &entry.name)) {
                merged.extend(what.map(|what| TreeEntry { name, what }));
            }
            match delta.next_if(|(name, _)| *name == entry.name) {
                Some((name, what)) => merged.extend(what.map(|what| TreeEntry { name, what })),
                None => merged.push(entry),
            }
        }
        merged.extend(delta.filter_map(|(name, what)| Some(TreeEntry { name, what: what? })));
        self.entries = merged;
    }
}

/// The effects of applying changes to a level.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct LevelChanges {
    /// Names of entries that changed, are new or are gone.
    pub names: Vec<String>,
    /// Folders with a capped count that lost a key, so the node must recount them.
    pub doubts: Vec<String>,
}

fn is_before(one: &str, other: &str) -> bool {
    key_id::order(one, other).is_lt()
}
