//! The rows whose clients reach the cluster through one balanced address.

use std::fs;
use std::sync::Arc;

use conclave_tests::wait::try_wait_for;
use conclave_tests::{Cluster, Request, TestNode};
use serde_json::json;
use tokio::sync::Notify;

use super::balancer::{BalancedPage, RequestBalancer};
use super::cell::{CellResult, ClientCell, ClientJob, require};
use super::reports::ReportedTrouble::AtMostOnce;
use super::row::{ClientRow, RowPlan, SOON};

/// Three of the largest pages.
const FILLERS: usize = 2_100;
/// The owner that gets the sessions of the old leaders.
const STRANGER: &str = "stranger";
/// Most new clusters that are prepared. An entry of the node itself can take a wanted number.
const MAX_PREPARATIONS: usize = 10;

/// The balancer logs in by itself, if `CONCLAVE_TEST_SECRET` secures the nodes.
async fn without_login(plan: RowPlan, cluster: &Cluster, order: &[usize]) -> ClientRow {
    let row = plan.on(cluster, order).await;
    drop(fs::remove_file(row.site.token_file()));
    row
}

fn check_pages(pages: &[BalancedPage]) -> CellResult {
    let expired = pages.iter().position(|it| it.is_gone && !it.is_pinned);
    let pinned = pages.iter().position(|it| it.is_pinned);
    require(pinned.is_some(), || {
        format!("no listing was pinned, in {} pages", pages.len())
    })?;
    require(expired.is_some() && expired < pinned, || {
        "a listing was pinned before a cursor had expired".to_owned()
    })
}

pub(super) async fn busy_behind_a_balancer(plan: RowPlan) {
    let cluster = Cluster::start().await;
    let mut row = without_login(plan, &cluster, &[0, 1, 2]).await;
    let (site, changes) = (row.site.clone(), Arc::new(Notify::new()));
    site.folder.fillers.set(FILLERS);
    site.folder.change(&site).await;
    let mut balancers = Vec::new();
    for cell in &mut row.cells {
        let balancer = RequestBalancer::start(cluster.addresses()).await;
        balancer.state().changes = Some(changes.clone());
        balancer.state().trims_once = true;
        balancer.state().cuts_streams = true;
        cell.addresses.clone_from(&balancer.url);
        balancers.push(balancer);
        cell.begin();
    }
    let listed = try_wait_for("every follower has a result", SOON, async || {
        site.folder.change(&site).await;
        changes.notify_waiters();
        let mut followers = row.cells.iter().filter(|it| it.job == ClientJob::Follow);
        let has_listed = |cell: &ClientCell| {
            cell.check_running().is_err() || !cell.adapters[0].said("state").is_empty()
        };
        require(followers.all(has_listed), String::new)
    });
    // Each cell judges its own follower.
    drop(Box::pin(listed).await);
    row.each(async |cell| {
        cell.check_running()?;
        if cell.job != ClientJob::Follow {
            return Ok(());
        }
        require(!cell.adapters[0].said("state").is_empty(), || {
            format!("no result under writes: {}", cell.adapters[0].error())
        })?;
        cell.check_whole_and_ordered()?;
        let balancer = balancers.iter().find(|it| it.url == cell.addresses);
        check_pages(&balancer.expect("a balancer").state().pages)
    })
    .await;
    row.settle("behind the balancer").await;
    row.each(async |cell| cell.check_reports(AtMostOnce).await)
        .await;
    row.finish().await;
}

/// Writes until the node's log has reached `index`.
async fn write_up_to(node: &TestNode, index: u64) {
    let (mut client, request) = (node.client(), Request::put("/api/keys/padding", ""));
    let mut reached = node.status_number("applied_index").await;
    while reached < index {
        let response = client.send(&request).await.expect("a response");
        reached = response.json()["revision"].as_u64().expect("a revision");
    }
}

/// Lets the stranger hold each lock. In data format 5 it takes the given session, and false means that
/// it got another one.
async fn take_sessions(node: &TestNode, sessions: &[(u64, String)]) -> bool {
    let claim = json!({"owner": STRANGER, "ttl_ms": 600_000}).to_string();
    let repeats_sessions = node.status_number("format").await == 5;
    for (session, name) in sessions {
        // In format 5, a session is the log index of its first claim.
        if repeats_sessions {
            write_up_to(node, session - 1).await;
        }
        let grant = node.post(&format!("/api/locks?name={name}"), &claim).await;
        let granted = grant.expect_status(200).json()["session"].take();
        if repeats_sessions && granted.as_str() != Some(&session.to_string()) {
            return false;
        }
    }
    true
}

/// Makes node 1 a new cluster, in which the stranger has the lock of each leader.
async fn prepare_successor(row: &ClientRow, cluster: &mut Cluster) {
    let mut sessions = Vec::new();
    for cell in row.cells.iter().filter(|it| it.job == ClientJob::Lead) {
        let lock = cell.lock().await;
        let session = lock["holder"]["session"].as_str().map(str::parse::<u64>);
        sessions.extend(session.map(|it| (it.expect("a number"), cell.name.clone())));
    }
    sessions.sort();
    for _ in 0..MAX_PREPARATIONS {
        cluster.wipe(1, &[]);
        cluster[1].start().await;
        if take_sessions(&cluster[1], &sessions).await {
            return;
        }
    }
    panic!("no new cluster gave the sessions {sessions:?}");
}

/// Checks that the old leader stops, and leaves the stranger's lock alone. Then frees that lock.
async fn check_yields_to_the_stranger(cell: &mut ClientCell) -> CellResult {
    if let Ok(leader) = cell.leader() {
        cell.wait_stops_leading(leader).await?;
    }
    let waiting = try_wait_for("all candidates queue", SOON, async || {
        cell.restart_commands();
        let lock = cell.lock().await;
        if lock["holder"]["owner"] != STRANGER {
            return Ok(Err(format!("the stranger's lock was released: {lock}")));
        }
        cell.check_queued(&lock, None).map(Ok)
    });
    Box::pin(waiting).await??;
    let target = format!("/api/locks?name={}&force=true", cell.name);
    cell.site.ask(&Request::delete(&target)).await;
    Ok(())
}

/// The new cluster is prepared beforehand, and then takes over the address. So the leaders meet it
/// well before their deadline, however slow the machine is.
pub(super) async fn empty_restart(plan: RowPlan) {
    let mut cluster = Cluster::builder()
        .nodes(2)
        .repeating_sessions_if_possible()
        .prepare()
        .await;
    cluster.form_of(1).await;
    let mut row = without_login(plan, &cluster, &[0]).await;
    let balancer = RequestBalancer::start(cluster.addresses()).await;
    for cell in &mut row.cells {
        cell.addresses.clone_from(&balancer.url);
    }
    write_up_to(&cluster[0], 20).await;
    row.begin().await;
    row.settle("before the restart").await;
    Box::pin(prepare_successor(&row, &mut cluster)).await;

    // The new folder is older than the followers' revision, which the new cluster has passed too.
    let reached = cluster[0].status_number("applied_index").await;
    row.site.use_node(&cluster[1]);
    row.site.folder.move_to_a_new_cluster();
    row.site.folder.change(&row.site).await;
    write_up_to(&cluster[1], reached + 50).await;
    balancer.state().nodes = cluster.addresses_of(&[1]);
    cluster[0].kill();
    row.each(async |cell| {
        if cell.job == ClientJob::Lead {
            check_yields_to_the_stranger(cell).await?;
        }
        cell.settle().await?;
        cell.check_reports(AtMostOnce).await
    })
    .await;
    row.settle("in the new cluster").await;
    row.finish().await;
}
