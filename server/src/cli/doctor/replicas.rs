//! Reports the differences that a running node has found between its state and other members'.

use conclave_shared::NodeStatus;
use conclave_shared::verdict::HOW_TO_REJOIN;

use super::Finding;

pub(super) fn of_node(status: &NodeStatus) -> Option<Finding> {
    let differences = status.state_comparisons.iter().filter(|it| !it.equal);
    let differences: Vec<_> = differences
        .map(|it| format!("`{}` at log index {}", it.node, it.index))
        .collect();
    if differences.is_empty() {
        return None;
    }
    let diverged: Vec<_> = status
        .members
        .iter()
        .filter(|member| status.diverged.contains(&member.id))
        .map(|member| format!("`{}`", member.node))
        .collect();
    let advice = if diverged.is_empty() {
        "no majority is known to agree: copy every data directory before you replace a node"
            .to_owned()
    } else {
        let names = diverged.join(" and ");
        format!("remove {names} from the cluster, and stop each removed node. {HOW_TO_REJOIN}")
    };
    Some(Finding::fail(
        format!("replicas compared by `{}`", status.node),
        format!(
            "its data differs from {}; {advice}",
            differences.join(" and ")
        ),
    ))
}
