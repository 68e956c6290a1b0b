//! Which commands of the committed log must be executed. The rules are
//! the manual's; nothing here asks the state machine.

use std::collections::BTreeMap;

use conclave_core::raft::Payload;
use conclave_state::{Change, Command, Op, OwnerAction, RequestId};

use crate::ledger::CommitHistory;

/// A command of the log, with its changes.
#[derive(Debug)]
pub(crate) struct LoggedCommand<'a> {
    pub(crate) index: u64,
    pub(crate) command: &'a Command,
    pub(crate) changes: &'a [Change],
    /// False for a request that was repeated or withdrawn.
    pub(crate) is_executed: bool,
}

/// For each request id, the names of the tokens that have used it.
#[derive(Debug, Default)]
struct UsedIds<'a>(BTreeMap<&'a str, Vec<Option<&'a str>>>);

impl<'a> UsedIds<'a> {
    /// Returns false if the id is in use. Ids of two names never meet; one without a name meets all.
    fn take(&mut self, id: &'a RequestId) -> bool {
        let (names, name) = (self.0.entry(id.as_str()).or_default(), id.caller());
        let meets =
            |earlier: &Option<&str>| earlier.is_none() || name.is_none() || *earlier == name;
        let is_free = !names.iter().any(meets);
        if is_free {
            names.push(name);
        }
        is_free
    }

    fn executes(&mut self, command: &'a Command) -> bool {
        match &command.op {
            Op::RenewLock { .. } | Op::KeepClaims { .. } | Op::Tick => true,
            Op::AsOwner(request) if matches!(request.action, OwnerAction::Renew) => true,
            Op::SettleRequest { id } => {
                self.take(id);
                true
            }
            _ => self.take(&command.request_id),
        }
    }
}

/// Returns the log's commands in order.
pub(crate) fn commands(history: &CommitHistory) -> Vec<LoggedCommand<'_>> {
    let mut used = UsedIds::default();
    let mut all = Vec::new();
    for (index, entry) in &history.entries {
        let Payload::Normal(command) = &entry.payload else {
            continue;
        };
        let set = history.changes.get(index).map(|entry| entry.set());
        all.push(LoggedCommand {
            index: *index,
            command,
            changes: set.map_or(&[][..], |set| &set.changes),
            is_executed: used.executes(command),
        });
    }
    all
}

/// Returns the first command that has changed something, although its id was in use.
pub(crate) fn check(log: &[LoggedCommand<'_>]) -> Option<String> {
    let is_wrong = |it: &&LoggedCommand<'_>| !it.is_executed && !it.changes.is_empty();
    let LoggedCommand { index, changes, .. } = log.iter().find(is_wrong)?;
    Some(format!(
        "at {index}: a duplicate request changed {changes:?}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_meets_its_own_name_and_no_name() {
        let id = |text, name| RequestId::new(text).unwrap().of_caller(name);
        let (one, other) = (Some("one"), Some("other"));
        let uses = [
            (id("a", one), true),
            (id("a", other), true),
            (id("a", one), false),
            (id("a", None), false),
            (id("b", None), true),
            (id("b", other), false),
        ];
        let mut used = UsedIds::default();
        for (id, is_free) in &uses {
            assert_eq!(used.take(id), *is_free, "{id:?}");
        }
    }
}
