//! One row of the event log and its text.

use conclave_shared::api::events::{KeyChange, LeaderChange, LockChange, MemberChange};

use crate::model::{
    news::{KeyEvent, LiveEvent},
    text::{grouped, size},
};

/// One row. Rows are numbered in order of receipt.
#[derive(Debug, Clone, PartialEq)]
pub struct EventRow {
    pub id: u64,
    pub news: LiveEvent,
    /// Time of the event, or else of its receipt: the cluster's wall clock, milliseconds since
    /// 1970.
    pub time_ms: u64,
    /// Time of receipt on the tab's monotonic clock, milliseconds.
    pub received_ms: f64,
}

impl EventRow {
    /// Returns the event type as named in the API's `types`, or `gap`.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match &self.news {
            LiveEvent::Key(event, _) => event.as_str(),
            LiveEvent::Lock(_) => "lock",
            LiveEvent::Member(_) => "member",
            LiveEvent::Leader(_) => "leader",
            LiveEvent::Gap { .. } => "gap",
        }
    }

    /// Returns the key or lock that changed.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        match &self.news {
            LiveEvent::Key(_, change) => Some(&change.key),
            LiveEvent::Lock(change) => Some(&change.lock),
            LiveEvent::Member(_) | LiveEvent::Leader(_) | LiveEvent::Gap { .. } => None,
        }
    }

    /// Returns the node that received the request, and the client's name or the lock's owner.
    #[must_use]
    pub fn by(&self) -> Option<(&str, Option<&str>)> {
        match &self.news {
            LiveEvent::Key(_, change) => Some((&change.origin, change.client.as_deref())),
            LiveEvent::Lock(change) => Some((&change.node, Some(&change.owner))),
            LiveEvent::Member(_) | LiveEvent::Leader(_) | LiveEvent::Gap { .. } => None,
        }
    }

    /// Returns the text of the "Change" column; for keys, the change in size.
    #[must_use]
    pub fn words(&self) -> String {
        match &self.news {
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

    /// Formats the row as one line of JSON, with the event stream's field names.
    #[must_use]
    pub fn json(&self) -> String {
        let line = JsonLine::new(self.kind());
        match &self.news {
            LiveEvent::Key(_, change) => line
                .number("revision", Some(change.revision))
                .text("key", Some(&change.key))
                .text("origin", Some(&change.origin))
                .text("client", change.client.as_deref())
                .number("wall_time_ms", Some(change.wall_time_ms))
                .number("bytes", change.bytes)
                .number("previous_bytes", change.previous_bytes)
                .number("previous_revision", change.previous_revision),
            LiveEvent::Lock(change) => line
                .number("revision", Some(change.revision))
                .text("lock", Some(&change.lock))
                .text("change", Some(&change.change))
                .text("session", Some(&change.session))
                .text("owner", Some(&change.owner))
                .text("node", Some(&change.node))
                .number("token", change.token)
                .number("waiters", Some(change.waiters))
                .number("wall_time_ms", change.wall_time_ms),
            LiveEvent::Member(change) => line
                .number("revision", Some(change.revision))
                .text("change", Some(&member_words(change)))
                .number("wall_time_ms", Some(change.wall_time_ms)),
            LiveEvent::Leader(change) => line
                .text("leader", change.leader.as_deref())
                .number("term", Some(change.term))
                .number("heard_ms", Some(self.time_ms)),
            LiveEvent::Gap { after, oldest } => line
                .number("after", Some(*after))
                .number("oldest", Some(*oldest)),
        }
        .end()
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

fn member_words(change: &MemberChange) -> String {
    let each = change.changes.iter();
    let words: Vec<String> = each
        .map(|one| format!("{} {}", one.node, one.change))
        .collect();
    words.join(", ")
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

/// A JSON object builder that omits absent values.
struct JsonLine(String);

impl JsonLine {
    fn new(kind: &str) -> Self {
        Self(format!("{{\"type\":\"{kind}\""))
    }

    fn number(mut self, name: &str, value: Option<u64>) -> Self {
        if let Some(value) = value {
            self.0.push_str(&format!(",\"{name}\":{value}"));
        }
        self
    }

    fn text(mut self, name: &str, value: Option<&str>) -> Self {
        let Some(value) = value else { return self };
        self.0.push_str(&format!(",\"{name}\":\""));
        for letter in value.chars() {
            match letter {
                '"' | '\\' => {
                    self.0.push('\\');
                    self.0.push(letter);
                }
                '\0'..='\u{1f}' => {
                    self.0.push_str(&format!("\\u{:04x}", u32::from(letter)));
                }
                _ => self.0.push(letter),
            }
        }
        self.0.push('"');
        self
    }

    fn end(mut self) -> String {
        self.0.push_str("}\n");
        self.0
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// A row of one put.
    pub(in crate::model::events) fn put(id: u64, key: &str, origin: &str) -> EventRow {
        let change = KeyChange {
            key: key.to_owned(),
            revision: 100 + id,
            origin: origin.to_owned(),
            client: None,
            wall_time_ms: 1_000 * id,
            bytes: Some(12),
            previous_bytes: None,
            previous_revision: None,
        };
        EventRow {
            id,
            news: LiveEvent::Key(KeyEvent::Put, change),
            time_ms: 1_000 * id,
            received_ms: 0.0,
        }
    }

    fn with(before: Option<u64>, now: Option<u64>, event: KeyEvent) -> String {
        let mut row = put(0, "a", "n");
        if let LiveEvent::Key(kind, change) = &mut row.news {
            *kind = event;
            change.bytes = now;
            change.previous_bytes = before;
        }
        row.words()
    }

    #[test]
    fn a_change_of_size_has_a_sign() {
        assert_eq!(with(None, Some(12), KeyEvent::Put), "+12 B");
        assert_eq!(with(Some(12), Some(12), KeyEvent::Put), "same size");
        assert_eq!(with(Some(12), Some(4), KeyEvent::Put), "\u{2212}8 B");
        assert_eq!(with(Some(4_096), None, KeyEvent::Delete), "\u{2212}4.0 KiB");
        assert_eq!(with(Some(1), None, KeyEvent::Expire), "\u{2212}1 B");
    }

    #[test]
    fn a_line_of_the_export_is_json_whatever_the_key_is_called() {
        for key in ["a\"b\\c", "line\nbreak\u{1}", "ключ 🗝 \u{202e}"] {
            let line = put(1, key, "n1").json();
            assert!(line.ends_with("}\n") && line.matches('\n').count() == 1);
            let read: serde_json::Value = serde_json::from_str(&line).unwrap();
            assert_eq!(read["key"], key);
            assert_eq!(read["type"], "put");
            assert_eq!(read["revision"], 101);
            assert!(read.get("client").is_none());
        }
    }

    #[test]
    fn a_gap_says_revisions_and_no_count() {
        let mut row = put(1, "a", "n");
        row.news = LiveEvent::Gap {
            after: 48_211,
            oldest: 48_623,
        };
        assert_eq!(
            row.words(),
            "Changes between revision 48,211 and 48,623 are no longer kept."
        );
    }
}
