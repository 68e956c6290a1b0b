//! The next step for an operator whose node cannot use its data directory.
//!
//! An empty or reset node can replace the member of its name when that member reboots. So no advice may
//! lead to such a node beside a member that is to stay.

use std::path::Path;

use conclave_base::util::shell::{quoted, quoted_path};
use conclave_core::raft::NodeId;
use conclave_core::storage::{
    HealingRecord, delete_command, is_bound_to_name, reset_advice, reset_command,
};
use conclave_shared::MemberAddress;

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
            "If the other members have a leader, {join}. If a majority is lost, stop and \
             disable all nodes, and compare their directories with `conclave recover --dry-run`. \
             Without a better one, {salvage}"
        ),
    };
    format!("Keep `{shown}`, and delete no single file in it. {step}")
}

/// Returns the error for a directory that is a copy. `reason` names its original.
pub(super) fn for_copy(directory: &Path, reason: &str) -> String {
    let (shown, reset) = (directory.display(), reset_command(directory));
    format!(
        "the data directory `{shown}` is a copy: {reason}. It does not start again, because it could \
         take the original's place. Disable its service, and do not empty the directory. To make \
         it a new member, run `{reset} --id NEW-NAME` (it keeps the secret and the folder `multi`), \
         and start it with that -id, its own addresses and -join. To replace the original, first stop \
         and disable the original, then use --original-gone instead of --id. For a separate cluster, \
         restore a backup"
    )
}

/// Returns the advice for a node that cannot heal, because the cluster has its member elsewhere.
pub(super) fn for_other_address(directory: &Path) -> String {
    format!(
        "To keep that member, stop and disable this node, and do not empty its directory. To replace \
         that member, first stop and disable it. Then stop this node, run `{} --original-gone` (it \
         keeps the secret and the folder `multi`), and start it with -join",
        reset_command(directory)
    )
}

/// Adds the next step to a leader's refusal of this node's name.
pub(super) fn for_used_name(name: &str, directory: Option<&Path>, refusal: &str) -> String {
    let rename = match directory.filter(|it| is_bound_to_name(it)) {
        Some(directory) => format!(
            "run `{} --id NEW-NAME`, and start it with that -id",
            reset_command(directory)
        ),
        None => "start it with another -id".to_owned(),
    };
    format!(
        "{refusal}. To replace that member, first stop and disable it; from another Raft address, then \
         run `conclave members remove {}`. To keep it, stop and disable this node, or give this node a \
         new name: {rename}",
        quoted(name.as_bytes())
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
    use conclave_core::storage::ResetRecord;

    use super::*;

    #[test]
    fn a_used_name_gets_advice_that_the_directory_accepts() {
        let refusals = [
            "`n` is a member at h:1, and it is running",
            "`n` is a voter, which a read replica cannot replace: remove `n` first, or leave \
             -non-voter out",
        ];
        for refusal in refusals {
            let directory = tempfile::tempdir().unwrap();
            for path in [None, Some(directory.path())] {
                let text = for_used_name("n", path, refusal);
                assert!(text.ends_with("start it with another -id"), "{text}");
            }
            let record = ResetRecord::named(Some("n".to_owned()));
            record.write(directory.path()).unwrap();
            let text = for_used_name("n", Some(directory.path()), refusal);
            assert!(text.starts_with("`n` is a "), "{text}");
            assert!(text.contains("--id NEW-NAME"), "{text}");
            assert!(!text.contains("another -id"), "{text}");
            assert!(!text.contains("wait"), "{text}");
        }
    }

    #[test]
    fn a_member_is_disabled_before_another_node_takes_its_name() {
        let directory = Path::new("data");
        for (text, takeover) in [
            (for_copy(directory, "it runs"), "--original-gone"),
            (for_other_address(directory), "conclave reset"),
        ] {
            let (before, _) = text.split_once(takeover).unwrap();
            assert!(before.contains("first stop and disable"), "{text}");
            assert!(before.contains("do not empty"), "{text}");
        }
    }

    #[test]
    fn a_damaged_directory_may_be_that_of_a_clone() {
        let text = after_damage(Path::new("data"), 1, &[]);
        assert!(text.contains("--id NEW-NAME if another machine"), "{text}");
        let (before, _) = text.split_once("conclave recover").unwrap();
        assert!(before.contains("stop and disable all nodes"), "{text}");
    }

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
