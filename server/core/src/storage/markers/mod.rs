//! The small files that record what has happened to a data directory: its last address, how far its
//! log was synced, a reset, a healing, a move, a suspension. `storage` lists their names.

mod address;
pub mod cut_marker;
pub mod etcd_addresses;
pub(super) mod former_member;
pub(super) mod healing_record;
pub(super) mod left_folder;
pub(super) mod lower_bound;
pub(super) mod moving;
pub(super) mod reset_record;
pub(super) mod rival_cluster;
pub mod secured_mark;
