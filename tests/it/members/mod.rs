//! Forming a cluster, and changing its members and its leader.

mod behind;
pub(crate) mod changes;
mod copies;
mod copies_churn;
mod discovery;
mod discovery_pace;
mod failed_transfers;
mod forgotten_flags;
mod formation;
mod healing;
mod joins_cut_off;
mod member_list;
mod members_churn;
mod members_wrong;
pub(crate) mod moved_addresses;
mod moving;
mod old_leaders;
mod older_copies;
mod read_replica_churn;
mod read_replicas;
mod replaced_ids;
mod reset_nodes;
mod restored_machines;
mod restored_twice;
mod second_clusters;
