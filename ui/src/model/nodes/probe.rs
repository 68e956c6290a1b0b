//! Probes: direct status requests from this browser to a member.

use std::sync::Arc;

use conclave_shared::{NodeStatus, verdict::is_cut_off};

use crate::model::seats::{NodeRole, own_seat};

/// Longest wait for a member's answer to this browser, milliseconds.
pub const TIMEOUT_MS: u32 = 2_000;
/// Time for which a member's answer outweighs failed probes, milliseconds. A failure shows only that this
/// browser cannot reach one address.
const ANSWER_KEPT_MS: u64 = 5_000;

/// One probe of one member.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Probe {
    pub status: Option<Arc<NodeStatus>>,
    /// The member's address has responded to this browser at some time.
    pub was_reached: bool,
    /// The member joined after the page was loaded, so the page's policy forbids the request.
    pub is_blocked: bool,
    /// When the result arrived, on the page's clock, milliseconds since 1970.
    pub at_ms: u64,
}

impl Probe {
    /// Takes a newer result, unless that is a failure soon after an answer.
    pub fn update(&mut self, newer: Self) {
        self.was_reached |= newer.was_reached;
        self.is_blocked |= newer.is_blocked;
        if newer.status.is_some() || newer.at_ms.abs_diff(self.at_ms) > ANSWER_KEPT_MS {
            (self.status, self.at_ms) = (newer.status, newer.at_ms);
        }
    }

    /// Describes the member: `leader of term 9`, `follower`, `no response`.
    #[must_use]
    pub fn summary(&self) -> String {
        match self.status().map(|status| (own_seat(status), status)) {
            None if self.is_blocked => {
                "not checked: it joined after this page was loaded".to_owned()
            }
            None if self.was_reached => "no response".to_owned(),
            // The member's address may be reachable only from inside the cluster.
            None => "not reachable from here".to_owned(),
            Some((NodeRole::Leader, status)) => format!("leader of term {}", status.term),
            Some((NodeRole::ReadReplica, status)) if is_cut_off(status) => {
                "read replica without a leader".to_owned()
            }
            Some((_, status)) if is_cut_off(status) => "without a majority".to_owned(),
            Some((role, _)) => role.word().to_lowercase(),
        }
    }

    /// Returns the status that the member reported, if it responded.
    #[must_use]
    pub const fn status(&self) -> Option<&Arc<NodeStatus>> {
        self.status.as_ref()
    }
}

/// Turns milliseconds into whole microseconds.
#[must_use]
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a time that a request took"
)]
pub fn micros(millis: f64) -> u64 {
    (millis.max(0.0) * 1_000.0) as u64
}

/// Writes a time in milliseconds with one decimal below ten: `1.2 ms`, `38 ms`.
#[must_use]
pub fn millis(micros: u64) -> String {
    if micros < 10_000 {
        format!("{}.{} ms", micros / 1_000, micros % 1_000 / 100)
    } else {
        format!("{} ms", micros / 1_000)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use conclave_shared::api::cluster::Role;

    use super::*;
    use crate::model::seats::tests::status;

    pub(crate) fn answered(name: &str, role: Role) -> Probe {
        let mut status = status(role, 3);
        status.node = name.to_owned();
        Probe {
            status: Some(Arc::new(status)),
            was_reached: true,
            is_blocked: false,
            at_ms: 1_000,
        }
    }

    #[test]
    fn an_answer_outlasts_failures_for_five_seconds() {
        let mut probe = answered("n1", Role::Follower);
        for (at_ms, is_kept) in [(2_000, true), (6_000, true), (6_001, false)] {
            probe.update(Probe {
                at_ms,
                ..Probe::default()
            });
            assert_eq!(probe.status().is_some(), is_kept);
        }
        assert_eq!(probe.summary(), "no response");
    }

    #[test]
    fn a_read_replica_is_not_called_a_learner() {
        let mut probe = answered("n1", Role::Learner);
        let status = Arc::make_mut(probe.status.as_mut().unwrap());
        status.leader = Some("n0".to_owned());
        status.read_replicas = vec![status.id];
        assert_eq!(probe.summary(), "read replica");
        Arc::make_mut(probe.status.as_mut().unwrap()).leader = None;
        assert_eq!(probe.summary(), "read replica without a leader");
    }

    #[test]
    fn a_short_time_keeps_one_decimal() {
        assert_eq!(millis(940), "0.9 ms");
        assert_eq!(millis(38_900), "38 ms");
    }
}
