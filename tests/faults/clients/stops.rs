//! The rows in which a job loses its key or its lock, or is stopped by its program.

use conclave_tests::wait::keep_fault_for;
use conclave_tests::{Cluster, Request};
use rustix::process::Signal;

use super::cell::{CellResult, ClientCell, ClientJob, ClientKind, require};
use super::reports::ReportedTrouble::{AtMostOnce, Once};
use super::row::{ClientRow, RowPlan, TTL};

/// The exit code of an adapter whose work has failed.
const WORK_FAILED: i32 = 3;
/// The exit code of a command that TERM ends while it runs no other command.
const TERMINATED: i32 = 143;
/// Most times that a lock is broken. A renewal can reveal the loss before the next write does.
const MAX_BREAKS: usize = 20;

async fn started(plan: RowPlan) -> (ClientRow, Cluster) {
    let cluster = Cluster::builder().nodes(1).secured().start().await;
    let mut row = plan.on(&cluster, &[0]).await;
    row.begin().await;
    (row, cluster)
}

async fn delete(cell: &ClientCell, target: &str) {
    cell.site.ask(&Request::delete(target)).await;
}

/// A second start takes the key. The first service repairs it only after the second has ended.
async fn check_second_start(cell: &mut ClientCell) -> CellResult {
    let lease = cell.wait_registered().await?;
    let second = cell.add();
    cell.wait_registered().await?;
    let taken = cell.record().await;
    cell.wait_trouble_is_reported(&[0]).await?;
    // A new lease is no reason to overwrite the key either.
    delete(cell, &format!("/api/leases/{lease}")).await;
    keep_fault_for(TTL * 2 / 3).await;
    let record = cell.record().await;
    let is_untouched = taken["value"].as_str() == Some(&second.to_string())
        && taken["mod_revision"] == record["mod_revision"];
    require(is_untouched, || {
        format!("the other process's key was overwritten: {record}")
    })?;
    cell.end_by(second, Signal::USR2, WORK_FAILED).await?;
    cell.settle().await?;
    cell.check_reports(Once).await
}

pub(super) async fn deleted_registration(plan: RowPlan) {
    let (mut row, _cluster) = started(plan).await;
    row.each(async |cell| {
        delete(cell, &format!("/api/keys/{}", cell.name)).await;
        let lease = cell.wait_registered().await?;
        cell.check_reports(AtMostOnce).await?;
        delete(cell, &format!("/api/leases/{lease}")).await;
        cell.settle().await?;
        cell.check_reports(AtMostOnce).await?;
        check_second_start(cell).await
    })
    .await;
    row.finish().await;
}

pub(super) async fn broken_lock(plan: RowPlan) {
    let (mut row, _cluster) = started(plan).await;
    row.each(async |cell| {
        for _ in 0..MAX_BREAKS {
            let (id, token) = cell.leader()?;
            cell.excuse(id);
            delete(cell, &format!("/api/locks?name={}&force=true", cell.name)).await;
            cell.wait_stops_leading((id, token)).await?;
            cell.settle().await?;
            cell.check_fenced().await?;
            if !cell.adapters[id].said("refused").is_empty() {
                return Ok(());
            }
        }
        Err("no write with an old token was refused".to_owned())
    })
    .await;
    row.finish().await;
}

pub(super) async fn frozen_holder(plan: RowPlan) {
    let (mut row, _cluster) = started(plan).await;
    row.each(async |cell| {
        let (id, token) = cell.leader()?;
        cell.excuse(id);
        cell.adapters[id].signal(Signal::STOP);
        cell.until("the waiter leads", async || {
            let leads = cell.active().any(|it| it.token() > Some(token));
            require(leads, String::new)
        })
        .await?;
        cell.adapters[id].signal(Signal::CONT);
        cell.wait_stops_leading((id, token)).await?;
        cell.settle().await
    })
    .await;
    row.finish().await;
}

/// The exit code of an adapter that TERM ends while its program does no work.
fn code_when_idle(cell: &ClientCell) -> i32 {
    let is_command = cell.client == ClientKind::Commands;
    if is_command { TERMINATED } else { 0 }
}

async fn stop_candidates(cell: &mut ClientCell) -> CellResult {
    let (leader, _) = cell.leader()?;
    let waiter = cell.active().find(|it| it.id != leader);
    let waiter = waiter.expect("two candidates").id;
    cell.end_by(waiter, Signal::TERM, code_when_idle(cell))
        .await?;
    let lock = cell.lock().await;
    require(lock["next"][0].is_null(), || {
        format!("the waiter has not left the queue: {lock}")
    })?;
    for (signal, code) in [(Signal::TERM, 0), (Signal::USR2, WORK_FAILED)] {
        cell.add();
        cell.settle().await?;
        let (leader, token) = cell.leader()?;
        cell.end_by(leader, signal, code).await?;
        cell.settle().await?;
        cell.check_one_leader_at_a_time()?;
        let events = cell.site.events(&cell.name).await;
        let mut own = events.iter().filter(|it| it["token"] == token);
        require(own.any(|it| it["change"] == "released"), || {
            format!("the lock was not released after {signal:?}")
        })?;
    }
    Ok(())
}

async fn stop_services(cell: &mut ClientCell) -> CellResult {
    for (id, signal, code) in [(0, Signal::TERM, 0), (1, Signal::USR2, WORK_FAILED)] {
        cell.end_by(id, signal, code).await?;
        let record = cell.record().await;
        require(record["code"] == "key_not_found", || {
            format!("the key has stayed after {signal:?}: {record}")
        })?;
        cell.add();
        cell.settle().await?;
    }
    Ok(())
}

pub(super) async fn stop_by_the_program(plan: RowPlan) {
    let (mut row, _cluster) = started(plan).await;
    row.each(async |cell| match cell.job {
        ClientJob::Follow => cell.end_by(0, Signal::TERM, code_when_idle(cell)).await,
        ClientJob::Lead => stop_candidates(cell).await,
        ClientJob::Register => stop_services(cell).await,
    })
    .await;
    row.finish().await;
}
