//! Repeats the start's question while the node runs, and gives up its id if the table says so. The
//! start may have found no leader, and a virtual machine can be reverted together with its process.

use std::time::Duration;

use conclave_base::runtime;
use conclave_core::node::Reason;
use conclave_shared::NodeStatus;

use crate::identity::bootstrap::healing;
use crate::identity::bootstrap::{
    self, DirectoryState, Findings, Inquiry, NameHolder, OwnLog, StartDecision, decide, marks,
};
use crate::identity::parts::{NodeParts, peer_flags};
use crate::identity::peer_status;
use crate::running::RunningNode;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// A leader sends heartbeats within this time of a start, so the first checks come sooner.
const FIRST_INTERVAL: Duration = Duration::from_millis(100);

/// The result of one check.
pub(crate) enum CheckResult {
    /// No leader has answered every question.
    Open,
    Passed,
    GiveUpId(Findings),
}

/// Checks the node with its leader, and completes when it must give up its id. `leaderless.rs` checks a
/// node that has no leader, or was removed.
pub(crate) async fn keep_checking(parts: &NodeParts<'_>, started: &RunningNode) -> Findings {
    let mut pause = FIRST_INTERVAL;
    while !started.node.is_removed() {
        runtime::sleep(pause).await;
        pause = CHECK_INTERVAL.min(2 * pause);
        let leader = peer_status::of_leader(parts, started);
        if let CheckResult::GiveUpId(findings) = check(parts, started, leader).await {
            return findings;
        }
    }
    std::future::pending().await
}

/// Checks the node with the status that `leader` fetches.
pub(crate) async fn check(
    parts: &NodeParts<'_>,
    started: &RunningNode,
    leader: impl Future<Output = Option<NodeStatus>>,
) -> CheckResult {
    let RunningNode { node, log, .. } = started;
    let mut inquiry = Inquiry::new(parts, &started.identity);
    // What the leader must have is read before its status, and what it may know is read after it.
    let (is_removed, committed) = (node.is_removed(), log.committed());
    inquiry.own.is_confirmed |= is_removed || node.is_added();
    let Some(leader) = leader.await else {
        return CheckResult::Open;
    };
    inquiry.own.members = node.members();
    inquiry.own.log = (!is_removed).then(|| OwnLog {
        committed,
        last_index: started.last_index(),
        term: log.term(),
    });
    let findings = inquiry.judge(&leader).await;
    let state = findings.state_after(if is_removed {
        DirectoryState::Removed
    } else {
        DirectoryState::Intact
    });
    match decide(state, peer_flags(parts.config), findings.holder) {
        StartDecision::Resume => {}
        // Raft has stopped campaigning, and the process still serves `stale` reads.
        StartDecision::Stop if state == DirectoryState::Removed => {}
        _ => return CheckResult::GiveUpId(findings),
    }
    if !findings.is_complete {
        return CheckResult::Open;
    }
    node.allow_address_change();
    CheckResult::Passed
}

/// Stops the node for good under its old id. Returns the work that heals it, which may be cancelled.
///
/// # Errors
///
/// The data directory is a copy.
pub(crate) async fn give_up_id(
    parts: &NodeParts<'_>,
    started: RunningNode,
    findings: Findings,
) -> anyhow::Result<impl Future<Output = anyhow::Result<RunningNode>>> {
    let old = started.identity.clone();
    parts.gateway.detach(Reason::healing());
    parts.peers.wait(Reason::healing());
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
