//! The rows in which nodes fail.

use std::fs::{self, File};
use std::path::PathBuf;
use std::time::Duration;

use conclave_tests::faults::loop_disk;
use conclave_tests::report::skipped;
use conclave_tests::wait::keep_fault_for;
use conclave_tests::{Cluster, TestNode, wait_for};
use rustix::fs::{FallocateFlags, fallocate, fstatvfs};
use tokio::time::Instant;

use super::cell::{CellResult, ClientCell, ClientJob, ClientKind};
use super::reports::ReportedTrouble::{AtMostOnce, Once};
use super::row::{ClientRow, RowPlan, SOON};

/// Longer than every TTL and every call's time limit, so that a repeated report would show.
const OUTAGE: Duration = Duration::from_secs(20);
const DISK_MIB: u64 = 96;
const RESERVE_BYTES: u64 = 32 << 20;

/// Returns a row whose clients use the leader first, and the order in which they try the nodes.
async fn on_the_leader(plan: RowPlan, cluster: &Cluster) -> (ClientRow, [usize; 3]) {
    let leader = cluster.leader().await;
    let order = [leader, (leader + 1) % 3, (leader + 2) % 3];
    (plan.on(cluster, &order).await, order)
}

async fn check_failover(row: &mut ClientRow, when: &str) {
    row.settle(when).await;
    row.each(async |cell| cell.check_reports(AtMostOnce).await)
        .await;
}

pub(super) async fn killed_leader(plan: RowPlan) {
    let mut cluster = Cluster::builder().secured().start().await;
    let (mut row, order) = on_the_leader(plan, &cluster).await;
    row.begin().await;
    cluster[order[0]].kill();
    check_failover(&mut row, "after the kill").await;
    row.finish().await;
}

/// Keeps a node silent for so long that a client that returns to it would report trouble again.
async fn check_lasting_failover(row: &mut ClientRow, when: &str) {
    let end = Instant::now() + OUTAGE;
    row.settle(when).await;
    keep_fault_for(end - Instant::now()).await;
    check_failover(row, when).await;
}

pub(super) async fn frozen_node(plan: RowPlan) {
    let cluster = Cluster::builder().secured().start().await;
    let (mut row, order) = on_the_leader(plan, &cluster).await;
    row.begin().await;
    cluster[order[0]].pause();
    check_lasting_failover(&mut row, "during the freeze").await;
    cluster[order[0]].resume();
    check_failover(&mut row, "after the freeze").await;
    row.finish().await;
}

pub(super) async fn cut_off_node(plan: RowPlan) {
    let cluster = Cluster::builder().secured().links().start().await;
    let (mut row, order) = on_the_leader(plan, &cluster).await;
    row.begin().await;
    cluster.links().isolate(order[0]);
    check_lasting_failover(&mut row, "during the cut").await;
    row.finish().await;
}

pub(super) async fn rolling_restart(plan: RowPlan) {
    let mut cluster = Cluster::builder().secured().start().await;
    let (mut row, order) = on_the_leader(plan, &cluster).await;
    row.begin().await;
    for index in order {
        cluster[index].stop().await;
        cluster[index].start().await;
        check_failover(&mut row, "after a restart").await;
    }
    row.finish().await;
}

/// Starts a candidate while nobody can queue. Without `--wait`, `conclave lock` ends with `code`.
async fn add_candidate(cell: &mut ClientCell, code: i32) -> CellResult {
    let id = cell.add();
    if cell.client == ClientKind::Commands {
        cell.adapters[id].is_retired.set(true);
        cell.add_with(cell.command_for("lead-with-wait"));
        cell.wait_end(id, &[code]).await?;
    }
    Ok(())
}

async fn wait_all_report(cell: &ClientCell) -> CellResult {
    let ids = Vec::from_iter(cell.active().map(|it| it.id));
    cell.wait_trouble_is_reported(&ids).await
}

/// Ends an outage that began at `start`, and checks that every job goes on.
async fn end_outage(mut row: ClientRow, cluster: &mut Cluster, start: Instant) {
    keep_fault_for(start + OUTAGE - Instant::now()).await;
    for node in cluster.nodes_mut().iter_mut().filter(|it| !it.is_started()) {
        node.spawn();
    }
    cluster.wait_formed(&[0, 1, 2], SOON).await;
    row.settle("after the outage").await;
    row.each(async |cell| cell.check_reports(Once).await).await;
    row.finish().await;
}

pub(super) async fn no_quorum_at_the_start(plan: RowPlan) {
    let mut cluster = Cluster::builder().secured().start().await;
    let (mut row, order) = on_the_leader(plan, &cluster).await;
    row.site.folder.change(&row.site).await;
    row.site.read("/api/locks?limit=1").await;
    cluster[order[0]].kill();
    cluster[order[1]].kill();
    let start = Instant::now();
    row.each(async |cell| {
        match cell.job {
            ClientJob::Follow => {
                cell.add();
                // The crate reads at the level that its program has chosen.
                if cell.client != ClientKind::Rust {
                    cell.wait_for_last_change().await?;
                }
                cell.wait_mappings_say("no").await?;
            }
            ClientJob::Lead => add_candidate(cell, 69).await?,
            ClientJob::Register => {
                cell.add();
                cell.wait_serving().await?;
            }
        }
        wait_all_report(cell).await
    })
    .await;
    end_outage(row, &mut cluster, start).await;
}

pub(super) async fn no_quorum_later(plan: RowPlan) {
    let mut cluster = Cluster::builder().secured().start().await;
    let (mut row, order) = on_the_leader(plan, &cluster).await;
    row.begin().await;
    cluster[order[0]].kill();
    cluster[order[1]].kill();
    let start = Instant::now();
    row.each(async |cell| {
        if let Ok(leader) = cell.leader() {
            cell.wait_stops_leading(leader).await?;
        }
        wait_all_report(cell).await?;
        cell.wait_mappings_say("no").await
    })
    .await;
    end_outage(row, &mut cluster, start).await;
}

/// Leaves half of the reserve free, so that the node refuses changes, but can write its log.
fn fill(node: &TestNode) -> PathBuf {
    let path = node.disk().expect("a disk").folder().join("filler");
    let file = File::create(&path).expect("a new file");
    let disk = fstatvfs(&file).expect("a file system");
    let length = disk.f_bavail * disk.f_frsize - RESERVE_BYTES / 2;
    fallocate(&file, FallocateFlags::empty(), 0, length).expect("free space");
    path
}

async fn wait_for_status(node: &TestNode, wanted: impl Fn(u16) -> bool) {
    wait_for("the disks are noticed", SOON, async || {
        let response = node.put("/api/keys/probe", "").await;
        let is_wanted = wanted(response.status);
        is_wanted.then_some(()).ok_or(format!("{response:?}"))
    })
    .await;
}

pub(super) async fn full_disks(plan: RowPlan) {
    if let Some(missing) = loop_disk::missing() {
        return skipped(&format!("needs {missing}"));
    }
    let flags = ["-disk-reserve-bytes", &RESERVE_BYTES.to_string()];
    let builder = Cluster::builder().secured().args(&flags);
    let cluster = builder.disks(DISK_MIB).start().await;
    let (mut row, order) = on_the_leader(plan, &cluster).await;
    row.begin().await;
    let fillers = Vec::from_iter(cluster.nodes().iter().map(fill));
    wait_for_status(&cluster[order[2]], |status| status == 507).await;
    let end = Instant::now() + OUTAGE;
    row.each(async |cell| match cell.job {
        // Reads continue.
        ClientJob::Follow => {
            cell.add();
            cell.wait_current().await
        }
        ClientJob::Lead => {
            if let Ok(leader) = cell.leader() {
                cell.wait_stops_leading(leader).await?;
            }
            add_candidate(cell, 74).await?;
            wait_all_report(cell).await
        }
        ClientJob::Register => {
            let id = cell.add();
            cell.wait_serving().await?;
            cell.wait_trouble_is_reported(&[id]).await
        }
    })
    .await;
    keep_fault_for(end - Instant::now()).await;
    for filler in fillers {
        fs::remove_file(filler).expect("a filler");
    }
    wait_for_status(&cluster[order[2]], |status| status < 300).await;
    row.settle("with free space").await;
    row.each(async |cell| match cell.job {
        ClientJob::Follow => cell.check_reports(AtMostOnce).await,
        ClientJob::Lead => cell.check_reports(Once).await,
        // The first service has lost its key to the second, which is another trouble.
        ClientJob::Register => {
            cell.check_running()?;
            cell.adapters[0].is_retired.set(true);
            cell.check_reports(Once).await
        }
    })
    .await;
    row.finish().await;
}
