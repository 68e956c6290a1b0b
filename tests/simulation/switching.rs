//! The switch to the newest data format in a random run, and its invariants. Most runs switch before
//! their clients start. In the others a member has `-keep-format` at first, so that the switch comes
//! under load and faults.

use std::time::{Duration, Instant};

use conclave_server::node::WriteRequest;
use conclave_server::raft::{NodeId, Payload};
use conclave_server::runtime::{self, clock};
use conclave_server::state::Op;

use crate::cluster::SimCluster;
use crate::execution::{LoggedCommand, NEWEST_FORMAT, is_switch};
use crate::ledger::CommitHistory;
use crate::{faults, random, tenants};

const HELD_BACK: &str = "the format was switched while a member held it back";
const TOO_EARLY: &str = "the previous release cannot read a command before the switch";

/// A switch needs an answer of every member, and messages may be lost.
const MAX_ATTEMPTS: usize = 20;
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Sends a request that needs the newest format, until node 1 has that format.
pub(crate) async fn switch(cluster: &SimCluster) {
    let node = cluster.node(1);
    for _ in 0..MAX_ATTEMPTS {
        drop(node.write(WriteRequest::own(tenants::increment())).await);
        if node.format() == NEWEST_FORMAT {
            return;
        }
        runtime::sleep(RETRY_INTERVAL).await;
    }
}

/// A member that runs with `-keep-format` for a part of the run.
#[derive(Debug)]
pub(crate) struct FormatKeeper {
    id: NodeId,
    restart_at: Instant,
    /// The last entry that was committed while the member had the flag.
    kept_until: Option<u64>,
}

impl FormatKeeper {
    /// The member `id` loses its flag in the first half of the time until `end`.
    pub(crate) fn new(id: NodeId, end: Instant) -> Self {
        let half_ms = clock::millis(end - clock::now()) / 2;
        Self {
            id,
            restart_at: clock::now() + Duration::from_millis(random::below(half_ms)),
            kept_until: None,
        }
    }

    pub(crate) async fn restart_if_due(&mut self, cluster: &SimCluster) {
        if self.kept_until.is_none() && clock::now() >= self.restart_at {
            // A start that the last fault has ordered must begin before this crash.
            runtime::sleep(RETRY_INTERVAL).await;
            self.kept_until = Some(cluster.context.ledger.last_index());
            cluster.stop_keeping_format(self.id);
            faults::crash(cluster, &[self.id], 0).await;
        }
    }

    /// Only a node that has left the cluster no longer holds the switch back.
    pub(crate) fn check(&self, history: &CommitHistory) -> Option<String> {
        let mut is_member = true;
        for (index, entry) in history
            .entries
            .range(..=self.kept_until.unwrap_or(u64::MAX))
        {
            match &entry.payload {
                Payload::Membership(members) => is_member = members.get_node(&self.id).is_some(),
                Payload::Normal(command) if is_member && is_switch(&command.op) => {
                    return Some(format!("{HELD_BACK}: node {}, at {index}", self.id));
                }
                _ => {}
            }
        }
        None
    }
}

/// Returns the first command that uses the newest format before the switch.
pub(crate) fn check(log: &[LoggedCommand<'_>]) -> Option<String> {
    let is_new = |op: &Op| match op {
        Op::AcquireShared { .. }
        | Op::AsOwner(_)
        | Op::Increment { .. }
        | Op::SetQuota { .. }
        | Op::EraseHistory => true,
        Op::SettleRequest { id } => id.caller().is_some(),
        _ => false,
    };
    let mut before = log.iter().take_while(|it| !it.is_switched);
    let LoggedCommand { index, command, .. } =
        before.find(|it| is_new(&it.command.op) || it.command.request_id.caller().is_some())?;
    Some(format!("{TOO_EARLY}: {command:?}, at {index}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::execution::commands;
    use crate::story::{self, SWITCH};

    #[test]
    fn a_command_before_the_switch_is_noticed() {
        let mut history = story::shared_history();
        assert_eq!(check(&commands(&history)), None);
        history.entries.remove(&SWITCH);
        assert!(check(&commands(&history)).unwrap().contains(TOO_EARLY));
    }

    #[test]
    fn a_switch_under_the_flag_is_noticed() {
        let history = story::shared_history();
        let keeper = |kept_until| FormatKeeper {
            id: 1,
            restart_at: clock::now(),
            kept_until: Some(kept_until),
        };
        assert_eq!(keeper(SWITCH - 1).check(&history), None);
        assert!(keeper(SWITCH).check(&history).unwrap().contains(HELD_BACK));
    }
}
