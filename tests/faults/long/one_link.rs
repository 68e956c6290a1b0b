//! The leader can reach only one follower, and another voter is dead.

use crate::network::one_link::write_without;

#[tokio::test]
async fn five_voters_of_which_one_is_dead_replace_a_leader_with_one_link() {
    write_without(5, 1).await;
}
