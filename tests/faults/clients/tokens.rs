//! The rows about tokens and their files.

use std::fs;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use conclave_tests::wait::keep_fault_for;
use conclave_tests::{Cluster, Request};
use rustix::process::Signal;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpListener;

use super::cell::{CellResult, ClientCell, ClientJob, ClientKind, LOCK_LOST, require};
use super::reports::ReportedTrouble::{AtMostOnce, Once};
use super::row::{ClientRow, PERMISSIONS, RowPlan, TOKEN_NAME, TTL, replace};

/// The exit codes of the commands for a refused token, and for a file that has none.
const REFUSED: i32 = 77;
const INVALID_INPUT: i32 = 65;
/// Connections after which a client has surely read its token file again.
const CONNECTIONS: usize = 3;

async fn on_one_node(plan: RowPlan) -> (ClientRow, Cluster) {
    let cluster = Cluster::builder().nodes(1).secured().start().await;
    (plan.on(&cluster, &[0]).await, cluster)
}

async fn revoke_first_token(row: &ClientRow) {
    let target = format!("/api/keys/conclave/revoked/{TOKEN_NAME}");
    let response = row.site.ask(&Request::put(&target, "")).await;
    assert!(response.status < 300, "{response:?}");
}

/// Waits until an adapter ends with an error that contains `cause`. A command ends with `code`.
async fn wait_error(cell: &ClientCell, id: usize, code: i32, cause: &str) -> CellResult {
    let is_command = cell.client == ClientKind::Commands;
    let code = if is_command { code } else { 1 };
    cell.wait_end(id, &[code]).await?;
    let error = cell.adapters[id].error();
    require(error.to_lowercase().contains(cause), || {
        format!("the error lacks `{cause}`: {error}")
    })
}

/// Gives the clients a token of another name, and revokes the first. No job may be interrupted.
async fn rename_token(row: &mut ClientRow, encode: fn(&str) -> Vec<u8>) {
    let token = row.new_token("renamed", PERMISSIONS);
    replace(&row.site.token_file(), encode(&token));
    row.settle("with the new token").await;
    revoke_first_token(row).await;
    keep_fault_for(TTL + Duration::from_secs(2)).await;
    row.settle("after the old token's end").await;
    row.each(async |cell| {
        if cell.job == ClientJob::Register {
            cell.check_never_gone().await?;
        }
        let has_stopped = cell
            .adapters
            .iter()
            .any(|it| !it.said("stopped").is_empty());
        require(!has_stopped, || "the leader has stopped".to_owned())?;
        cell.check_reports(AtMostOnce).await
    })
    .await;
}

pub(super) async fn renamed_token(plan: RowPlan) {
    let (mut row, _cluster) = on_one_node(plan).await;
    row.begin().await;
    rename_token(&mut row, |text| text.into()).await;
    row.finish().await;
}

/// Python's mapping and `register` have no caller to raise an error to, so they keep trying.
fn outlasts_a_refusal(cell: &ClientCell) -> bool {
    cell.client == ClientKind::PythonMapping || cell.is(ClientKind::Python, ClientJob::Register)
}

pub(super) async fn revoked_token(plan: RowPlan) {
    let (mut row, _cluster) = on_one_node(plan).await;
    row.begin().await;
    revoke_first_token(&row).await;
    row.each(async |cell| {
        if outlasts_a_refusal(cell) {
            cell.wait_trouble_is_reported(&[0]).await?;
            return cell.wait_mappings_say("no").await;
        }
        let ids = Vec::from_iter(cell.active().map(|it| it.id));
        for adapter in &cell.adapters {
            adapter.is_retired.set(true);
        }
        for id in ids {
            let has_led = !cell.adapters[id].said("leading").is_empty();
            if has_led && cell.client == ClientKind::Commands {
                cell.wait_end(id, &[LOCK_LOST]).await?;
            } else {
                wait_error(cell, id, REFUSED, "revoked").await?;
            }
            let lines = cell.adapters[id].lines();
            require(!has_led || lines.contains(&"stopped".to_owned()), || {
                "the leader was not told to stop".to_owned()
            })?;
        }
        Ok(())
    })
    .await;
    let token = row.new_token("successor", PERMISSIONS);
    replace(&row.site.token_file(), token);
    row.site.folder.change(&row.site).await;
    row.each(async |cell| {
        if !outlasts_a_refusal(cell) {
            return Ok(());
        }
        cell.settle().await?;
        cell.check_reports(Once).await
    })
    .await;
    row.finish().await;
}

/// Starts every job, which must end with an error that contains `cause`, before it does anything.
async fn check_start_fails(row: &mut ClientRow, code: i32, cause: &str) {
    row.each(async |cell| {
        let id = cell.add();
        wait_error(cell, id, code, cause).await?;
        let lines = cell.adapters[id].lines();
        // A service may start before a slow machine has got the refusal.
        let is_work = |line: &&String| line.starts_with("state") || line.starts_with("leading");
        let work = lines.iter().find(is_work);
        require(work.is_none(), || format!("printed {work:?}"))
    })
    .await;
}

pub(super) async fn missing_permission(plan: RowPlan) {
    let (mut row, _cluster) = on_one_node(plan).await;
    row.site.folder.change(&row.site).await;
    let token = row.new_token("outsider", "write:other/ lock:other/");
    replace(&row.site.token_file(), token);
    check_start_fails(&mut row, REFUSED, "this request needs").await;
    row.finish().await;
}

/// A file without a token ends a job at its start. Later, the last good token stays in use.
async fn check_bad_file(mut row: ClientRow, cluster: &mut Cluster, content: &[u8]) {
    let file = row.site.token_file();
    let token = fs::read(&file).expect("a token");
    replace(&file, content);
    check_start_fails(&mut row, INVALID_INPUT, "token").await;
    replace(&file, &token);
    row.begin().await;

    replace(&file, content);
    // Every job must now log in again.
    cluster.restart_all().await;
    row.each(async |cell| {
        // The commands that `conclave lock` runs are new programs, which cannot start.
        if cell.is(ClientKind::Commands, ClientJob::Lead) {
            return cell.check_running();
        }
        if cell.job == ClientJob::Register {
            let target = format!("/api/keys/{}", cell.name);
            cell.site.ask(&Request::delete(&target)).await;
        }
        cell.settle().await
    })
    .await;
    row.site.folder.change(&row.site).await;
    row.each(async |cell| match cell.job {
        ClientJob::Follow => cell.settle().await,
        _ => Ok(()),
    })
    .await;
    replace(&file, &token);
    row.settle("with the token again").await;
    row.finish().await;
}

/// Listens on loopback, and keeps the first bytes of each connection.
async fn recording_listener() -> (String, Arc<Mutex<Vec<Vec<u8>>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    let received = Arc::new(Mutex::new(Vec::new()));
    let recording = received.clone();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let mut bytes = Vec::with_capacity(16 << 10);
            drop(client.read_buf(&mut bytes).await);
            recording.lock().expect("no panic").push(bytes);
        }
    });
    (address, received)
}

/// Starts a job with `first` in its token file, which then gets `token`. The address has no scheme.
async fn check_no_clear_text(cell: &mut ClientCell, first: &str, token: &str) -> CellResult {
    let (address, received) = recording_listener().await;
    let file = cell.journal.with_file_name("login");
    replace(&file, first);
    let mut command = cell.command();
    command.env("CONCLAVE_ADDR", address);
    command.env("CONCLAVE_TOKEN_FILE", &file);
    let id = cell.add_with(command);
    let adapter = &cell.adapters[id];
    adapter.is_retired.set(true);
    let count = || received.lock().expect("no panic").len();
    for more in [1, CONNECTIONS] {
        let wanted = count() + more;
        cell.until("connects or ends", async || {
            let is_done = count() >= wanted || adapter.exit_code().is_some();
            require(is_done, || adapter.error())
        })
        .await?;
        replace(&file, token);
    }
    adapter.signal(Signal::KILL);
    require(first.is_empty() || count() > 0, || {
        format!("has not connected: {}", adapter.error())
    })?;
    let bytes = received.lock().expect("no panic").concat();
    let is_clear = String::from_utf8_lossy(&bytes).contains(token.trim());
    require(!is_clear, || "has sent the token in clear text".to_owned())
}

pub(super) async fn empty_token_file(plan: RowPlan) {
    let (mut row, mut cluster) = on_one_node(plan).await;
    let token = row.new_token(TOKEN_NAME, PERMISSIONS);
    row.each(async |cell| {
        check_no_clear_text(cell, "", &token).await?;
        check_no_clear_text(cell, &token, &token).await
    })
    .await;
    check_bad_file(row, &mut cluster, b"").await;
}

pub(super) async fn secret_as_token_file(plan: RowPlan) {
    let (row, mut cluster) = on_one_node(plan).await;
    let secret = fs::read(&row.secret().file).expect("a secret");
    check_bad_file(row, &mut cluster, &secret).await;
}

/// Returns the text with a byte order mark and the line ends of Windows.
fn marked(text: &str) -> String {
    format!("\u{feff}{}", text.replace('\n', "\r\n"))
}

fn utf16(text: &str, bytes_of: fn(u16) -> [u8; 2]) -> Vec<u8> {
    marked(text).encode_utf16().flat_map(bytes_of).collect()
}

pub(super) async fn byte_order_marks(plan: RowPlan) {
    let (mut row, _cluster) = on_one_node(plan).await;
    let files = [row.site.token_file(), row.site.certificate_file()];
    let texts = files.map(|file| (fs::read_to_string(&file).expect("a file"), file));
    for (text, file) in &texts {
        replace(file, marked(text));
    }
    row.site.folder.change(&row.site).await;
    row.each(async |cell| {
        cell.add();
        cell.settle().await
    })
    .await;
    for (text, file) in &texts {
        replace(file, utf16(text, u16::to_le_bytes));
    }
    row.each(async |cell| {
        cell.add();
        cell.settle().await?;
        // The new service has taken the key over, which the first one would report.
        if cell.job == ClientJob::Register {
            cell.end_by(0, Signal::TERM, 0).await?;
        }
        cell.forget_reports().await
    })
    .await;
    rename_token(&mut row, |text| utf16(text, u16::to_be_bytes)).await;
    row.finish().await;
}
