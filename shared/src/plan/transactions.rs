//! Writes a plan as bodies for `POST /api/txn`.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

use super::{PartRoom, Plan, PlanAction, PlanEntry};
use crate::limits;

/// One transaction of a plan.
#[derive(Debug, Clone, Default)]
pub struct PlanPart<'a> {
    /// The entries, in the order of the transaction's conditions.
    pub entries: Vec<&'a PlanEntry>,
}

impl<'a> PlanPart<'a> {
    /// Room for the brackets of a transaction.
    pub const FRAME_BYTES: usize = 32;

    /// Adds as many [guards](PlanEntry::guards) as fit. `room` is that of an empty transaction.
    pub fn add_guards(&mut self, guards: &'a [PlanEntry], mut room: PartRoom) {
        room.bytes = room.bytes.saturating_sub(Self::FRAME_BYTES);
        let mut fits = |entry: &&PlanEntry| room.take(1, entry.json_bytes());
        if !guards.is_empty() && self.entries.iter().all(&mut fits) {
            self.entries.extend(guards.iter().take_while(fits));
        }
    }

    /// Returns the body for `POST /api/txn`.
    #[must_use]
    pub fn json(&self) -> String {
        let conditions: Vec<_> = self.entries.iter().map(|it| it.condition()).collect();
        let operations: Vec<_> = self
            .entries
            .iter()
            .filter_map(|it| it.operation())
            .collect();
        format!(
            r#"{{"if":[{}],"then":[{}]}}"#,
            conditions.join(","),
            operations.join(",")
        )
    }
}

impl Plan {
    /// Returns the entries that must share a transaction, and the size of their JSON.
    pub fn writes(&self) -> impl Iterator<Item = (&[PlanEntry], usize)> {
        let groups = self.entries.chunk_by(|_, next| next.ends_move);
        groups
            .filter(|group| !matches!(group[0].action, PlanAction::Skip(_)))
            .map(|group| (group, group.iter().map(PlanEntry::json_bytes).sum()))
    }

    /// Divides the plan into transactions. An empty plan has one empty part, which records a request id.
    #[must_use]
    pub fn parts(&self, mut empty_room: PartRoom) -> Vec<PlanPart<'_>> {
        empty_room.bytes = empty_room.bytes.saturating_sub(PlanPart::FRAME_BYTES);
        let (mut parts, mut part, mut room) = (Vec::new(), PlanPart::default(), empty_room);
        for (group, bytes) in self.writes() {
            if !room.take(group.len(), bytes) && !part.entries.is_empty() {
                parts.push(std::mem::take(&mut part));
                room = empty_room;
                room.take(group.len(), bytes);
            }
            part.entries.extend(group);
        }
        parts.push(part);
        parts
    }
}

impl PlanEntry {
    fn json_bytes(&self) -> usize {
        self.condition().len() + self.operation().map_or(0, |json| json.len()) + ",,".len()
    }

    fn key_field(&self) -> String {
        bytes_field("key", &self.key, limits::KEY_BYTES)
    }

    fn condition(&self) -> String {
        if let Some(before) = self.before.as_ref().filter(|_| self.compares_value) {
            let value = bytes_field("value", &before.bytes, usize::MAX);
            return format!("{{{},{value}}}", self.key_field());
        }
        let revision = self.before.as_ref().map_or(0, |value| value.revision);
        format!(r#"{{{},"revision":{revision}}}"#, self.key_field())
    }

    fn operation(&self) -> Option<String> {
        let key = self.key_field();
        matches!(self.action, PlanAction::Write(_)).then(|| match &self.after {
            None => format!(r#"{{"op":"delete",{key}}}"#),
            Some(value) => format!(
                r#"{{"op":"put",{key},{},"content_type":{}}}"#,
                bytes_field("value", &value.bytes, usize::MAX),
                quoted(&value.content_type)
            ),
        })
    }
}

/// Returns the field `name` for a text of up to `text_bytes`, and else `name_base64`.
fn bytes_field(name: &str, bytes: &[u8], text_bytes: usize) -> String {
    match str::from_utf8(bytes) {
        Ok(text) if text.len() <= text_bytes && !text.contains('\0') => {
            format!(r#""{name}":{}"#, quoted(text))
        }
        Ok(_) | Err(_) => format!(r#""{name}_base64":"{}""#, BASE64_STANDARD.encode(bytes)),
    }
}

pub(super) fn quoted(text: &str) -> String {
    serde_json::to_string(text).unwrap_or_default()
}
