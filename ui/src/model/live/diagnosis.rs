//! Explains why a node that responds serves no data, and so has no event stream either.

use conclave_shared::{
    ClusterStatus, NodeStatus,
    api::cause::{Cause, HEALING},
    verdict::{HealthVerdict, Statement, Tone},
};

/// Returns the verdict on a node that refuses even its status, with this `cause` and `detail`.
#[must_use]
pub fn of_starting(cause: Option<Cause>, detail: &str) -> HealthVerdict {
    let mut verdict = match cause {
        Some(Cause::Healing) => waiting("Healing", &format!("This node is healing: {HEALING}.")),
        Some(Cause::Joining) => waiting("Joining", "This node is joining."),
        _ => waiting("Starting", "This node is starting."),
    };
    // The detail may have addresses and errors of the system.
    verdict.details = vec![format!("The response: {detail}.")];
    verdict
}

fn waiting(label: &str, problem: &str) -> HealthVerdict {
    let step = Statement::step("Wait for the node.")
        .noting("The page goes on by itself. If this lasts, read the node's log.");
    HealthVerdict::new("starting", Tone::Warn, label, Statement::problem(problem))
        .advising("It serves no keys or locks yet.", step)
}

/// Returns true if a node with this status serves data.
#[must_use]
pub const fn serves_data(status: &NodeStatus) -> bool {
    status.suspended.is_none() && !status.awaiting_data
}

/// Returns the verdict on a node that gives its status, but serves no data.
#[must_use]
pub fn of_dataless(status: &NodeStatus, cluster: &ClusterStatus) -> HealthVerdict {
    let verdict = HealthVerdict::for_dashboard(status, cluster, &[]);
    if status.suspended.is_some() {
        return verdict;
    }
    let node = &status.node;
    let headline = format!("{node} is joining, and has not received the cluster's data yet.");
    let mut joining = waiting("Joining", &headline);
    // The verdict on a known cluster may say what keeps the data away.
    if !cluster.members.is_empty() && !verdict.steps.is_empty() {
        joining.details = vec![format!("{} {}", verdict.headline(), verdict.advice())];
    }
    joining
}

#[cfg(test)]
mod tests {
    use conclave_shared::Role;

    use super::*;
    use crate::model::{seats::tests::status, topology::tests::cluster};

    #[test]
    fn a_starting_node_has_its_cause_and_its_reason() {
        for (cause, label) in [
            (None, "Starting"),
            (Some(Cause::Unknown), "Starting"),
            (Some(Cause::Joining), "Joining"),
            (Some(Cause::Healing), "Healing"),
        ] {
            let verdict = of_starting(cause, "why");
            assert_eq!(verdict.label, label);
            assert!(verdict.headline().contains(&label.to_lowercase()));
            assert_eq!(verdict.details, ["The response: why."]);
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
        let reason = of_dataless(&status, &cluster).steps[0].whole();
        assert_eq!(reason, "The reason: why");
    }
}
