//! A plan as its preview shows it, with the requests that carry it out.

use std::collections::BTreeSet;

use conclave_shared::{
    api::folders::PlannedKey,
    plan::{PartRoom, Plan, PlanAction},
};
use serde::Deserialize;

use super::{ChangedKey, MAX_LISTED_KEYS, ValueSource, counted, progress::WriteCounts};
use crate::model::{key_id, text::grouped};

/// What the node is to roll back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RollbackScope {
    Prefix(String, u64),
    Revision(u64),
}

impl RollbackScope {
    /// Returns the body for `POST /api/rollback`.
    #[must_use]
    pub fn json(&self, is_in_parts: bool, seen: Option<u64>, cursor: Option<&str>) -> String {
        let quoted = |text: &str| serde_json::to_string(text).unwrap_or_default();
        let mut fields = match self {
            Self::Prefix(prefix, to) if prefix.is_empty() => format!(r#""all":true,"to":{to}"#),
            Self::Prefix(prefix, to) => format!(r#""prefix":{},"to":{to}"#, quoted(prefix)),
            Self::Revision(revision) => format!(r#""revision":{revision}"#),
        };
        if let Some(seen) = seen {
            fields += &format!(r#","seen":{seen}"#);
        }
        if let Some(cursor) = cursor {
            fields += &format!(r#","cursor":{}"#, quoted(cursor));
        }
        format!(r#"{{{fields},"parts":{is_in_parts}}}"#)
    }
}

/// The needed fields of a `RollbackResult`, whose flattened summary would enlarge the page.
#[derive(Debug, Deserialize)]
pub struct RollbackReply {
    pub revision: u64,
    pub written: bool,
    pub next: Option<String>,
    to: Option<u64>,
    seen: Option<u64>,
    added: u64,
    changed: u64,
    removed: u64,
    skipped: u64,
    skipped_keys: Vec<String>,
    keys: Vec<PlannedKey>,
    parts: u64,
}

impl RollbackReply {
    #[must_use]
    pub const fn counts(&self) -> WriteCounts {
        WriteCounts([self.added, self.changed, self.removed])
    }
}

/// One transaction, or one rollback with all its parts.
#[derive(Debug)]
pub enum PlanStep {
    Transaction {
        body: String,
        counts: WriteCounts,
        /// For each key its expected revision, a space, and its id.
        conditions: Vec<String>,
    },
    Rollback {
        scope: RollbackScope,
        seen: u64,
        /// The number of keys to write.
        keys: u64,
    },
}

impl PlanStep {
    fn conditions(&self) -> &[String] {
        match self {
            Self::Transaction { conditions, .. } => conditions,
            Self::Rollback { .. } => &[],
        }
    }
}

/// A plan that waits for its confirmation.
#[derive(Debug, Default)]
pub struct PlanOutline {
    pub steps: Vec<PlanStep>,
    pub parts: u64,
    pub counts: WriteCounts,
    /// The first keys that are written.
    pub rows: Vec<ChangedKey>,
    /// The number of keys with a TTL or a lease, and the first of their names.
    pub skipped: u64,
    pub skipped_keys: Vec<String>,
    /// Keys that an undo leaves alone, because they were written again.
    pub newer_keys: Vec<String>,
    /// Locks that a deletion leaves alone.
    pub locks: Vec<String>,
    /// What else the plan leaves out.
    pub note: String,
}

impl PlanOutline {
    /// Adds a rollback from its dry run.
    pub fn add_rollback(&mut self, scope: RollbackScope, dry_run: RollbackReply) {
        let (seen, to, parts) = (
            dry_run.seen.unwrap_or(0),
            dry_run.to.unwrap_or(0),
            dry_run.parts,
        );
        let keys = dry_run.counts().total();
        self.counts.include(dry_run.counts());
        self.parts += parts;
        self.skipped += dry_run.skipped;
        self.skipped_keys.extend(dry_run.skipped_keys);
        for key in dry_run.keys.iter().take(MAX_LISTED_KEYS - self.rows.len()) {
            let id = key_id::of_fields(&key.key, key.key_base64.as_deref());
            self.rows
                .push(ChangedKey::between(id, key.change, seen, to));
        }
        if parts > 0 {
            self.steps.push(PlanStep::Rollback { scope, seen, keys });
        }
    }

    /// Adds a plan as transactions.
    pub fn add_plan(&mut self, plan: Plan) {
        for part in plan.parts(PartRoom::EMPTY) {
            let (mut counts, mut conditions) = (WriteCounts::default(), Vec::new());
            for entry in &part.entries {
                if let PlanAction::Write(change) = entry.action {
                    counts.count(change);
                }
                let revision = entry.before.as_ref().map_or(0, |it| it.revision);
                conditions.push(format!("{revision} {}", key_id::of(&entry.key)));
            }
            if counts.total() > 0 {
                self.counts.include(counts);
                self.parts += 1;
                self.steps.push(PlanStep::Transaction {
                    body: part.json(),
                    counts,
                    conditions,
                });
            }
        }
        for entry in plan.entries {
            match entry.action {
                PlanAction::Write(change) if self.rows.len() < MAX_LISTED_KEYS => {
                    self.rows.push(ChangedKey {
                        id: key_id::of(&entry.key),
                        change,
                        old: entry.before.map_or(ValueSource::Absent, ValueSource::Known),
                        new: entry.after.map_or(ValueSource::Absent, ValueSource::Known),
                    })
                }
                PlanAction::Skip(_) => {
                    self.skipped += 1;
                    self.skipped_keys
                        .push(key_id::label(&key_id::of(&entry.key)));
                }
                PlanAction::Write(_) | PlanAction::Keep => {}
            }
        }
    }

    /// Names the keys of a refused transaction that this newer plan finds in another state.
    #[must_use]
    pub fn changed_since(&self, refused: &PlanStep) -> Vec<String> {
        let mut current = BTreeSet::new();
        for condition in self.steps.iter().flat_map(PlanStep::conditions) {
            current.insert(condition.clone());
        }
        let changed = refused
            .conditions()
            .iter()
            .filter(|it| !current.contains(*it));
        changed
            .filter_map(|it| Some(key_id::label(it.split_once(' ')?.1)))
            .collect()
    }

    /// Describes the size of the plan.
    #[must_use]
    pub fn sentence(&self) -> String {
        match self.counts.total() {
            0 => "Nothing to change.".to_owned(),
            keys => format!(
                "{}: {}.",
                counted(keys),
                self.counts.listed(["to add", "to change", "to delete"])
            ),
        }
    }

    /// Says whether the plan is atomic.
    #[must_use]
    pub fn atomicity(&self) -> String {
        match self.parts {
            0 => String::new(),
            1 => "One transaction. It is refused if one of its keys changes first.".to_owned(),
            parts => format!(
                "Written in {} parts: other clients may see a partial result. Keep this tab open.",
                grouped(parts)
            ),
        }
    }

    /// Returns the sentences about keys that were left alone, each after a space.
    #[must_use]
    pub fn left_out(&self) -> String {
        let mut text = String::new();
        for (keys, why) in [
            (self.newer_keys.len() as u64, "written since"),
            (self.skipped, "with a TTL or lease"),
        ] {
            if keys > 0 {
                text += &format!(" Skipped {} {why}.", counted(keys));
            }
        }
        if !self.note.is_empty() {
            text += &format!(" {}", self.note);
        }
        text
    }
}
