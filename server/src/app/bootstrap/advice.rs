//! The next step for an operator whose node cannot use its data directory.

use std::path::Path;

use conclave_shared::MemberAddress;

use crate::raft::NodeId;
use crate::security::SECRET_FILE;

/// Returns the advice for the node `own`. `members` is its last known membership, or empty.
pub(super) fn after_damage(directory: &Path, own: NodeId, members: &[MemberAddress]) -> String {
    let shown = directory.display();
    let others: Vec<_> = members.iter().filter(|member| member.id != own).collect();
    let addresses: Vec<_> = others.iter().map(|member| member.http.as_str()).collect();
    let through = if addresses.is_empty() {
        "and a member's address".to_owned()
    } else {
        addresses.join(",")
    };
    let secret = directory.join(SECRET_FILE);
    let secret = if secret.exists() {
        format!("-secret {}", secret.display())
    } else {
        "-secret if the cluster has one".to_owned()
    };
    let join =
        format!("start this node with a new, empty directory, -join {through}, and {secret}");
    let salvage = format!(
        "restore a backup, or save what is readable with `conclave recover --data-dir {shown} \
         --out NEW --accept-damage`"
    );
    let voters: Vec<_> = members.iter().filter(|member| member.voter).collect();
    let step = match voters[..] {
        [only] if only.id == own => format!("This node is the only voter: {salvage}"),
        [first, second] if first.id == own || second.id == own => {
            let other = if first.id == own { second } else { first };
            format!(
                "`{}` has no majority without this node: stop it, run `conclave recover` on its \
                 directory, and start it with the result. Then {join}",
                other.node
            )
        }
        _ => format!(
            "If the other members have a leader, {join}. If a majority is lost, compare all \
             directories with `conclave recover --dry-run`. Without a better one, {salvage}"
        ),
    };
    format!("Keep `{shown}`, and delete no single file in it. {step}")
}
