//! A folder's revisions, collected from pages of the history.

use conclave_shared::api::{events::KeyChange, history::ChangePage};

use super::names::relative;
use crate::model::{
    events::row::author,
    key_id,
    news::{KeyEvent, LiveEvent},
    plan::counted,
    text::grouped,
};

/// Revisions on one page of the time line.
pub const PAGE_REVISIONS: usize = 100;
/// Keys that a revision names.
const MAX_NAMED_KEYS: usize = 4;

/// What one revision did to a folder, or several in a row that wrote only temporary keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TimelineRevision {
    pub revision: u64,
    pub time_ms: u64,
    pub author: String,
    /// The oldest of the folded revisions, and their number.
    pub first: u64,
    pub revisions: u64,
    /// All changed keys have a TTL or a lease.
    is_temporary: bool,
    verb: &'static str,
    keys: u64,
    /// Reading ended within this revision.
    is_partial: bool,
    ids: Vec<String>,
}

impl TimelineRevision {
    /// Returns a text such as `2 keys changed: host, pool`.
    #[must_use]
    pub fn summary(&self, folder: &str) -> String {
        if self.revisions > 1 {
            return format!(
                "{} writes of keys with a TTL or lease",
                grouped(self.revisions)
            );
        }
        let names: Vec<String> = self.ids.iter().map(|id| relative(folder, id)).collect();
        let bound = if self.is_partial { "At least " } else { "" };
        let rest = if self.keys > names.len() as u64 {
            ", …"
        } else {
            ""
        };
        format!(
            "{bound}{} {}: {}{rest}",
            counted(self.keys),
            self.verb,
            names.join(", ")
        )
    }
}

/// One page of a folder's revisions, the newest first.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct FolderTimeline {
    pub revisions: Vec<TimelineRevision>,
    /// Neighbouring revisions of temporary keys share one entry.
    pub folds: bool,
    /// The `before` of the following page.
    pub next: Option<String>,
    /// The first revision that the node keeps, and the time of its oldest change.
    pub oldest: u64,
    pub oldest_ms: Option<u64>,
}

impl FolderTimeline {
    /// Adds the next page of the history, and returns true if no more is needed. On reaching the
    /// newest revision of `known`, it takes the rest from there.
    pub fn add(&mut self, page: ChangePage, known: Option<&Self>) -> bool {
        (self.next, self.oldest, self.oldest_ms) =
            (page.next, page.oldest, page.oldest_wall_time_ms);
        let mut is_done = self.next.is_none();
        for event in page.events {
            let LiveEvent::Key(kind, change) = event.into() else {
                continue;
            };
            let is_same = |it: &TimelineRevision| {
                (it.revision, it.time_ms) == (change.revision, change.wall_time_ms)
            };
            if let Some(known) = known.filter(|it| it.revisions.first().is_some_and(is_same)) {
                self.revisions.extend(
                    known
                        .revisions
                        .iter()
                        .filter(|it| it.revision >= page.oldest)
                        .cloned(),
                );
                self.next.clone_from(&known.next);
                is_done = true;
                break;
            }
            self.count(kind, &change);
        }
        self.fold(is_done);
        if self.revisions.len() > PAGE_REVISIONS {
            self.revisions.truncate(PAGE_REVISIONS);
            self.next = self.revisions.last().map(|it| it.first.to_string());
            return true;
        }
        is_done
    }

    /// Ends the page early. The following page must not start within a revision.
    pub fn cut_off(&mut self) {
        if let (Some(last), Some(next)) = (self.revisions.last_mut(), &mut self.next)
            && next.starts_with(&format!("{}.", last.revision))
        {
            last.is_partial = true;
            *next = last.revision.to_string();
        }
    }

    fn count(&mut self, kind: KeyEvent, change: &KeyChange) {
        let verb = match kind {
            KeyEvent::Put if change.previous_revision.is_none() => "added",
            KeyEvent::Put => "changed",
            KeyEvent::Delete => "deleted",
            KeyEvent::Expire => "expired",
        };
        let id = key_id::of_change(change);
        let is_temporary = change.temporary || kind == KeyEvent::Expire;
        if let Some(last) = self
            .revisions
            .last_mut()
            .filter(|it| it.revision == change.revision)
        {
            last.keys += 1;
            last.is_temporary &= is_temporary;
            if last.verb != verb {
                last.verb = "changed";
            }
            last.ids.insert(0, id);
            last.ids.truncate(MAX_NAMED_KEYS);
            return;
        }
        self.revisions.push(TimelineRevision {
            revision: change.revision,
            time_ms: change.wall_time_ms,
            author: if kind == KeyEvent::Expire {
                "expiry".to_owned()
            } else {
                author(change.client.as_deref())
            },
            verb,
            keys: 1,
            first: change.revision,
            revisions: 1,
            is_temporary,
            is_partial: false,
            ids: vec![id],
        });
    }

    /// The last revision may go on in the next page, unless `is_done`.
    fn fold(&mut self, is_done: bool) {
        let unfinished = self.revisions.pop_if(|_| !is_done);
        self.revisions.dedup_by(|older, newer| {
            let is_folded = self.folds && older.is_temporary && newer.is_temporary;
            if is_folded {
                (newer.first, newer.revisions) = (older.first, newer.revisions + older.revisions);
                if newer.author != older.author {
                    "several clients".clone_into(&mut newer.author);
                }
            }
            is_folded
        });
        self.revisions.extend(unfinished);
    }
}
