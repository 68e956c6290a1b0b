//! Repeats the start's question while the node runs, and gives up its id if the table says so. The
//! start may have found no leader, and a virtual machine can be reverted together with its process.

use std::time::Duration;

use conclave_shared::NodeStatus;

use crate::app::bootstrap::healing::{self, HEALING};
use crate::app::bootstrap::{
    self, DirectoryState, Findings, Inquiry, NameHolder, OwnLog, StartDecision, decide, marks,
};
use crate::app::parts::{NodeParts, members_named, peer_flags};
use crate::app::peer_status;
use crate::app::running::RunningNode;
use crate::config::HostPort;
use crate::runtime;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// A leader sends heartbeats within this time of a start, so the first checks come sooner.
const FIRST_INTERVAL: Duration = Duration::from_millis(100);

/// Checks a node that has a leader, or was removed. Completes when it must give up its id.
pub(in crate::app) async fn keep_checking(
    parts: &NodeParts<'_>,
    started: &RunningNode,
) -> Findings {
    let mut check = Recheck::new(parts, started);
    let mut pause = FIRST_INTERVAL;
    while !started.node.is_removed() {
        runtime::sleep(pause).await;
        pause = CHECK_INTERVAL.min(2 * pause);
        if let Some(findings) = check.run(peer_status::of_leader(parts, started)).await {
            return findings;
        }
    }
    // One answer is enough: no other member can take this address while this process has it.
    let mut check = Recheck::new(parts, started);
    let listed = members_named(parts.config);
    while !check.is_answered {
        if let Some(findings) = check.run_with_any_leader(&listed).await {
            return findings;
        }
        runtime::sleep(CHECK_INTERVAL).await;
    }
    std::future::pending().await
}

/// Checks a node that has no working leader. Returns the findings if it must give up its id.
pub(in crate::app) async fn check_once(
    parts: &NodeParts<'_>,
    started: &RunningNode,
    listed: &[HostPort],
) -> Option<Findings> {
    let mut check = Recheck::new(parts, started);
    check.run_with_any_leader(listed).await
}

struct Recheck<'a> {
    parts: &'a NodeParts<'a>,
    started: &'a RunningNode,
    /// A leader with a quorum has answered the latest check.
    is_answered: bool,
    /// The term of the last leader that has compared its log with this node's.
    compared_in: Option<u64>,
}

impl<'a> Recheck<'a> {
    const fn new(parts: &'a NodeParts<'a>, started: &'a RunningNode) -> Self {
        Self {
            parts,
            started,
            is_answered: false,
            compared_in: None,
        }
    }

    async fn run_with_any_leader(&mut self, listed: &[HostPort]) -> Option<Findings> {
        let RunningNode { node, identity, .. } = self.started;
        let mut others = node.members();
        others.retain(|it| it.id != identity.id);
        let leader = peer_status::first_leader(self.parts, identity.cluster, &others, listed);
        self.run(leader).await
    }

    async fn run(&mut self, leader: impl Future<Output = Option<NodeStatus>>) -> Option<Findings> {
        let RunningNode { node, log, .. } = self.started;
        let mut inquiry = Inquiry::new(self.parts, &self.started.identity);
        // What the leader must have is read before its status, and what it may know is read after it.
        let is_removed = node.is_removed();
        inquiry.own.is_confirmed |= is_removed || node.is_added();
        let committed = log.committed();
        let leader = leader.await?;
        // A leader's log only grows, so one question for each term is enough. A reverted leader may
        // keep its term.
        let is_shorter = committed.is_some_and(|it| it.index > leader.last_log_index);
        let must_ask = self.compared_in != Some(leader.term) || is_shorter;
        inquiry.own.members = node.members();
        inquiry.own.log = (!is_removed).then(|| OwnLog {
            committed: committed.filter(|_| must_ask),
            last_index: self.started.last_index(),
            term: log.term(),
        });
        let findings = inquiry.judge(&leader).await;
        let own_state = if is_removed {
            DirectoryState::Removed
        } else {
            DirectoryState::Intact
        };
        let state = findings.state_after(own_state);
        match decide(state, peer_flags(self.parts.config), findings.holder) {
            StartDecision::Resume => {}
            // Raft has stopped campaigning, and the process still serves `stale` reads.
            StartDecision::Stop if state == DirectoryState::Removed => {}
            _ => return Some(findings),
        }
        self.is_answered = findings.holder != NameHolder::Unknown;
        if self.is_answered {
            node.allow_address_change();
        }
        if findings.has_compared_logs {
            self.compared_in = Some(leader.term);
        }
        None
    }
}

/// Stops the node for good under its old id. Returns the work that heals it, which may be cancelled.
///
/// # Errors
///
/// The data directory is a copy.
pub(in crate::app) async fn give_up_id(
    parts: &NodeParts<'_>,
    started: RunningNode,
    findings: Findings,
) -> anyhow::Result<impl Future<Output = anyhow::Result<RunningNode>>> {
    let old = started.identity.clone();
    parts.gateway.detach(HEALING);
    parts.peers.wait(HEALING);
    let last_index = started.stop_for_good().await;
    let fault = match findings.fault {
        Some(fault) if findings.holder != NameHolder::Original => fault,
        _ => return Err(marks::end_copy(parts, &old, &findings).await),
    };
    marks::record(parts, &old, &fault, last_index).await;
    Ok(async move {
        match healing::heal(parts, &old, &fault).await? {
            Some(started) => Ok(started),
            None => bootstrap::restart(parts).await,
        }
    })
}
