//! Sums up the scheduled backups of all members.

use crate::model::{member::MemberView, text::ago};

/// Returns the age of the newest backup of any member, or why there is none.
#[must_use]
pub fn last_backup(members: &[MemberView], now_ms: u64) -> String {
    let statuses = members.iter().filter_map(|it| it.status.as_ref());
    let ages = statuses.clone().filter_map(|(status, at)| {
        Some(status.backup.as_ref()?.age_ms? + now_ms.saturating_sub(*at))
    });
    match ages.min() {
        Some(ms) => ago(ms),
        None if statuses.clone().count() < members.len().max(1) => "Unknown".to_owned(),
        None if statuses.clone().any(|it| it.0.backup.is_some()) => "None yet".to_owned(),
        None => "Not scheduled".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use conclave_shared::{Role, api::backup::BackupStatus};

    use super::*;
    use crate::model::{
        seats::tests::status,
        topology::{Topology, tests::cluster},
    };

    #[test]
    fn the_newest_backup_counts() {
        let (status, mut topology) = (status(Role::Leader, 3), Topology::default());
        let mut cluster = cluster(&status);
        topology.observe(&status, &cluster, 0);
        assert_eq!(last_backup(&topology.nodes, 0), "Not scheduled");
        topology.nodes[1].status = None;
        assert_eq!(last_backup(&topology.nodes, 0), "Unknown");
        for (member, age_ms) in cluster.members.iter_mut().zip([900_000, 118_000]) {
            member.status.as_mut().unwrap().backup = Some(BackupStatus {
                age_ms: Some(age_ms),
                ..BackupStatus::default()
            });
        }
        topology.observe(&status, &cluster, 0);
        assert_eq!(last_backup(&topology.nodes, 2_000), "2 min ago");
    }
}
