//! Texts of the Overview screen.

use conclave_shared::{majority, verdict::HealthVerdict};

use crate::model::{
    member::MemberView,
    seats::NodeRole,
    text::{age, grouped},
    topology::Topology,
};

/// Age above which a status is shown as old.
const OLD_AGE_MS: u64 = 5_000;
/// Age above which a status is shown as very old.
const VERY_OLD_AGE_MS: u64 = 30_000;
/// Time from which a lag is worth a word. Under load, every follower is a moment behind.
const NOTABLE_LAG_MS: u64 = 2_000;

/// Returns the value of `data-age`; none while the last contact is recent.
#[must_use]
pub const fn freshness(last_contact: Option<u64>, now: u64) -> Option<&'static str> {
    let Some(last_contact) = last_contact else {
        return Some("very-old");
    };
    match now.saturating_sub(last_contact) {
        0..=OLD_AGE_MS => None,
        age if age <= VERY_OLD_AGE_MS => Some("old"),
        _ => Some("very-old"),
    }
}

/// Formats a member's state and the time since the last contact: `Unreachable for 38 s`.
#[must_use]
pub fn role(member: &MemberView, now: u64) -> String {
    let word = member.seat.word();
    match (member.seat, member.last_contact) {
        (NodeRole::Unreachable, Some(last_contact)) => {
            format!("{word} for {}", age(now.saturating_sub(last_contact)))
        }
        _ => word.to_owned(),
    }
}

/// Returns a verdict as a title and the sentences after it.
#[must_use]
pub fn lead(mut verdict: HealthVerdict) -> (String, String) {
    if let Some(first) = verdict.findings.first_mut() {
        // The title says the same.
        first.lead_in = "";
    }
    let mut text = verdict.headline();
    // Other verdicts may begin with the name of a node, whose case must stay.
    if let (Some(first), "healthy") = (text.get_mut(..1), verdict.kind) {
        first.make_ascii_uppercase();
    }
    (verdict.label, text)
}

/// Returns what is wrong with a member's data, disk or lag, the worst first.
#[must_use]
pub fn problems(member: &MemberView) -> Vec<String> {
    let mut problems = Vec::new();
    if member.data_differs {
        problems.push("Data differs".to_owned());
    }
    if member.has_slow_disk() {
        problems.push(member.sync_text());
    }
    let is_late = member.behind_ms >= NOTABLE_LAG_MS;
    let is_far = member.status.as_ref().is_some_and(|(it, _)| it.behind);
    if (is_late || is_far) && member.lag > Some(0) && !member.data_differs {
        problems.push(member.lag_text());
    }
    problems
}

/// Returns the voters that are up as a figure, and the number that a majority needs.
#[must_use]
pub fn voters_up(members: &[MemberView]) -> (String, usize) {
    let voters = members.iter().filter(|it| it.voter);
    let all = voters.clone().count();
    let up = voters.filter(|it| it.seat != NodeRole::Unreachable).count();
    (format!("{up} of {all}"), majority::size(all))
}

/// Returns a rate as a figure, and the words after it: `4.2`, `writes a second`.
#[must_use]
pub fn rate(per_second: f64, noun: &str) -> (String, String) {
    let figure = number(per_second);
    let plural = if figure == "1" { "" } else { "s" };
    (figure, format!("{noun}{plural} a second"))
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

/// Returns the leader's role, with its tenure if the start of that is known: `Leader for 12 min`.
#[must_use]
pub fn leader(topology: &Topology, now: u64) -> String {
    let known = topology.tenure.as_ref().filter(|it| !it.at_least);
    match known.map(|it| now.saturating_sub(it.since)) {
        Some(ms @ 1_000..) => format!("Leader for {}", age(ms)),
        _ => "Leader".to_owned(),
    }
}

/// Returns the diagram's text alternative, with a line per member.
#[must_use]
pub fn picture(topology: &Topology, now: u64) -> String {
    let mut text = "Cluster diagram.".to_owned();
    for member in &topology.nodes {
        text += &format!("\n{}: {}.", member.node, role(member, now));
        for problem in problems(member) {
            text += &format!(" {problem}.");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use conclave_shared::api::cluster::Role;

    use super::*;
    use crate::model::nodes::timeline::tests::leader_since;
    use crate::model::{seats::tests::status, topology::tests::cluster};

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
    fn only_a_lasting_lag_is_a_problem() {
        let mut member = topology(Role::Leader).nodes.swap_remove(1);
        let mut after = |ms| {
            (member.lag, member.behind_ms) = (Some(1_204), ms);
            problems(&member)
        };
        assert!(after(1_200).is_empty());
        assert_eq!(after(3_000), ["1,204 changes behind"]);
    }

    #[test]
    fn the_lead_says_what_the_cluster_survives() {
        let of = |voters, joint| {
            let mut status = status(Role::Leader, voters);
            status.joint = joint;
            let verdict = HealthVerdict::for_dashboard(&status, &cluster(&status), &[]);
            let (title, text) = lead(verdict);
            format!("{title}|{text}")
        };
        assert_eq!(of(1, false), "Single node|No replicas yet.");
        assert_eq!(
            of(2, false),
            "No spare voter|2 of 2 voters up. One failure stops all writes."
        );
        assert_eq!(
            of(3, false),
            "Healthy|All 3 voters are up. The cluster survives 1 failure."
        );
        assert!(of(6, true).ends_with("2 failures. A membership change is in progress."));
    }

    #[test]
    fn a_tenure_is_shown_only_if_its_start_is_known() {
        let mut topology = topology(Role::Leader);
        assert_eq!(leader(&topology, 22_000), "Leader");
        topology.learn(&[leader_since(1_000, false)]);
        assert_eq!(leader(&topology, 1_100), "Leader");
        assert_eq!(leader(&topology, 22_000), "Leader for 21 s");
    }

    #[test]
    fn the_picture_has_a_line_per_member() {
        assert_eq!(
            picture(&topology(Role::Leader), 10_000),
            "Cluster diagram.\nnode0: Leader.\nnode1: Follower.\nnode2: Follower."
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
