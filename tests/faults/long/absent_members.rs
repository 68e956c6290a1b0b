//! Long absences of a member.

use crate::disk::absent_members::{
    BusyWrites, fill_small_disks, restart_keepers, stop_each_in_turn,
};

#[tokio::test]
async fn the_history_survives_200_000_writes_during_each_stop() {
    stop_each_in_turn(BusyWrites {
        clients: 64,
        each: 3_125,
        bytes: 256,
    })
    .await;
}

#[tokio::test]
async fn nodes_restart_with_400_mb_of_log_for_an_absent_member() {
    restart_keepers(BusyWrites::large(800)).await;
}

#[tokio::test]
async fn small_disks_take_more_than_their_size_in_writes_beside_a_dead_member() {
    fill_small_disks(BusyWrites::large(1_200)).await;
}
