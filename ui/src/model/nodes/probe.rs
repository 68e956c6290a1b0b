//! Probes: direct status requests from this browser to a member.

use std::{collections::BTreeMap, sync::Arc};

use conclave_shared::{NodeStatus, verdict::is_cut_off};

use crate::model::{
    order::sort,
    seats::{NodeRole, own_seat},
};

/// Interval between probes of a member while the screen is visible, milliseconds.
pub const EVERY_MS: u64 = 5_000;
/// Longest wait for a member's answer to this browser, milliseconds.
pub const LIMIT_MS: u32 = 2_000;
/// Consecutive failed probes after which a member counts as unreachable, if the cluster cannot
/// reach it either.
pub const MISSES: u32 = 3;
/// Clock skew above which a node's row shows a warning, milliseconds.
pub const SKEW_MS: u64 = 2_000;

/// Result of a probe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProbeResult {
    /// The member's self-reported status.
    Answered(Arc<NodeStatus>),
    /// No usable response, with the reason.
    Silent(String),
    /// The member joined after the page was loaded, so the content security policy blocks its
    /// address.
    NotAllowed,
}

/// One probe of one member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Probe {
    pub word: ProbeResult,
    /// Consecutive failed probes, including this one.
    pub misses: u32,
    /// The member has responded to this browser at some time.
    pub was_reached: bool,
    /// When the result arrived, on the page's clock, milliseconds since 1970.
    pub at_ms: u64,
    /// Round-trip time, microseconds.
    pub took_us: u64,
    /// The node's wall clock minus this browser's at the midpoint of the request, milliseconds.
    pub offset_ms: i64,
    /// The raw response body.
    pub raw: Arc<str>,
}

impl Probe {
    /// The probe of a member that the page may not contact.
    #[must_use]
    pub fn not_allowed(at_ms: u64) -> Self {
        Self {
            word: ProbeResult::NotAllowed,
            misses: 0,
            was_reached: false,
            at_ms,
            took_us: 0,
            offset_ms: 0,
            raw: "".into(),
        }
    }

    /// Carries over the count of consecutive failures.
    #[must_use]
    pub fn after(mut self, before: Option<&Self>) -> Self {
        if self.misses > 0 {
            self.misses = before.map_or(0, |before| before.misses).saturating_add(1);
        }
        self
    }

    /// Describes the member: `leader of term 9`, `follower`, `no response`.
    #[must_use]
    pub fn summary(&self) -> String {
        match self.status().map(|status| (own_seat(status), status)) {
            None if self.was_reached => "no response".to_owned(),
            // The member's address may be reachable only from inside the cluster.
            None => "not checked from this browser".to_owned(),
            Some((NodeRole::Leader, status)) => format!("leader of term {}", status.term),
            Some((_, status)) if is_cut_off(status) => "without a majority".to_owned(),
            Some((role, _)) => role.as_str().to_owned(),
        }
    }

    /// Returns the status that the member reported, if it responded.
    #[must_use]
    pub const fn status(&self) -> Option<&Arc<NodeStatus>> {
        match &self.word {
            ProbeResult::Answered(status) => Some(status),
            ProbeResult::Silent(_) | ProbeResult::NotAllowed => None,
        }
    }
}

/// Returns the clock skew, in milliseconds, of each node that is off by more than [`SKEW_MS`] plus
/// half a round trip. The reference is the median clock, or the serving node's clock if there are
/// fewer than three.
#[must_use]
pub fn skews(serving: &str, probes: &BTreeMap<String, Probe>) -> BTreeMap<String, i64> {
    let answered = || probes.iter().filter(|(_, probe)| probe.status().is_some());
    let mut offsets: Vec<i64> = answered().map(|(_, probe)| probe.offset_ms).collect();
    sort(&mut offsets, Ord::cmp);
    let of_serving = answered().find(|(name, _)| *name == serving);
    let reference = match (offsets.len(), of_serving) {
        (3.., _) => offsets[offsets.len() / 2],
        (_, Some((_, probe))) => probe.offset_ms,
        _ => return BTreeMap::new(),
    };
    let skew = |(name, probe): (&String, &Probe)| {
        let skew = probe.offset_ms - reference;
        let certain = SKEW_MS + probe.took_us / 2_000;
        (skew.unsigned_abs() > certain).then(|| (name.clone(), skew))
    };
    answered().filter_map(skew).collect()
}

/// Turns a browser's milliseconds into whole microseconds.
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

    pub(crate) fn answered(name: &str, role: Role, offset_ms: i64) -> Probe {
        let mut status = status(role, 3);
        status.node = name.to_owned();
        Probe {
            word: ProbeResult::Answered(Arc::new(status)),
            misses: 0,
            was_reached: true,
            at_ms: 1_000,
            took_us: 1_200,
            offset_ms,
            raw: "{}".into(),
        }
    }

    fn probes(offsets: &[(&str, i64)]) -> BTreeMap<String, Probe> {
        let probe = |(name, offset): &(&str, i64)| {
            let probe = answered(name, Role::Follower, *offset);
            ((*name).to_owned(), probe)
        };
        offsets.iter().map(probe).collect()
    }

    #[test]
    fn of_three_clocks_the_odd_one_is_marked_and_not_the_browsers() {
        let off = skews(
            "n1",
            &probes(&[("n1", 60_000), ("n2", 60_010), ("n3", 63_000)]),
        );
        assert_eq!(off, BTreeMap::from([("n3".to_owned(), 2_990)]));
    }

    #[test]
    fn the_serving_nodes_own_clock_is_marked_when_the_others_agree() {
        let off = skews("n1", &probes(&[("n1", -9_000), ("n2", 5), ("n3", 0)]));
        assert_eq!(off.keys().collect::<Vec<_>>(), ["n1"]);
    }

    #[test]
    fn of_two_clocks_the_other_one_is_compared_with_the_serving_node() {
        let off = skews("n1", &probes(&[("n1", 0), ("n2", 2_500)]));
        assert_eq!(off, BTreeMap::from([("n2".to_owned(), 2_500)]));
        assert!(skews("n9", &probes(&[("n1", 0), ("n2", 2_500)])).is_empty());
    }

    #[test]
    fn only_misses_in_a_row_are_counted() {
        let miss = || Probe {
            misses: 1,
            ..answered("n1", Role::Follower, 0)
        };
        let second = miss().after(Some(&miss().after(None)));
        assert_eq!(second.misses, 2);
        let answer = answered("n1", Role::Follower, 0).after(Some(&second));
        assert_eq!(answer.misses, 0);
        assert_eq!(miss().after(Some(&answer)).misses, 1);
    }

    #[test]
    fn half_a_slow_round_trip_is_no_skew() {
        let mut probes = probes(&[("n1", 0), ("n2", 2_500)]);
        probes.get_mut("n2").unwrap().took_us = 1_500_000;
        assert!(skews("n1", &probes).is_empty());
    }

    #[test]
    fn a_short_time_keeps_one_decimal() {
        assert_eq!(millis(940), "0.9 ms");
        assert_eq!(millis(38_900), "38 ms");
    }
}
