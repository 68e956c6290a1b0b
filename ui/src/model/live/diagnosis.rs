//! Explains why a node that responds serves no data, and so has no event stream either.

use conclave_shared::{
    ClusterStatus, NodeStatus,
    verdict::{HEALING, HealthVerdict, Tone},
};

/// What the refusal of a node that is starting has before its reason.
const STARTING: &str = "this node is starting: ";
const WORKS: &str = "It serves no keys or locks yet.";
const ADVICE: &str =
    "Wait for the node. The page goes on by itself. If this lasts, read the node's log.";

/// Returns the verdict on a node that refuses even its status, with this `detail`.
#[must_use]
pub fn of_starting(detail: &str) -> HealthVerdict {
    let reason = detail.strip_prefix(STARTING).unwrap_or(detail);
    let label = if reason.contains(HEALING) {
        "Healing"
    } else if reason.starts_with("waiting to join") {
        "Joining"
    } else {
        "Starting"
    };
    let state = format!("This node is {}", label.to_lowercase());
    let headline = match label {
        "Healing" => format!("{state}: {HEALING}."),
        _ => format!("{state}."),
    };
    let mut verdict = HealthVerdict::new("starting", Tone::Warn, label, headline);
    // The reason may have addresses and errors of the system.
    if reason != HEALING {
        verdict.details = vec![format!("The reason: {reason}.")];
    }
    verdict.advising(WORKS, ADVICE)
}

/// Returns true if a node with this status serves data.
#[must_use]
pub const fn serves_data(status: &NodeStatus) -> bool {
    status.suspended.is_none() && !status.awaiting_data
}

/// Returns the verdict on a node that gives its status, but serves no data.
#[must_use]
pub fn of_dataless(status: &NodeStatus, cluster: &ClusterStatus) -> HealthVerdict {
    let verdict = HealthVerdict::of(status, cluster, &[]);
    if status.suspended.is_some() {
        return verdict;
    }
    let node = &status.node;
    let headline = format!("{node} is joining, and has not received the cluster's data yet.");
    let mut joining = HealthVerdict::new("starting", Tone::Warn, "Joining", headline);
    // The verdict on a known cluster may say what keeps the data away.
    if !cluster.members.is_empty() && !verdict.advice.is_empty() {
        joining.details = vec![format!("{} {}", verdict.headline, verdict.advice)];
    }
    joining.advising(WORKS, ADVICE)
}

#[cfg(test)]
mod tests {
    use conclave_shared::Role;

    use super::*;
    use crate::model::{seats::tests::status, topology::tests::cluster};

    #[test]
    fn a_starting_node_has_its_reason() {
        for (reason, label) in [
            ("the node is not up yet", "Starting"),
            ("waiting to join through a:1", "Joining"),
            (HEALING, "Healing"),
        ] {
            let verdict = of_starting(&format!("{STARTING}{reason}"));
            assert_eq!(verdict.label, label);
            assert!(verdict.headline.contains(&label.to_lowercase()));
            assert!((verdict.headline + &verdict.details.concat()).contains(reason));
        }
    }

    #[test]
    fn a_new_member_is_joining_and_a_suspended_one_says_why() {
        let mut status = status(Role::Leader, 3);
        let cluster = cluster(&status);
        assert!(serves_data(&status));
        status.awaiting_data = true;
        assert!(!serves_data(&status));
        assert_eq!(of_dataless(&status, &cluster).label, "Joining");
        status.suspended = Some("why".to_owned());
        assert_eq!(of_dataless(&status, &cluster).advice, "The reason: why");
    }
}
