//! The view of one member that Overview and Nodes share. Times are on the serving node's clock.

use std::sync::Arc;

use conclave_shared::{MemberStatus, NodeStatus, verdict::UNREACHABLE_AFTER_MS};

use super::{
    nodes::{notes::own_capacity, probe::millis},
    seats::{NodeRole, own_seat},
    text::{age, count, size},
};

/// Acknowledgement times this close count as the same acknowledgement. Each time is computed from
/// two clock readings, so it varies slightly.
const ACK_TOLERANCE_MS: u64 = 30;

/// Stands for a figure that a member has not reported.
const UNKNOWN: &str = "–";

/// A member's log positions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LogSpan {
    pub last: u64,
    pub commit: u64,
    pub applied: u64,
    pub snapshot: u64,
}

/// One member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberView {
    pub node: String,
    pub id: u64,
    pub http: String,
    pub raft: String,
    /// Index in name order.
    pub at: usize,
    pub seat: NodeRole,
    pub voter: bool,
    pub read_replica: bool,
    /// True for the node that serves this page.
    pub serving: bool,
    /// The member's last status, and its time.
    pub status: Option<(Arc<NodeStatus>, u64)>,
    /// The member's data differs from that of others at the same log index.
    pub data_differs: bool,
    /// The member's log positions; `None` if never reported.
    pub log: Option<LogSpan>,
    /// Time of the last contact, if any.
    pub last_contact: Option<u64>,
    /// Number of the member's acknowledgements to the leader observed so far. Drives the animation.
    pub beats: u32,
    /// Committed entries that the member has not applied; `None` if unknown.
    pub lag: Option<u64>,
    /// The least time for which the oldest unapplied entry has been committed.
    pub behind_ms: u64,
    /// Moment of its last acknowledgement, by the leader's clock.
    ack: Option<u64>,
}

impl MemberView {
    /// Returns the kind of member, which is also known while the member is unreachable.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match (self.voter, self.read_replica) {
            (true, _) => "voter",
            (false, true) => "read replica",
            (false, false) => "learner",
        }
    }

    /// Describes how far the member is behind: `912 changes behind`.
    #[must_use]
    pub fn lag_text(&self) -> String {
        match self.lag {
            _ if self.data_differs => "Data differs".to_owned(),
            None => "Lag unknown".to_owned(),
            Some(0) if self.seat == NodeRole::Unreachable => "No change missed".to_owned(),
            Some(0) => "Up to date".to_owned(),
            Some(lag) => count(lag, "change behind", "changes behind"),
        }
    }

    /// Describes the latest sync of the member's log, or a recent slow one.
    #[must_use]
    pub fn sync_text(&self) -> String {
        match self
            .current_status()
            .map(|it| (it.disk_stalled_ms, it.slow_sync_ms, it.last_sync_us))
        {
            Some((Some(ms), ..)) => format!("Disk stalled {}", age(ms)),
            Some((_, Some(ms), _)) => format!("Slow sync {}", age(ms)),
            Some((.., Some(..100))) => "Disk sync <0.1 ms".to_owned(),
            Some((.., Some(us))) => format!("Disk sync {}", millis(us)),
            _ => "Disk sync unknown".to_owned(),
        }
    }

    /// Describes the free space on the member's disk.
    #[must_use]
    pub fn disk_text(&self) -> String {
        match self.current_status().map(|it| it.disk) {
            Some(Some(disk)) => size(disk.free_bytes),
            Some(None) => "No disk".to_owned(),
            None => UNKNOWN.to_owned(),
        }
    }

    /// Describes how much more memory keys may take within the member's own limit.
    #[must_use]
    pub fn memory_text(&self) -> String {
        let Some(status) = self.current_status() else {
            return UNKNOWN.to_owned();
        };
        match own_capacity(status) {
            Some(bytes) => size(bytes.saturating_sub(status.memory.used_bytes)),
            None => "No limit".to_owned(),
        }
    }

    /// Returns the version that the member runs.
    #[must_use]
    pub fn version_text(&self) -> String {
        let version = self.current_status().map(|it| it.version.as_str());
        version.unwrap_or(UNKNOWN).to_owned()
    }

    #[must_use]
    pub fn has_slow_disk(&self) -> bool {
        self.current_status()
            .is_some_and(|it| it.disk_stalled_ms.or(it.slow_sync_ms).is_some())
    }

    pub(super) fn current_status(&self) -> Option<&NodeStatus> {
        let (status, _) = self.status.as_ref()?;
        (!matches!(self.seat, NodeRole::Unreachable | NodeRole::Unknown)).then_some(status)
    }
}

/// Builds the view of a member. All log positions come from the same poll: the serving node's newer
/// status would make the others appear to lag.
pub(super) fn view_of(
    old: Option<&MemberView>,
    at: usize,
    member: &MemberStatus,
    status: &NodeStatus,
    leading: Option<&NodeStatus>,
    polled_at: u64,
) -> MemberView {
    let node = &member.address.node;
    let serving = *node == status.node;
    let reported = member.status.as_ref().or_else(|| serving.then_some(status));
    let own = reported.map(|it| (Arc::new(it.clone()), polled_at));
    let progress = leading.and_then(|leader| {
        let mut followers = leader.followers.iter();
        followers.find(|follower| follower.is_of(&member.address))
    });
    let leader_contact_ms = progress.and_then(|follower| follower.last_ack_ms);
    let recent = |age: Option<u64>| age.is_some_and(|age| age <= UNREACHABLE_AFTER_MS);
    let has_contact = recent(leader_contact_ms) || recent(member.last_heard_ms);
    let seat = match reported {
        Some(_) if serving => own_seat(status),
        Some(reported) => match own_seat(reported) {
            NodeRole::Leader if leading.is_some_and(|leader| leader.node != *node) => {
                NodeRole::Unconfirmed
            }
            seat => seat,
        },
        None if has_contact && status.leader.as_ref() == Some(node) => NodeRole::Leader,
        None if has_contact => NodeRole::Unknown,
        None => NodeRole::Unreachable,
    };
    let time_of = |age: Option<u64>| Some(polled_at.saturating_sub(age?));
    let latest = time_of(member.last_heard_ms).max(time_of(leader_contact_ms));
    let last_contact = match reported {
        Some(_) => Some(polled_at),
        None => latest.max(old.and_then(|old| old.last_contact)),
    };
    let ack = leading.and_then(|leader| Some(leader.now_ms.saturating_sub(leader_contact_ms?)));
    let last_ack = old.and_then(|old| old.ack);
    let acked = matches!((ack, last_ack), (Some(ack), Some(last)) if ack > last + ACK_TOLERANCE_MS);
    MemberView {
        node: node.clone(),
        http: member.address.http.clone(),
        at,
        id: member.address.id,
        raft: member.address.raft.clone(),
        status: own.or_else(|| old?.status.clone()),
        data_differs: false,
        seat,
        voter: member.address.voter,
        read_replica: member.read_replica,
        serving,
        log: log(
            old.and_then(|old| old.log),
            reported,
            progress.map(|p| p.match_index),
            leading.map_or(0, |leader| leader.commit_index),
        ),
        last_contact,
        beats: old.map_or(0, |old| old.beats) + u32::from(acked),
        lag: None,
        behind_ms: 0,
        ack: ack.or(last_ack),
    }
}

/// Returns a member's log position: as reported, or else its last position advanced by the leader's
/// match index. For an unreachable member, stored and committed entries count as applied, as they
/// will be once it runs.
fn log(
    old: Option<LogSpan>,
    reported: Option<&NodeStatus>,
    matched: Option<u64>,
    committed: u64,
) -> Option<LogSpan> {
    if let Some(reported) = reported {
        return Some(LogSpan {
            last: reported.last_log_index,
            commit: reported.commit_index,
            applied: reported.applied_index,
            snapshot: reported.snapshot_index,
        });
    }
    let matched = matched.unwrap_or_default();
    if old.is_none() && matched == 0 {
        return None;
    }
    let mut log = old.unwrap_or_default();
    log.last = log.last.max(matched);
    log.commit = log.commit.max(matched.min(committed));
    log.applied = log.applied.max(matched.min(committed));
    Some(log)
}
