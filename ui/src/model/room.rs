//! Warnings about full disks.

use conclave_shared::{
    ClusterStatus, NodeStatus,
    api::cluster::{DiskState, Role},
};

/// What full disks mean for the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DiskWarning {
    /// Nothing can be written.
    Refused(String),
    /// Writes are still accepted.
    Scarce(String),
}

/// Returns a warning that names the voters with full or nearly full disks; `None` if the serving
/// node reports none.
#[must_use]
pub fn room(status: &NodeStatus, cluster: Option<&ClusterStatus>) -> Option<DiskWarning> {
    let others = cluster.into_iter().flat_map(|cluster| &cluster.members);
    let others = others.filter(|member| member.address.voter);
    let others = others.filter_map(|member| member.status.as_ref());
    let others = others.filter(|other| other.node != status.node);
    let known: Vec<_> = std::iter::once(status).chain(others).collect();
    let lacking: Vec<_> = known
        .iter()
        .filter(|node| state(node) != DiskState::Ok)
        .collect();
    let full = known
        .iter()
        .filter(|node| state(node) == DiskState::Full)
        .count();
    let voters = status.members.iter().filter(|member| member.voter).count();
    let disks = match lacking.as_slice() {
        [] => return None,
        [only] => format!("the disk of {} is full", only.node),
        several => format!("the disks of {} of {voters} nodes are full", several.len()),
    };
    let is_refused =
        lacking.iter().any(|node| node.role == Role::Leader) || full > (voters - 1) / 2;
    Some(match is_refused {
        true => DiskWarning::Refused(format!("Writes are refused: {disks}. Reads work.")),
        false => {
            let names: Vec<_> = lacking.iter().map(|node| node.node.as_str()).collect();
            DiskWarning::Scarce(format!("Disk full on {}.", names.join(", ")))
        }
    })
}

fn state(node: &NodeStatus) -> DiskState {
    node.disk.map_or(DiskState::Ok, |disk| disk.state)
}

#[cfg(test)]
mod tests {
    use conclave_shared::api::cluster::DiskStatus;

    use super::*;
    use crate::model::{overview::topology::tests::cluster, seats::tests::status};

    /// Returns the warning for a cluster led by `node0` whose first nodes have these disk states.
    fn warning_for(disks: &[DiskState]) -> Option<DiskWarning> {
        let disk = |state| DiskStatus {
            state,
            free_bytes: 0,
            reserve_bytes: 1,
        };
        let mut status = status(Role::Leader, 3);
        let mut cluster = cluster(&status);
        cluster
            .members
            .sort_by(|a, b| a.address.node.cmp(&b.address.node));
        for (member, state) in cluster.members.iter_mut().zip(disks) {
            if let Some(own) = &mut member.status {
                own.disk = Some(disk(*state));
            }
        }
        status.disk = disks.first().copied().map(disk);
        room(&status, Some(&cluster))
    }

    #[test]
    fn a_leader_or_a_majority_without_room_stops_writes() {
        use DiskState::{Full, Low, Ok};
        let refused = |text: &str| Some(DiskWarning::Refused(text.to_owned()));
        assert_eq!(warning_for(&[Ok, Ok, Ok]), None);
        assert_eq!(
            warning_for(&[Full, Full, Full]),
            refused("Writes are refused: the disks of 3 of 3 nodes are full. Reads work.")
        );
        assert_eq!(
            warning_for(&[Low, Ok, Ok]),
            refused("Writes are refused: the disk of node0 is full. Reads work.")
        );
        assert!(matches!(
            warning_for(&[Ok, Full, Full]),
            Some(DiskWarning::Refused(_))
        ));
        assert_eq!(
            warning_for(&[Ok, Low, Full]),
            Some(DiskWarning::Scarce("Disk full on node1, node2.".to_owned()))
        );
    }
}
