//! One row of the log of changes, and its text.

use std::sync::Arc;

use conclave_shared::api::events::{
    KeyChange, LeaderChange, LockChange, MemberChange, MemberUpdate,
};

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

    /// Says what happened, in a word or two.
    #[must_use]
    pub fn verb(&self) -> &'static str {
        let first = verb_of(&self.events[0]);
        // A hand-over is named after the end of the earlier holder.
        let is_one_kind =
            self.kind() == "lock" || self.events.iter().all(|event| verb_of(event) == first);
        if is_one_kind { first } else { "Changed" }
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

    /// Returns the key or lock that changed; for several, their common prefix. A change of the
    /// members or the leader has no name.
    #[must_use]
    pub fn name(&self) -> String {
        let first = match &self.events[0] {
            LiveEvent::Key(_, change) => key_id::label(&key_id::of_change(change)),
            other => visible(other.name().unwrap_or_default()),
        };
        let first_name = self.events[0].name();
        if self.events.iter().all(|event| event.name() == first_name) {
            return first;
        }
        match self.common_prefix() {
            prefix if prefix.is_empty() => first + ", …",
            prefix if prefix.ends_with('/') => visible(&prefix),
            prefix => format!("{}…", visible(&prefix)),
        }
    }

    /// Returns true for the same kind of change of the same keys by the same client, or of the same lock.
    #[must_use]
    pub fn repeats(&self, earlier: &Self) -> bool {
        match (&self.events[0], &earlier.events[0]) {
            (LiveEvent::Lock(one), LiveEvent::Lock(other)) => {
                one.lock == other.lock && other.change != "broken"
            }
            _ => {
                let mut pairs = self.events.iter().zip(&earlier.events);
                self.events.len() == earlier.events.len()
                    && pairs.all(|(one, other)| is_same_write(one, other))
            }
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

    /// Adds to the verb and the name: for one key, the change in size. A row without a name gets a
    /// whole sentence.
    #[must_use]
    pub fn words(&self) -> String {
        let count = grouped(self.events.len() as u64);
        let is_key = |event: &LiveEvent| matches!(event, LiveEvent::Key(..));
        match &self.events[..] {
            [event] => describe(event),
            [LiveEvent::Lock(first), LiveEvent::Lock(next), others @ ..]
                if self.events[1..].iter().all(|it| is_grant(it, &first.lock)) =>
            {
                // A waiter that leaves may let those behind it join the holders.
                let verb = if first.change == "left" {
                    "granted"
                } else {
                    "passed"
                };
                let more = match others.len() {
                    0 => String::new(),
                    more => format!(" and {more} more"),
                };
                format!("{}{verb} to {}{more}", forced(first), next.owner)
            }
            events if events.iter().all(is_key) => format!("{count} keys"),
            _ => format!("{count} changes"),
        }
    }
}

fn is_grant(event: &LiveEvent, lock: &str) -> bool {
    matches!(event, LiveEvent::Lock(it) if it.lock == lock && it.change == "granted")
}

fn is_same_write(one: &LiveEvent, other: &LiveEvent) -> bool {
    let (LiveEvent::Key(kind, one), LiveEvent::Key(other_kind, other)) = (one, other) else {
        return false;
    };
    kind == other_kind && one.key == other.key && one.client == other.client
}

/// Says what one event did, in a word or two.
#[must_use]
pub fn verb_of(event: &LiveEvent) -> &'static str {
    match event {
        LiveEvent::Key(KeyEvent::Put, change) => {
            match change.previous_revision.or(change.previous_bytes) {
                Some(_) => "Changed",
                None => "Created",
            }
        }
        LiveEvent::Key(KeyEvent::Delete, _) => "Deleted",
        LiveEvent::Key(KeyEvent::Expire, _) => "Expired",
        LiveEvent::Lock(change) => match &*change.change {
            "granted" => "Locked",
            "queued" => "Queued",
            "released" | "broken" => "Released",
            "expired" => "Expired",
            "left" => "Left queue",
            _ => "Changed",
        },
        LiveEvent::Member(_) => "Member",
        LiveEvent::Leader(_) => "Leader",
        LiveEvent::Gap { .. } => "Gap",
    }
}

/// The page's own words for who made a change. The node cannot search them.
pub(super) const UNNAMED: &str = "an unnamed client";
pub const EXPIRY: &str = "its TTL or lease";
pub const HELD_BY: &str = "Held by ";

/// Names a client by its label. A stored change may have none.
#[must_use]
pub fn author(client: Option<&str>) -> String {
    client.unwrap_or(UNNAMED).to_owned()
}

/// Returns who made a change. A lock's event without a client names the holder.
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
        LiveEvent::Member(change) => member_words(change),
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

/// Begins the words of a forced release; empty for any other change.
fn forced(change: &LockChange) -> String {
    match &*change.change {
        "broken" => format!("by force, held by {}, ", change.owner),
        _ => String::new(),
    }
}

fn lock_words(change: &LockChange) -> String {
    let mut words = forced(change);
    if let Some(token) = change.token {
        words += &format!("token {token}, ");
    }
    if change.waiters > 0 {
        words += &format!("{} waiting", grouped(change.waiters));
    }
    words.trim_end_matches([',', ' ']).to_owned()
}

fn member_words(change: &MemberChange) -> String {
    let sentence = |update: &MemberUpdate| {
        let member = change.members.iter().find(|it| it.node == update.node);
        let what = match (&*update.change, member) {
            ("added", Some(member)) if !member.voter => "joined without a vote",
            ("added", _) => "joined as a voter",
            ("promoted", _) => "became a voter",
            ("demoted", _) => "is no longer a voter",
            ("updated", _) => "has a new name or address",
            // The name is still a member's, so only its old id is gone.
            ("removed", Some(_)) => "rejoined under a new id",
            ("removed", None) => "was removed",
            (other, _) => other,
        };
        format!("{} {what}", update.node)
    };
    let sentences: Vec<String> = change.changes.iter().map(sentence).collect();
    sentences.join(", ")
}

fn leader_words(change: &LeaderChange) -> String {
    match &change.leader {
        Some(leader) => format!("{leader} is the leader"),
        None => "This node has no leader".to_owned(),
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
            ["app/", "2 keys", "deploy"]
        );
        assert_eq!(row.target().get("folder"), Some("app/"));
        let name = |one, other| EventRow::new(1, vec![put(7, one), put(7, other)], 0).name();
        assert_eq!([name("job1", "job2"), name("a", "b")], ["job…", "a, …"]);
    }

    #[test]
    fn a_row_is_created_only_if_all_its_keys_are_new() {
        let mut changed = put(7, "b");
        if let LiveEvent::Key(_, change) = &mut changed {
            change.previous_revision = Some(3);
        }
        let verb = |events| EventRow::new(1, events, 0).verb();
        assert_eq!(verb(vec![put(7, "a"), put(7, "c")]), "Created");
        assert_eq!(verb(vec![put(7, "a"), changed.clone()]), "Changed");
        assert_eq!(verb(vec![changed]), "Changed");
    }

    #[test]
    fn a_change_of_a_member_is_a_sentence() {
        let words = |node, change| {
            let change = serde_json::json!({
                "revision": 1, "wall_time_ms": 0,
                "members": [{"node": "a", "id": 9, "http": "", "raft": "", "voter": false}],
                "changes": [{"node": node, "id": 2, "change": change}],
            });
            describe(&LiveEvent::Member(serde_json::from_value(change).unwrap()))
        };
        assert_eq!(words("a", "added"), "a joined without a vote");
        assert_eq!(words("a", "promoted"), "a became a voter");
        assert_eq!(words("a", "removed"), "a rejoined under a new id");
        assert_eq!(words("b", "removed"), "b was removed");
    }

    #[test]
    fn only_grants_pass_a_lock_on() {
        let words = |changes: &[&str]| {
            let event = |change: &&str| {
                let change = serde_json::json!({
                    "lock": "pool", "change": change, "session": "1", "owner": "ada",
                    "node": "n", "token": 1, "waiters": 0, "revision": 7,
                });
                LiveEvent::Lock(serde_json::from_value(change).unwrap())
            };
            EventRow::new(1, changes.iter().map(event).collect(), 0).words()
        };
        assert_eq!(words(&["released", "granted"]), "passed to ada");
        assert_eq!(
            words(&["released", "granted", "granted"]),
            "passed to ada and 1 more"
        );
        assert_eq!(words(&["left", "granted"]), "granted to ada");
        assert_eq!(words(&["expired", "expired"]), "2 changes");
    }
}
