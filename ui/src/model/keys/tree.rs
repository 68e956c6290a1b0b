//! The tree of open folders, flattened into rows.
//!
//! A row is looked up by index without building the others, so the cost does not grow with the size
//! of a level. Only user actions open or close folders.

use conclave_shared::KeyPage;
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use super::{
    KeyUpdate,
    entry::{EntryKind, TreeEntry},
    level::{Level, LevelChanges},
    name::label_from,
    row::{KeyRow, RowFlags, RowKind},
};
use crate::model::{invisible::visible, key_id};

/// A page to be fetched.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PageRequest {
    pub level: String,
    pub start: String,
    /// Request number, passed back with the response.
    pub number: u64,
    /// True if the level has no entries loaded yet.
    pub is_first: bool,
}

/// The keys and folders under one prefix.
#[derive(Debug, Clone)]
pub struct Tree {
    root: String,
    delimiter: String,
    levels: BTreeMap<String, Level>,
    open: BTreeSet<String>,
    /// Folders that the node must recount, with the revision of the last change under each.
    doubts: BTreeMap<String, u64>,
    requests: u64,
}

impl Tree {
    /// Lists the keys under `root`, with folders split at `delimiter` (flat if empty). Request
    /// numbers continue after `numbers`, so responses meant for an earlier tree are ignored.
    #[must_use]
    pub fn new(root: &str, delimiter: &str, open: &[String], numbers: u64) -> Self {
        let mut tree = Self {
            root: root.to_owned(),
            delimiter: delimiter.to_owned(),
            levels: BTreeMap::new(),
            open: open.iter().cloned().collect(),
            doubts: BTreeMap::new(),
            requests: numbers,
        };
        tree.levels
            .insert(tree.root.clone(), Level::new(root, delimiter));
        tree
    }

    #[must_use]
    pub fn root(&self) -> &str {
        &self.root
    }

    #[must_use]
    pub fn delimiter(&self) -> &str {
        &self.delimiter
    }

    /// Returns the last request number used.
    #[must_use]
    pub const fn numbers(&self) -> u64 {
        self.requests
    }

    /// Returns the root level.
    #[must_use]
    pub fn top(&self) -> Option<&Level> {
        self.levels.get(&self.root)
    }

    /// Folders that are open, in order.
    #[must_use]
    pub fn open_folders(&self) -> Vec<String> {
        self.open.iter().cloned().collect()
    }

    /// Opens a closed folder, closes an open one.
    pub fn toggle(&mut self, folder: &str) {
        if self.open.remove(folder) {
            self.levels
                .retain(|level, _| !level.starts_with(folder) || *level == self.root);
        } else {
            self.open.insert(folder.to_owned());
        }
    }

    #[must_use]
    pub fn is_open(&self, folder: &str) -> bool {
        self.open.contains(folder)
    }

    /// Returns true while an open folder waits for its first rows.
    #[must_use]
    pub fn is_opening(&self, folder: &str) -> bool {
        self.levels
            .get(folder)
            .is_some_and(|it| it.count().is_none())
    }

    /// Opens all ancestor folders of `name`, and makes their listings reach its row.
    pub fn reveal(&mut self, name: &str) {
        let (mut level, mut depth) = (self.root.clone(), 0);
        while depth < 64 && name.starts_with(&level) {
            let above = self
                .levels
                .entry(level.clone())
                .or_insert_with(|| Level::new(&level, &self.delimiter));
            let (entry, is_folder) = above.entry_name(name);
            above.want(entry);
            if !is_folder {
                return;
            }
            self.open.insert(entry.to_owned());
            (level, depth) = (entry.to_owned(), depth + 1);
        }
    }

    /// As [`Self::reveal`], but a closed folder stays closed.
    pub fn reveal_folder(&mut self, folder: &str) {
        let was_open = self.is_open(folder);
        self.reveal(folder);
        if self.is_open(folder) != was_open {
            self.toggle(folder);
        }
    }

    /// Returns the pages to be fetched now, each once.
    pub fn next_requests(&mut self) -> Vec<PageRequest> {
        let mut requests = Vec::new();
        let mut shown = vec![self.root.clone()];
        while let Some(level) = shown.pop() {
            shown.extend(
                self.open_below(&level)
                    .into_iter()
                    .map(|(_, folder)| folder),
            );
            let one = self
                .levels
                .entry(level.clone())
                .or_insert_with(|| Level::new(&level, &self.delimiter));
            let is_first = one.count().is_none();
            if let Some(start) = one.begin(self.requests + 1) {
                self.requests += 1;
                let number = self.requests;
                requests.push(PageRequest {
                    level,
                    start,
                    number,
                    is_first,
                });
            }
        }
        requests
    }

    /// Stores a fetched page.
    pub fn put_page(&mut self, level: &str, number: u64, page: KeyPage) {
        if let Some(level) = self.levels.get_mut(level) {
            level.put_page(number, page);
        }
    }

    /// Notes why a page could not be loaded.
    pub fn fail(&mut self, level: &str, number: u64, why: String) {
        if let Some(level) = self.levels.get_mut(level) {
            level.fail(number, why);
        }
    }

    /// Clears failures so that the failed pages are fetched again.
    pub fn retry(&mut self) {
        self.levels.values_mut().for_each(Level::retry);
    }

    /// Resumes loading a folder that paused at its entry limit.
    pub fn read_on(&mut self, level: &str) {
        if let Some(level) = self.levels.get_mut(level) {
            level.retry();
            level.read_on();
        }
    }

    /// Lists a folder from its first entry, after earlier entries were skipped.
    pub fn read_earlier(&mut self, level: &str) {
        if let Some(level) = self.levels.get_mut(level) {
            level.list_from("");
        }
    }

    /// Reloads everything; the rows stay until they are replaced.
    pub fn refresh(&mut self) {
        self.levels.values_mut().for_each(Level::refresh);
    }

    /// Applies changes, oldest first. Returns the names of the rows that show them.
    pub fn apply(&mut self, changes: &[KeyUpdate]) -> Vec<String> {
        let mut touched = Vec::new();
        for (prefix, level) in &mut self.levels {
            let in_level: Vec<KeyUpdate> = changes
                .iter()
                .filter(|change| change.key.starts_with(prefix.as_str()))
                .cloned()
                .collect();
            if in_level.is_empty() {
                continue;
            }
            let LevelChanges { names, doubts } = level.apply(&in_level);
            touched.extend(names);
            let last = in_level.last().map_or(0, |change| change.revision);
            self.doubts
                .extend(doubts.into_iter().map(|folder| (folder, last)));
        }
        for change in changes {
            for (folder, last) in &mut self.doubts {
                if change.key.starts_with(folder.as_str()) {
                    *last = change.revision;
                }
            }
        }
        // Do not highlight an open folder: the changed row inside it is highlighted.
        touched.retain(|name| !self.open.contains(name));
        touched
    }

    /// Returns a folder that the node must recount.
    #[must_use]
    pub fn doubt(&self) -> Option<String> {
        self.doubts.keys().next().cloned()
    }

    /// Sets a folder's count as of `revision`. If the folder has changed since, the count is
    /// ignored and requested again.
    pub fn put_count(&mut self, folder: &str, count: u64, revision: u64) {
        if self.doubts.get(folder).is_some_and(|last| *last > revision) {
            return;
        }
        self.doubts.remove(folder);
        for level in self.levels.values_mut() {
            level.set_folder_count(folder, count, revision);
        }
    }

    /// Returns the number of rows loaded so far.
    #[must_use]
    pub fn len(&self) -> usize {
        self.len_of(&self.root)
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the expected row count of the fully loaded list.
    #[must_use]
    pub fn size(&self) -> usize {
        let rest = |level: &Level| match level.size() {
            Some(size) if !level.is_whole() => size.saturating_sub(level.entries().len() + 1),
            _ => 0,
        };
        let mut size = self.len();
        let mut shown = vec![self.root.clone()];
        while let Some(prefix) = shown.pop() {
            size += self.levels.get(&prefix).map_or(0, rest);
            shown.extend(
                self.open_below(&prefix)
                    .into_iter()
                    .map(|(_, folder)| folder),
            );
        }
        size
    }

    /// Returns the first open level that is not fully loaded, if any.
    #[must_use]
    pub fn unfinished(&self) -> Option<&Level> {
        let mut shown = vec![self.root.clone()];
        while let Some(prefix) = shown.pop() {
            let level = self.levels.get(&prefix)?;
            if !level.is_whole() {
                return Some(level);
            }
            shown.extend(
                self.open_below(&prefix)
                    .into_iter()
                    .map(|(_, folder)| folder),
            );
        }
        None
    }

    /// Returns the rows in an index range.
    #[must_use]
    pub fn rows(&self, range: Range<usize>) -> Vec<KeyRow> {
        let mut rows = Vec::with_capacity(range.len());
        self.write(&self.root, 0, 0, &range, &mut rows);
        rows
    }

    /// Returns the index of the row with this [`KeyRow::id`], if it is listed.
    #[must_use]
    pub fn position(&self, id: &str) -> Option<usize> {
        let mut letters = id.chars();
        let kind = letters.next()?;
        let (name, is_more) = (letters.as_str(), kind == 'm');
        let (mut level, mut base) = (self.root.clone(), 0);
        loop {
            if is_more && level == name {
                let len = self.len_of(&level);
                return (!self.levels.get(&level)?.is_whole()).then(|| base + len - 1);
            }
            let current = self.levels.get(&level)?;
            if kind == 'e' && level == name {
                return current.has_earlier().then_some(base);
            }
            if !name.starts_with(&level) {
                return None;
            }
            let (entry, is_folder) = current.entry_name(name);
            let at = current.row_of(current.find(entry).ok()?);
            let above: usize = self
                .open_below(&level)
                .iter()
                .take_while(|(position, _)| *position < at)
                .map(|(_, folder)| self.len_of(folder))
                .sum();
            base += usize::from(current.has_earlier()) + at + above;
            if entry == name && matches!((kind, is_folder), ('f', true) | ('k', false)) {
                return Some(base);
            }
            if !is_folder || !self.open.contains(entry) {
                return None;
            }
            (level, base) = (entry.to_owned(), base + 1);
        }
    }

    /// Returns the id of the row's parent folder; `None` at the top level.
    #[must_use]
    pub fn parent(&self, row: &KeyRow) -> Option<String> {
        let mut level = self.root.clone();
        let mut parent = None;
        for _ in 0..row.depth {
            let current = self.levels.get(&level)?;
            let folder = current.entry_name(&row.name).0.to_owned();
            parent = Some(format!("f{folder}"));
            level = folder;
        }
        parent
    }

    /// Returns a level's open, loaded folders with their rows in it, in that order.
    fn open_below(&self, prefix: &str) -> Vec<(usize, String)> {
        let Some(level) = self.levels.get(prefix) else {
            return Vec::new();
        };
        let from = self.open.range(prefix.to_owned()..);
        let below = from.take_while(|folder| folder.starts_with(prefix));
        let own = |folder: &&String| {
            folder.len() > prefix.len() && level.entry_name(folder) == (folder.as_str(), true)
        };
        let mut open = Vec::new();
        for folder in below.filter(own) {
            if let Ok(index) = level.find(folder) {
                open.push((level.row_of(index), folder.clone()));
            }
        }
        open
    }

    fn len_of(&self, prefix: &str) -> usize {
        let Some(level) = self.levels.get(prefix) else {
            return 0;
        };
        let below = self.open_below(prefix);
        let below: usize = below.iter().map(|(_, folder)| self.len_of(folder)).sum();
        let placeholders = usize::from(level.has_earlier()) + usize::from(!level.is_whole());
        level.entries().len() + below + placeholders
    }

    /// Appends the level's rows that are in `range`; its first row has index `base`.
    fn write(
        &self,
        prefix: &str,
        depth: usize,
        base: usize,
        range: &Range<usize>,
        rows: &mut Vec<KeyRow>,
    ) {
        let Some(level) = self.levels.get(prefix) else {
            return;
        };
        if level.has_earlier() && range.contains(&base) {
            rows.push(KeyRow {
                position: 1,
                kind: RowKind::Earlier,
                ..self.more(level, prefix, base, depth)
            });
        }
        let (mut base, mut done) = (base + usize::from(level.has_earlier()), 0);
        let of = level.size();
        let some = |upto: usize, base: usize, done: usize, rows: &mut Vec<KeyRow>| {
            let from = range.start.saturating_sub(base).min(upto - done) + done;
            let to = range.end.saturating_sub(base).min(upto - done) + done;
            for position in from..to {
                let at = base + position - done;
                rows.push(KeyRow {
                    of,
                    ..self.row(level, position, at, depth)
                });
            }
        };
        for (position, folder) in self.open_below(prefix) {
            some(position + 1, base, done, rows);
            (base, done) = (base + position + 1 - done, position + 1);
            let len = self.len_of(&folder);
            if base < range.end && base + len > range.start {
                self.write(&folder, depth + 1, base, range, rows);
            }
            base += len;
        }
        let count = level.entries().len();
        some(count, base, done, rows);
        base += count - done;
        if !level.is_whole() && range.contains(&base) {
            rows.push(self.more(level, prefix, base, depth));
        }
    }

    fn row(&self, level: &Level, position: usize, at: usize, depth: usize) -> KeyRow {
        let TreeEntry { name, what } = level.entry_at(position);
        let from = if depth == 0 {
            label_from(&self.root, &self.delimiter)
        } else {
            level.prefix().len()
        };
        KeyRow {
            at,
            name: name.clone(),
            label: visible(&key_id::shown(name.get(from..).unwrap_or(name))),
            depth,
            position: position + 1,
            of: None,
            kind: match *what {
                EntryKind::Key { .. } => RowKind::Key,
                EntryKind::Folder {
                    count, is_capped, ..
                } => {
                    // The folder's own level has a more accurate count than its parent's listing.
                    let below = self.levels.get(name).and_then(Level::count);
                    RowKind::Folder {
                        count: below.unwrap_or(count),
                        is_capped: is_capped && below.is_none(),
                        is_open: self.open.contains(name),
                    }
                }
            },
            mark: RowFlags::default(),
        }
    }

    fn more(&self, level: &Level, prefix: &str, at: usize, depth: usize) -> KeyRow {
        KeyRow {
            at,
            name: prefix.to_owned(),
            label: String::new(),
            depth,
            position: level.entries().len() + 1,
            of: level.size(),
            kind: RowKind::More {
                loaded: level.loaded(),
                of: level.count(),
                failure: level.failure().map(str::to_owned),
                is_held: level.is_held(),
            },
            mark: RowFlags::default(),
        }
    }
}
