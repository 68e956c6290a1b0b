//! One row of the table: its cells, what they share, and its verdict.

use std::cell::RefCell;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use conclave_tests::report::skipped;
use conclave_tests::secured::{TestSecret, secret_at};
use conclave_tests::{Client, Cluster, Request, Response, TestNode, tools, wait_for};
use futures::future::join_all;
use serde_json::Value;
use tempfile::TempDir;

use super::COLUMNS;
use super::cell::{CellResult, ClientCell};
use super::follow::ChangingFolder;

/// Enough for a lock to expire and pass on, on a busy machine.
pub(super) const SOON: Duration = Duration::from_secs(60);
/// The TTL of every adapter's lock or lease.
pub(super) const TTL: Duration = Duration::from_secs(10);
pub(super) const PERMISSIONS: &str = "read:app/ write:services/ write:jobs/ lock:jobs/";
/// The name of the token with which the clients begin.
pub(super) const TOKEN_NAME: &str = "clients";
/// Lines of a failed cell's output that are shown.
const SHOWN_LINES: usize = 40;

/// A row's name, and for each column why the situation cannot arise there.
pub(super) struct RowPlan {
    name: &'static str,
    reasons: [Option<&'static str>; COLUMNS.len()],
}

impl RowPlan {
    /// Returns `None`, and skips the test, if an interpreter is missing.
    pub(super) fn new(
        name: &'static str,
        reasons: [Option<&'static str>; COLUMNS.len()],
    ) -> Option<Self> {
        for interpreter in ["python3", "node"] {
            if Command::new(interpreter).arg("--version").output().is_err() {
                skipped(&format!("{interpreter} is not installed"));
                return None;
            }
        }
        Some(Self { name, reasons })
    }

    /// Prepares the cells, and starts no adapter. The clients try the nodes in the given order.
    pub(super) async fn on(self, cluster: &Cluster, order: &[usize]) -> ClientRow {
        let last = &cluster[order[order.len() - 1]];
        let site = Rc::new(RowSite {
            files: TempDir::with_prefix("conclave-clients-").expect("a temporary folder"),
            addresses: cluster.addresses_of(order).join(","),
            node: RefCell::new(last.http_address()),
            folder: ChangingFolder::default(),
        });
        let columns = COLUMNS.into_iter().zip(self.reasons);
        let cells = columns.filter(|(_, reason)| reason.is_none());
        let cells = cells.map(|((client, job), _)| ClientCell::new(client, job, &site));
        let mut row = ClientRow {
            name: self.name,
            cells: cells.collect(),
            site,
            secret: secret_at(&last.http_address()),
            confidential: Vec::new(),
        };
        if let Some(secret) = row.secret.clone() {
            let text = fs::read_to_string(&secret.file).expect("a secret");
            let parts = text.lines().filter(|it| it.len() > 16 && !it.contains(' '));
            row.confidential.extend(parts.map(str::to_owned));
            let command = ["secret", "certificate", &tools::text(&secret.file)];
            let certificate = tools::run(cluster.folder(), &command, 0).await.stdout;
            replace(&row.site.certificate_file(), certificate);
            let token = row.new_token(TOKEN_NAME, PERMISSIONS);
            replace(&row.site.token_file(), token);
        }
        row
    }
}

/// Replaces a file in one step.
pub(super) fn replace(file: &Path, content: impl AsRef<[u8]>) {
    let draft = file.with_extension("new");
    fs::write(&draft, content).expect("a writable file");
    fs::rename(draft, file).expect("a writable folder");
}

/// What the cells of a row share.
pub(super) struct RowSite {
    pub(super) files: TempDir,
    pub(super) addresses: String,
    /// The address of a node that the row does not disturb, for the test's own requests.
    node: RefCell<String>,
    pub(super) folder: ChangingFolder,
}

impl RowSite {
    /// The name lacks the word `token`, which an error must bring by itself.
    pub(super) fn token_file(&self) -> PathBuf {
        self.files.path().join("login")
    }

    pub(super) fn certificate_file(&self) -> PathBuf {
        self.files.path().join("ca.pem")
    }

    pub(super) fn use_node(&self, node: &TestNode) {
        self.node.replace(node.http_address());
    }

    /// Repeats a request until the cluster has decided it.
    pub(super) async fn ask(&self, request: &Request) -> Response {
        let mut client = Client::new(self.node.borrow().clone());
        let what = request.to_string();
        let asking = wait_for(&what, SOON, async || match client.send(request).await {
            Ok(response) if response.status < 500 => Ok(response),
            other => Err(format!("{other:?}")),
        });
        Box::pin(asking).await
    }

    /// Returns the JSON at `target`, which has a query, as of a consistent read.
    pub(super) async fn read(&self, target: &str) -> Value {
        let request = Request::get(&format!("{target}&level=consistent"));
        let request = request.header("Accept", "application/json");
        self.ask(&request).await.json()
    }

    /// Returns the changes of a key and of the lock of the same name, the oldest first.
    pub(super) async fn events(&self, name: &str) -> Vec<Value> {
        // The history is local, so the node must catch up first.
        self.read("/api/locks?limit=1").await;
        let target = format!("/api/history?prefix={name}&types=put,delete,expire,lock&limit=1000");
        let page = self.ask(&Request::get(&target)).await.json();
        assert!(page["next"].is_null(), "the history has several pages");
        let events = page["events"].as_array().expect("events");
        events.iter().rev().cloned().collect()
    }
}

pub(super) struct ClientRow {
    name: &'static str,
    pub(super) cells: Vec<ClientCell>,
    pub(super) site: Rc<RowSite>,
    secret: Option<Arc<TestSecret>>,
    /// Texts that no client may print.
    confidential: Vec<String>,
}

impl ClientRow {
    pub(super) fn secret(&self) -> &TestSecret {
        self.secret.as_ref().expect("a secured cluster")
    }

    /// Returns the content of a token file.
    pub(super) fn new_token(&mut self, name: &str, permissions: &str) -> String {
        let token = self.secret().token(&format!("create {name} {permissions}"));
        let (_, signature) = token.rsplit_once('.').expect("a signed token");
        self.confidential.push(signature.to_owned());
        token + "\n"
    }

    /// Runs a step in all cells at once, except those that have failed.
    pub(super) async fn each(&mut self, step: impl AsyncFn(&mut ClientCell) -> CellResult) {
        let cells = self.cells.iter_mut().filter(|it| it.failure.is_none());
        join_all(cells.map(async |cell| cell.failure = Box::pin(step(cell)).await.err())).await;
    }

    /// Changes the folder, and waits until every job is done. `when` goes into the failures.
    pub(super) async fn settle(&mut self, when: &str) {
        self.site.folder.change(&self.site).await;
        self.each(async |cell| cell.settle().await.map_err(|it| format!("{when}: {it}")))
            .await;
    }

    /// Starts every job, and waits until it is done.
    pub(super) async fn begin(&mut self) {
        self.site.folder.change(&self.site).await;
        self.each(async |cell| {
            cell.begin();
            cell.settle().await?;
            cell.forget_reports().await
        })
        .await;
    }

    /// Checks the rules of every situation, and fails if any cell has failed.
    #[expect(clippy::print_stderr, reason = "shown with the failed test")]
    pub(super) async fn finish(mut self) {
        self.each(async |cell| cell.check_history().await).await;
        let mut failures = Vec::new();
        for cell in &self.cells {
            let output = cell.output();
            let is_leak = |line: &String| self.confidential.iter().any(|it| line.contains(it));
            let leak = output.iter().any(is_leak);
            let leak = leak.then_some("has printed a token or the secret");
            let Some(seen) = leak.or(cell.failure.as_deref()) else {
                continue;
            };
            let name = format!("{}, {:?}, {:?}", self.name, cell.client, cell.job);
            let is_routine = |line: &&String| line.ends_with(" wrote") || line.contains(": INFO ");
            let shown = Vec::from_iter(output.iter().filter(|line| !is_routine(line)));
            for line in &shown[shown.len().saturating_sub(SHOWN_LINES)..] {
                eprintln!("{name}: {line:.300}");
            }
            failures.push(format!("failed cell: {name}: {seen:.400}"));
        }
        assert!(failures.is_empty(), "{}", failures.join("\n"));
    }
}
