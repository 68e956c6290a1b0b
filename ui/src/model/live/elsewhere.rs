//! State of the rest of the cluster while the serving node is unreachable or cut off.

use conclave_shared::NodeStatus;

use super::trouble::{StatusProbe, Trouble};
use crate::model::{
    headline::{Headline, danger, warn},
    seats::{NodeRole, own_seat},
};

/// Returns the probed member that reports itself as confirmed leader.
#[must_use]
pub fn leader(probes: &[StatusProbe]) -> Option<&StatusProbe> {
    let leads = |probe: &&StatusProbe| {
        let status = probe.status.as_deref();
        status.is_some_and(|status| own_seat(status) == NodeRole::Leader)
    };
    probes.iter().find(leads)
}

/// Returns the Overview headline for an unreachable or cut-off serving node; `None` if the normal
/// headline still applies.
#[must_use]
pub fn headline(trouble: Trouble, status: &NodeStatus, probes: &[StatusProbe]) -> Option<Headline> {
    let node = &status.node;
    let what = match trouble {
        Trouble::NoNetwork => "This browser has no network.".to_owned(),
        Trouble::Lost => format!("{node} is unreachable."),
        Trouble::Refused(_) => format!("{node} sends no events."),
        Trouble::CutOff => format!("{node} is cut off."),
        Trouble::NoQuorum | Trouble::Removed => return None,
    };
    Some(match leader(probes) {
        Some(leader) => warn(format!(
            "{what} {} is the leader, the cluster works.",
            leader.node
        )),
        None => danger(what),
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use conclave_shared::Role;

    use super::*;
    use crate::model::seats::tests::status;

    #[test]
    fn a_lost_node_says_that_the_others_go_on() {
        let mut other = status(Role::Leader, 3);
        other.node = "node1".to_owned();
        let probe = |status| StatusProbe {
            node: "node1".to_owned(),
            http: "localhost:11001".to_owned(),
            status,
        };
        let own = status(Role::Leader, 3);
        let message = |trouble, status| headline(trouble, &own, &[probe(status)]);
        assert_eq!(
            message(Trouble::Lost, Some(Arc::new(other))),
            Some(warn(
                "node0 is unreachable. node1 is the leader, the cluster works.".to_owned()
            ))
        );
        assert_eq!(
            message(Trouble::CutOff, None),
            Some(danger("node0 is cut off.".to_owned()))
        );
        assert_eq!(message(Trouble::NoQuorum, None), None);
    }
}
