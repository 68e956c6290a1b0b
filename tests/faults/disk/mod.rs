//! Full, slow and damaged disks, snapshots, backups and recovery.

pub(crate) mod absent_members;
mod backup_sources;
mod backup_targets;
mod broken_snapshots;
mod damage;
mod disk_full;
mod diverged_nodes;
mod erasure;
mod full_disk_locks;
mod full_disk_watches;
mod full_followers;
mod health_reports;
mod history_flush;
mod hung_leaders;
pub(crate) mod large_snapshots;
mod leases;
mod multi_backup;
pub(crate) mod power;
mod recovery;
mod restart_snapshots;
mod restored_revisions;
pub(crate) mod slow_disks;
mod stalled_disks;
