//! One row of the log of changes, and its text.

use std::sync::Arc;

use conclave_shared::api::events::{KeyChange, LeaderChange, LockChange, MemberChange};

use crate::model::{
    address::{Address, Screen},
    folder::names::folder_of,
    invisible::visible,
    key_id,
    news::{KeyEvent, LiveEvent},
    text::{grouped, size},
};

/// The changes of one revision, or an event without a revision.
#[derive(Debug, Clone)]
pub struct EventRow {
    pub id: u64,
    /// Never empty.
    pub events: Vec<LiveEvent>,
    /// Time of the change, or else of its receipt, milliseconds since 1970.
    pub time_ms: u64,
}

// Rows never change, and one may have thousands of events.
impl PartialEq for EventRow {
    fn eq(&self, other: &Self) -> bool {
        (self.id, self.revision()) == (other.id, other.revision())
    }
}

impl EventRow {
    pub(super) fn new(id: u64, events: Vec<LiveEvent>, now_ms: u64) -> Arc<Self> {
        let time_ms = events[0].time_ms().unwrap_or(now_ms);
        Arc::new(Self {
            id,
            events,
            time_ms,
        })
    }

    #[must_use]
    pub fn revision(&self) -> Option<u64> {
        self.events[0].revision()
    }

    /// Tells the row from all others, also after the log was loaded anew.
    #[must_use]
    pub fn key(&self) -> String {
        format!("{} {}", self.id, self.revision().unwrap_or_default())
    }

    /// Returns the type of the row's events, or `mixed`.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        let kind = self.events[0].kind();
        let is_same = self.events.iter().all(|event| event.kind() == kind);
        if is_same { kind } else { "mixed" }
    }

    /// Returns the name that all events have, or else their common folder or beginning.
    fn common_prefix(&self) -> String {
        let mut names = self.events.iter().filter_map(LiveEvent::name_text);
        let first = names.next().unwrap_or_default();
        names.fold(first, |common, name| {
            let same = common.bytes().zip(name.bytes()).take_while(|(a, b)| a == b);
            let shared = &common[..common.floor_char_boundary(same.count())];
            match shared.rfind('/') {
                Some(last) if common != name => shared[..=last].to_owned(),
                _ => shared.to_owned(),
            }
        })
    }

    /// Returns the key or lock that changed; for several, their common prefix.
    #[must_use]
    pub fn name(&self) -> String {
        if let [LiveEvent::Key(_, change)] = &self.events[..] {
            return key_id::label(&key_id::of_change(change));
        }
        let more = if self.events.len() > 1 && self.revision().is_some() {
            "…"
        } else {
            ""
        };
        format!("{}{more}", visible(&self.common_prefix()))
    }

    /// Returns true for the same kind of change of the same keys by the same client, or of the same lock.
    pub(super) fn repeats(&self, earlier: &Self) -> bool {
        match (&self.events[0], &earlier.events[0]) {
(LiveEvent::Lock(one), LiveEvent::Lock(other)) => one.lock == other.lock && other.change != "broken",
_ => self.events.len() == earlier.events.len() && self.events.iter().zip(&earlier.events).all(|pair| {
matches!(pair, (LiveEvent::Key(kind, one), LiveEvent::Key(was, other)) if kind == was && one.key == other.key && one.client == other.client)
}),
}
    }

    /// Returns the screen that shows what has changed.
    #[must_use]
    pub fn target(&self) -> Address {
        let (screen, one) = match self.events[0] {
            LiveEvent::Key(..) => (Screen::Keys, "key"),
            LiveEvent::Lock(_) => (Screen::Locks, "lock"),
            LiveEvent::Member(_) | LiveEvent::Leader(_) => return Address::of(Screen::Nodes),
            LiveEvent::Gap { .. } => return Address::of(Screen::Events),
        };
        let exact = |event: &LiveEvent| event.key_id().or_else(|| event.name_text());
        let first = exact(&self.events[0]);
        if self.events.iter().all(|it| exact(it) == first) {
            Address::of(screen).with(one, first.as_deref())
        } else if let (Screen::Keys, Some(revision)) = (screen, self.revision()) {
            Address::of(screen)
                .with("folder", Some(folder_of(&self.common_prefix())))
                .with("tab", Some("history"))
                .with("revision", Some(&revision.to_string()))
        } else {
            Address::of(screen).with("prefix", Some(&self.common_prefix()))
        }
    }

    /// Returns who made the change.
    #[must_use]
    pub fn by(&self) -> String {
        made_by(&self.events[0])
    }

    /// Describes the change: for one key, the change in size.
    #[must_use]
    pub fn words(&self) -> String {
        let count = grouped(self.events.len() as u64);
        match (&self.events[..], self.kind()) {
            ([event], _) => describe(event),
            (_, "put") => format!("{count} keys written"),
            (_, "delete") => format!("{count} keys deleted"),
            (_, "expire") => format!("{count} keys expired"),
            ([LiveEvent::Lock(first), LiveEvent::Lock(next)], _) if first.lock == next.lock => {
                format!("{}; {} to {}", first.change, next.change, next.owner)
            }
            _ => format!("{count} changes"),
        }
    }
}

/// The page's own words for who made a change. The node cannot search them.
pub(super) const UNNAMED: &str = "an unnamed client";
pub const EXPIRY: &str = "its TTL or lease";
pub(super) const HELD_BY: &str = "Held by ";

/// Names a client by its label. Writes through version 0.3.0 may have none.
#[must_use]
pub fn author(client: Option<&str>) -> String {
    client.unwrap_or(UNNAMED).to_owned()
}

/// Returns who made a change. Version 0.4.0 does not say who has broken a lock.
#[must_use]
pub fn made_by(event: &LiveEvent) -> String {
    match event {
        LiveEvent::Key(KeyEvent::Expire, _) => EXPIRY.to_owned(),
        LiveEvent::Key(_, change) => author(change.client.as_deref()),
        LiveEvent::Lock(change) if matches!(&*change.change, "broken" | "expired") => change
            .client
            .clone()
            .unwrap_or_else(|| format!("{HELD_BY}{}", change.owner)),
        LiveEvent::Lock(change) => change.owner.clone(),
        LiveEvent::Member(_) | LiveEvent::Leader(_) | LiveEvent::Gap { .. } => String::new(),
    }
}

/// Describes one event.
#[must_use]
pub fn describe(event: &LiveEvent) -> String {
    match event {
        LiveEvent::Key(event, change) => size_change(*event, change),
        LiveEvent::Lock(change) => lock_words(change),
        LiveEvent::Member(change) => rejoined(change).unwrap_or_else(|| member_words(change)),
        LiveEvent::Leader(change) => leader_words(change),
        LiveEvent::Gap { after, oldest } => format!(
            "Changes between revision {} and {} are no longer kept.",
            grouped(*after),
            grouped(*oldest)
        ),
    }
}

fn size_change(event: KeyEvent, change: &KeyChange) -> String {
    match (event, change.previous_bytes, change.bytes) {
        (KeyEvent::Put, Some(before), Some(now)) if before == now => "same size".to_owned(),
        (KeyEvent::Put, before, Some(now)) => {
            let before = before.unwrap_or(0);
            let sign = if now < before { '\u{2212}' } else { '+' };
            format!("{sign}{}", size(now.abs_diff(before)))
        }
        (_, Some(before), _) => format!("\u{2212}{}", size(before)),
        _ => String::new(),
    }
}

fn lock_words(change: &LockChange) -> String {
    let mut words = change.change.clone();
    if change.client.is_some() {
        words += &format!(", held by {}", change.owner);
    }
    if let Some(token) = change.token {
        words.push_str(", token ");
        words.push_str(&grouped(token));
    }
    match change.waiters {
        0 => {}
        1 => words.push_str(", 1 waiting"),
        waiters => words.push_str(&format!(", {waiters} waiting")),
    }
    words
}

pub(super) fn member_words(change: &MemberChange) -> String {
    let each = change.changes.iter();
    let words: Vec<String> = each
        .map(|one| format!("{} {}", one.node, one.change))
        .collect();
    words.join(", ")
}

/// Describes the removal of an id whose name is still a member's.
fn rejoined(change: &MemberChange) -> Option<String> {
    let mut removed = change.changes.iter().filter(|it| it.change == "removed");
    let replaced = removed.find(|old| change.members.iter().any(|it| it.node == old.node))?;
    Some(format!("{} rejoined under a new id", replaced.node))
}

fn leader_words(change: &LeaderChange) -> String {
    match &change.leader {
        Some(leader) => format!("{leader} is leader, term {}", grouped(change.term)),
        None => format!(
            "no leader, term {}: writes are blocked",
            grouped(change.term)
        ),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// A put by `deploy`, `revision` seconds after 1970.
    pub(in crate::model::events) fn put(revision: u64, key: &str) -> LiveEvent {
        let change = KeyChange {
            key: key.to_owned(),
            key_base64: None,
            revision,
            origin: "node0".to_owned(),
            client: Some("deploy".to_owned()),
            wall_time_ms: 1_000 * revision,
            bytes: Some(12),
            previous_bytes: None,
            previous_revision: None,
            temporary: false,
        };
        LiveEvent::Key(KeyEvent::Put, change)
    }

    #[test]
    fn a_change_of_size_has_a_sign() {
        let with = |previous_bytes, bytes, event| {
            let LiveEvent::Key(_, change) = put(1, "a") else {
                unreachable!()
            };
            size_change(
                event,
                &KeyChange {
                    bytes,
                    previous_bytes,
                    ..change
                },
            )
        };
        assert_eq!(with(None, Some(12), KeyEvent::Put), "+12 B");
        assert_eq!(with(Some(12), Some(12), KeyEvent::Put), "same size");
        assert_eq!(with(Some(12), Some(4), KeyEvent::Put), "\u{2212}8 B");
        assert_eq!(with(Some(4_096), None, KeyEvent::Delete), "\u{2212}4.0 KiB");
    }

    #[test]
    fn a_row_of_many_keys_names_their_common_prefix() {
        let row = EventRow::new(1, vec![put(7, "app/1ä"), put(7, "app/1ö")], 0);
        assert_eq!(
            [row.name(), row.words(), row.by()],
            ["app/…", "2 keys written", "deploy"]
        );
        assert_eq!(row.target().get("folder"), Some("app/"));
    }

    #[test]
    fn a_member_whose_old_id_is_removed_has_rejoined() {
        let removal_of = |node| {
            let change = serde_json::json!({
                "revision": 1, "wall_time_ms": 0,
                "members": [{"node": "a", "id": 9, "http": "", "raft": "", "voter": true}],
                "changes": [{"node": node, "id": 2, "change": "removed"}],
            });
            describe(&LiveEvent::Member(serde_json::from_value(change).unwrap()))
        };
        assert_eq!(removal_of("a"), "a rejoined under a new id");
        assert_eq!(removal_of("b"), "b removed");
    }
}
