//! The commands of `docs/three-machines.md`.

use crate::process::manual::follow;

#[tokio::test]
async fn three_machines_are_upgraded_change_their_secret_and_survive_lost_disks() {
    let probe = "type dpkg openssl prometheus rsync systemd-sysusers \"$CONCLAVE_TEST_MINIO\"";
    follow("three_machines.py", "-np", probe).await;
}
