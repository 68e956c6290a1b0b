//! Texts of the Overview screen.

use crate::model::{
    member::MemberView,
    seats::NodeRole,
    text::{age, grouped},
    topology::Topology,
};

/// Age above which a status is shown as old.
pub const OLD_MS: u64 = 5_000;
/// Age above which a status is shown as very old.
pub const VERY_OLD_MS: u64 = 30_000;

/// Returns the value of `data-age`; none while the last contact is recent.
#[must_use]
pub const fn freshness(last_contact: Option<u64>, now: u64) -> Option<&'static str> {
    let Some(last_contact) = last_contact else {
        return Some("very-old");
    };
    match now.saturating_sub(last_contact) {
        0..=OLD_MS => None,
        age if age <= VERY_OLD_MS => Some("old"),
        _ => Some("very-old"),
    }
}

/// Formats a member's state and the time since the last contact: `Unreachable 38 s`.
#[must_use]
pub fn role(member: &MemberView, now: u64) -> String {
    let word = member.seat.word();
    match (member.seat, member.last_contact) {
        (NodeRole::Unreachable, Some(last_contact)) => {
            format!("{word} {}", age(now.saturating_sub(last_contact)))
        }
        _ => word.to_owned(),
    }
}

/// Returns how much of the lag arc is filled, in percent: a third at 10 entries, all at 1,000 or
/// more.
#[must_use]
#[expect(clippy::cast_precision_loss, reason = "a logarithm of it")]
pub fn arc(member: &MemberView) -> f64 {
    match member.lag {
        Some(lag) if member.seat != NodeRole::Leader => {
            ((lag as f64 + 1.0).log10() / 3.0 * 100.0).min(100.0)
        }
        _ => 0.0,
    }
}

/// Formats a number, with at most one decimal below ten and none above.
#[must_use]
pub fn number(number: f64) -> String {
    if number < 9.95 && (number - number.round()).abs() >= 0.05 {
        format!("{number:.1}")
    } else {
        grouped(whole(number))
    }
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a rate is not negative, and far below 2^64"
)]
fn whole(number: f64) -> u64 {
    number.round() as u64
}

/// Describes the leader's tenure, or how long there has been no leader.
#[must_use]
pub fn tenure(topology: &Topology, now: u64) -> String {
    if let Some(tenure) = &topology.tenure {
        let time = age(now.saturating_sub(tenure.since));
        let over = if tenure.at_least { "over " } else { "" };
        return format!("{} leader for {over}{time}", tenure.leader);
    }
    let Some(since) = topology.leaderless else {
        return String::new();
    };
    format!("Electing, {}", age(now.saturating_sub(since)))
}

/// Shortens a name that would not fit into a label.
#[must_use]
pub fn clipped(name: &str) -> String {
    const MOST: usize = 14;
    if name.chars().count() <= MOST {
        return name.to_owned();
    }
    name.chars().take(MOST - 1).chain(['…']).collect()
}

/// Returns the diagram's text alternative: the term, then a line per member.
#[must_use]
pub fn picture(topology: &Topology, now: u64) -> String {
    let mut text = format!("Cluster diagram. Term {}.", topology.term);
    for member in &topology.nodes {
        text.push_str(&format!("\n{}: {}", member.node, role(member, now)));
        if let Some(log) = member.log {
            text.push_str(&format!(", applied {}", grouped(log.applied)));
        }
        text.push_str(&format!(". {}. {}.", member.lag_text(), member.sync_text()));
    }
    text
}

#[cfg(test)]
mod tests {
    use conclave_shared::api::cluster::Role;

    use super::*;
    use crate::model::nodes::timeline::tests::leader_since;
    use crate::model::{member::Span, seats::tests::status, topology::tests::cluster};

    fn topology(role: Role) -> Topology {
        let status = status(role, 3);
        let mut topology = Topology::default();
        topology.observe(&status, &cluster(&status), 10_000);
        topology
    }

    #[test]
    fn what_is_old_is_said_to_be() {
        assert_eq!(freshness(Some(10_000), 15_000), None);
        assert_eq!(freshness(Some(10_000), 15_001), Some("old"));
        assert_eq!(freshness(Some(10_000), 40_001), Some("very-old"));
        assert_eq!(freshness(None, 0), Some("very-old"));
        assert_eq!(freshness(Some(10_000), 9_000), None, "a clock set back");
    }

    #[test]
    fn a_lag_has_a_number_and_a_time() {
        let mut member = topology(Role::Leader).nodes.swap_remove(1);
        assert_eq!(member.lag_text(), "Up to date");
        member.lag = Some(1_204);
        member.behind = Some(Span {
            ms: 430,
            at_least: false,
        });
        assert_eq!(member.lag_text(), "1,204 behind, 0.4 s");
        member.lag = None;
        assert_eq!(member.lag_text(), "Lag unknown");
    }

    #[test]
    fn the_arc_grows_by_the_logarithm() {
        let mut member = topology(Role::Leader).nodes.swap_remove(1);
        let mut arc_of = |lag| {
            member.lag = Some(lag);
            arc(&member)
        };
        assert!(arc_of(0).abs() < 0.001);
        assert!((arc_of(9) - 100.0 / 3.0).abs() < 0.001);
        assert!((arc_of(99) - 200.0 / 3.0).abs() < 0.001);
        assert!((arc_of(1_000_000) - 100.0).abs() < 0.001);
    }

    #[test]
    fn a_reign_is_as_long_as_is_known() {
        let mut topology = topology(Role::Leader);
        assert_eq!(tenure(&topology, 22_000), "node0 leader for over 12 s");
        topology.learn(&[leader_since(1_000, true)]);
        assert_eq!(tenure(&topology, 22_000), "node0 leader for over 21 s");
    }

    #[test]
    fn an_election_has_a_duration() {
        assert_eq!(
            tenure(&topology(Role::Candidate), 11_200),
            "Electing, 1.2 s"
        );
    }

    #[test]
    fn the_picture_has_a_line_per_member() {
        let message = picture(&topology(Role::Leader), 10_000);
        assert_eq!(message.lines().count(), 4);
        assert!(message.contains("node0: Leader, applied 41."), "{message}");
        assert!(
            message.contains("node2: Follower, applied 41. Up to date."),
            "{message}"
        );
    }

    #[test]
    fn a_rate_below_ten_has_a_decimal() {
        assert_eq!(number(0.0), "0");
        assert_eq!(number(0.4), "0.4");
        assert_eq!(number(3.0), "3");
        assert_eq!(number(1_204.4), "1,204");
    }
}
