//! A folder's revisions, collected from pages of the history.

use conclave_shared::api::{events::KeyChange, history::ChangePage};

use super::names::relative;
use crate::model::{
    events::row::author,
    key_id,
    news::{KeyEvent, LiveEvent},
    plan::counted,
};

/// Revisions on one page of the time line.
pub const REVISIONS: usize = 100;
/// Keys that a revision names, and authors that a summary names.
const NAMED: usize = 4;

/// What one revision did to a folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TimelineRevision {
    pub revision: u64,
    pub time_ms: u64,
    pub author: String,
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
        if self.revisions.len() > REVISIONS {
            self.revisions.truncate(REVISIONS);
            self.next = self.revisions.last().map(|it| it.revision.to_string());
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
        if let Some(last) = self
            .revisions
            .last_mut()
            .filter(|it| it.revision == change.revision)
        {
            last.keys += 1;
            if last.verb != verb {
                last.verb = "changed";
            }
            last.ids.insert(0, id);
            last.ids.truncate(NAMED);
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
            is_partial: false,
            ids: vec![id],
        });
    }

    /// Names those who wrote after a revision, as a sentence. `is_newest` is true on the first page.
    #[must_use]
    pub fn authors_since(&self, revision: u64, is_newest: bool) -> String {
        let mut names: Vec<&str> = Vec::new();
        for one in self.revisions.iter().filter(|it| it.revision > revision) {
            if !names.contains(&one.author.as_str()) {
                names.push(&one.author);
            }
        }
        let reaches_back = self.next.is_none()
            || self
                .revisions
                .last()
                .is_some_and(|it| it.revision - 1 <= revision);
        let rest = match names.len() {
            0 => return String::new(),
            1..=NAMED if is_newest && reaches_back => "",
            1..=NAMED => " and possibly others",
            _ => " and others",
        };
        names.truncate(NAMED);
        format!("Changed by {}{rest}.", names.join(", "))
    }
}
