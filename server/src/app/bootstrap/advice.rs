//! The next step for an operator whose node cannot use its data directory.

use std::path::Path;

use conclave_shared::MemberAddress;

use crate::raft::NodeId;
use crate::storage::{HealingRecord, delete_command, reset_advice, reset_command};
use crate::util::shell::quoted_path;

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
    let join = format!(
        "{}, and start it with -join {through}",
        reset_advice(directory)
    );
    let quoted = quoted_path(directory);
    let salvage = format!(
        "restore a backup, or save what is readable with `conclave recover --data-dir {quoted} \
         --out NEW --accept-damage`"
    );
    let voters: Vec<_> = members.iter().filter(|member| member.voter).collect();
    let step = match voters[..] {
        [only] if only.id == own => format!("This node is the only voter: {salvage}"),
        [first, second] if first.id == own || second.id == own => {
            let other = if first.id == own { second } else { first };
            format!(
                "`{}` has no majority without this node: stop it, run `conclave recover` on its \
                 directory, and start it with the result. Then, for this node, {join}",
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

/// Returns the error for a directory that is a copy. `reason` names its original.
pub(super) fn for_copy(directory: &Path, reason: &str) -> String {
    let (shown, reset) = (directory.display(), reset_command(directory));
    format!(
        "the data directory `{shown}` is a copy: {reason}. It does not start again, because it could \
         take the original's place. To make it a new member, run `{reset} --id NEW-NAME` (it keeps \
         the secret and the folder `multi`), and start it with that -id and -join. If the original is \
         gone for good, use --original-gone instead of --id. For a separate cluster, restore a backup"
    )
}

/// Returns the advice for a node that cannot heal, because the cluster has its member elsewhere.
pub(super) fn for_other_address(directory: &Path) -> String {
    format!(
        "If that member's machine still exists, stop this node for good. If this node is to replace \
         it, {}, and start it with -join",
        reset_advice(directory)
    )
}

/// Returns what to do with the old files after a healing.
pub(super) fn for_leftovers(record: &HealingRecord) -> String {
    let (shown, delete) = (record.folder.display(), delete_command(&record.folder));
    if record.ahead {
        let quoted = quoted_path(&record.folder);
        return format!(
            "`{shown}` has writes which the cluster lacks: `conclave recover --data-dir {quoted} \
             --out NEW` reads them. Afterwards `{delete}` deletes the folder"
        );
    }
    format!("The old files are in `{shown}`. Once you have checked the disk, run `{delete}`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_which_the_cluster_lacks_are_not_blamed_on_the_disk() {
        let mut record = HealingRecord {
            folder: "/my data/left-1".into(),
            cluster_id: String::new(),
            old_id: 1,
            new_id: 9,
            reason: String::new(),
            older_copy: true,
            ahead: false,
            time_ms: 0,
            peers: Vec::new(),
            was_voter: true,
        };
        let text = for_leftovers(&record);
        assert!(text.contains("checked the disk"), "{text}");
        assert!(
            text.contains("--data-dir '/my data' --delete left-1"),
            "{text}"
        );
        record.ahead = true;
        let text = for_leftovers(&record);
        assert!(
            text.contains("recover --data-dir '/my data/left-1'"),
            "{text}"
        );
        assert!(!text.contains("disk"), "{text}");
    }
}
