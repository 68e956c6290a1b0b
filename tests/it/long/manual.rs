//! The commands of `docs/three-machines.md`.

use crate::process::manual::follow;

#[tokio::test]
async fn three_machines_change_their_secret_and_survive_the_loss_of_all_disks() {
    let probe = "type dpkg prometheus rsync systemd-sysusers";
    follow("three_machines.py", "-np", probe).await;
}
