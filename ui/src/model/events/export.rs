//! Events as NDJSON, with the field names of the event stream.

use conclave_shared::api::events::MemberChange;

use crate::model::news::LiveEvent;

/// Formats an event that happened at `time_ms` as one line.
#[must_use]
pub fn line(event: &LiveEvent, time_ms: u64) -> String {
    let line = JsonLine::new(event.kind());
    match event {
        LiveEvent::Key(_, change) => line
            .number("revision", Some(change.revision))
            .text("key", Some(&change.key))
            .text("key_base64", change.key_base64.as_deref())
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
            .text("change", Some(&member_updates(change)))
            .number("wall_time_ms", Some(change.wall_time_ms)),
        LiveEvent::Leader(change) => line
            .text("leader", change.leader.as_deref())
            .number("term", Some(change.term))
            .number("heard_ms", Some(time_ms)),
        LiveEvent::Gap { after, oldest } => line
            .number("after", Some(*after))
            .number("oldest", Some(*oldest)),
    }
    .end()
}

fn member_updates(change: &MemberChange) -> String {
    let each = change.changes.iter();
    let words: Vec<String> = each
        .map(|one| format!("{} {}", one.node, one.change))
        .collect();
    words.join(", ")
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
mod tests {
    use super::*;
    use crate::model::events::row::tests::put;

    #[test]
    fn a_line_is_json_whatever_the_key_is_called() {
        for key in ["a\"b\\c", "line\nbreak\u{1}", "ключ 🗝 \u{202e}"] {
            let line = line(&put(101, key), 0);
            assert!(line.ends_with("}\n") && line.matches('\n').count() == 1);
            let read: serde_json::Value = serde_json::from_str(&line).unwrap();
            assert_eq!((&read["key"], &read["type"]), (&key.into(), &"put".into()));
            assert_eq!(read["revision"], 101);
            assert!(read.get("previous_bytes").is_none());
        }
    }
}
