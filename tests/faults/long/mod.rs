//! Tests that CI leaves out: `cargo xtask long`. Some need an earlier server, etcd, or minutes of faults,
//! and are ignored except in their own command. The others vary a quicker test, mostly in a file of the
//! same name.

mod absent_members;
mod alone;
mod buckets;
mod commands;
mod counters;
mod distance;
mod etcd;
mod format_switch;
mod history_upgrade;
mod large_snapshots;
mod manual;
pub(crate) mod mixed_versions;
mod moved_addresses;
mod one_link;
mod power;
mod quotas;
mod shared_locks;
mod slow_disks;
mod stalled_requests;
mod stalled_watchers;
mod upgrade_with_locks;

/// Returns the server that an upgrade begins with.
fn earlier_server() -> std::path::PathBuf {
    conclave_tests::settings::earlier_binary()
        .expect("a server in CONCLAVE_EARLIER_BIN, which `cargo xtask rolling` sets")
}
