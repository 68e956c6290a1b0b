//! Chooses the newest changes, and puts them into words.
//!
//! Repeats are left out, so that a busy client does not push all other changes off the list.

use std::sync::Arc;

use crate::model::{
    events::{
        log::ChangeLog,
        row::{EXPIRY, EventRow, HELD_BY},
    },
    news::LiveEvent,
};

/// Length of the list.
pub const MAX_ROWS: usize = 5;
/// A client with more writes than this in a minute to one top folder has one row for that folder.
const BUSY_WRITES: usize = 10;
const BUSY_WINDOW_MS: u64 = 60_000;
/// Time between two moves of the list while changes keep arriving, milliseconds.
const MOVE_INTERVAL_MS: u64 = 2_000;

/// Limits how often the list moves. After a quiet time it may move twice at once.
#[derive(Debug, Clone, Copy, Default)]
pub struct Pace {
    due_ms: u64,
}

impl Pace {
    /// Returns true if the list may move now, and counts that move.
    pub fn allows_move(&mut self, now_ms: u64) -> bool {
        // A longer wait means that the clock was set back.
        if (1..=MOVE_INTERVAL_MS).contains(&self.due_ms.saturating_sub(now_ms)) {
            return false;
        }
        self.due_ms = self
            .due_ms
            .clamp(now_ms.saturating_sub(MOVE_INTERVAL_MS), now_ms)
            + MOVE_INTERVAL_MS;
        true
    }
}

/// One row of the list.
#[derive(Debug, Clone, PartialEq)]
pub struct RecentChange {
    pub row: Arc<EventRow>,
    /// The row also stands for its client's earlier writes to the same top folder.
    is_busy: bool,
}

/// Returns the newest changes, newest first.
#[must_use]
pub fn newest(log: &ChangeLog) -> Vec<RecentChange> {
    let mut found = Vec::<RecentChange>::new();
    for (at, row) in log.rows.iter().enumerate().rev() {
        if found.len() == MAX_ROWS {
            break;
        }
        // The verdict already says that there is no leader.
        let is_told = matches!(&row.events[0], LiveEvent::Leader(it) if it.leader.is_none());
        if is_told || found.iter().any(|newer| newer.stands_for(row)) {
            continue;
        }
        let earlier = log.rows.range(..=at).rev();
        let minute = earlier.take_while(|it| it.time_ms + BUSY_WINDOW_MS > row.time_ms);
        let own = source(row);
        found.push(RecentChange {
            row: Arc::clone(row),
            is_busy: own.is_some() && minute.filter(|it| source(it) == own).count() > BUSY_WRITES,
        });
    }
    found
}

/// Returns the client and the top folder of a change of one key in a folder.
fn source(row: &EventRow) -> Option<(Option<&str>, &str)> {
    let [LiveEvent::Key(_, change)] = &row.events[..] else {
        return None;
    };
    let (folder, _) = change.key.trim_start_matches('/').split_once('/')?;
    Some((change.client.as_deref(), folder))
}

impl RecentChange {
    fn stands_for(&self, earlier: &EventRow) -> bool {
        self.row.repeats(earlier) || (self.is_busy && source(&self.row) == source(earlier))
    }

    /// Returns what stands beside the name, or in its place: `5 keys`.
    #[must_use]
    pub fn note(&self) -> String {
        match &self.row.events[..] {
            [LiveEvent::Key(..)] if self.is_busy => "and more".to_owned(),
            [LiveEvent::Key(..)] | [LiveEvent::Lock(_), ..] => String::new(),
            _ => self.row.words(),
        }
    }

    /// Returns the client that made the change; empty if there is none.
    #[must_use]
    pub fn by(&self) -> String {
        match self.row.by() {
            by if by == EXPIRY || by.starts_with(HELD_BY) => String::new(),
            by => by,
        }
    }
}

#[cfg(test)]
mod tests {
    use conclave_shared::api::events::{KeyChange, LockChange};

    use super::*;
    use crate::model::news::KeyEvent;

    /// A change by `client` in the second `revision`. `was` is the size of the old value.
    fn key(kind: KeyEvent, key: &str, client: &str, revision: u64, was: Option<u64>) -> LiveEvent {
        let change = KeyChange {
            key: key.to_owned(),
            key_base64: None,
            revision,
            origin: "node0".to_owned(),
            client: Some(client.to_owned()),
            wall_time_ms: revision * 1_000,
            bytes: None,
            previous_bytes: was,
            previous_revision: was,
            temporary: false,
        };
        LiveEvent::Key(kind, change)
    }

    fn lock(change: &str, owner: &str, revision: u64) -> LiveEvent {
        LiveEvent::Lock(LockChange {
            lock: "nightly".to_owned(),
            change: change.to_owned(),
            session: String::new(),
            owner: owner.to_owned(),
            node: "node0".to_owned(),
            token: None,
            waiters: 0,
            revision,
            wall_time_ms: None,
            client: None,
        })
    }

    fn lines(events: Vec<LiveEvent>) -> Vec<String> {
        let mut log = ChangeLog::new(1_000);
        log.append(events, 0);
        let line =
            |it: &RecentChange| [it.row.verb(), &it.row.name(), &it.note(), &it.by()].join("|");
        newest(&log).iter().map(line).collect()
    }

    #[test]
    fn a_row_says_what_changed_and_who_changed_it() {
        let events = vec![
            key(KeyEvent::Put, "pushed out", "ada", 1, None),
            key(KeyEvent::Put, "a", "ada", 2, None),
            key(KeyEvent::Put, "app/x", "deploy", 3, None),
            key(KeyEvent::Delete, "app/y", "deploy", 3, Some(1)),
            key(KeyEvent::Expire, "b", "ada", 4, Some(1)),
            lock("granted", "one", 5),
            lock("released", "one", 6),
            lock("granted", "two", 6),
            key(KeyEvent::Put, "c", "ada", 7, Some(1)),
        ];
        assert_eq!(
            lines(events),
            [
                "Changed|c||ada",
                "Released|nightly||one",
                "Expired|b||",
                "Changed|app/|2 keys|deploy",
                "Created|a||ada"
            ]
        );
    }

    #[test]
    fn the_list_moves_at_once_only_after_a_quiet_time() {
        let mut pace = Pace::default();
        assert_eq!(
            [50, 50, 50, 51, 52, 53, 54, 10].map(|second| pace.allows_move(second * 1_000)),
            [true, true, false, false, true, false, true, true]
        );
    }

    #[test]
    fn a_busy_client_has_one_row_for_a_folder() {
        let writes = |every_s: u64| {
            let session = |n| key(KeyEvent::Put, &format!("s/{n}"), "web", n * every_s, None);
            let own = key(KeyEvent::Put, "s/mine", "ada", 1, None);
            lines([own].into_iter().chain((2..50).map(session)).collect())
        };
        assert_eq!(
            writes(1),
            ["Created|s/49|and more|web", "Created|s/mine||ada"]
        );
        assert_eq!(writes(60).len(), MAX_ROWS);
    }
}
