//! One cell of the table: the adapters of one client and job. A failed check is a result, not a panic.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::rc::Rc;
use std::time::Duration;

use conclave_tests::wait::try_wait_for;
use rustix::process::Signal;

use super::adapter::{ClientAdapter, command_of, whole_lines};
use super::follow::PREFIX;
use super::row::{RowSite, SOON};

/// The exit code of `conclave lock` after it has lost its lock.
pub(super) const LOCK_LOST: i32 = 79;

/// The error is what was seen.
pub(super) type CellResult<T = ()> = Result<T, String>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClientKind {
    Python,
    PythonMapping,
    JavaScript,
    Commands,
    Rust,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ClientJob {
    Follow,
    Lead,
    Register,
}

pub(super) fn require(condition: bool, seen: impl FnOnce() -> String) -> CellResult {
    condition.then_some(()).ok_or_else(seen)
}

pub(super) struct ClientCell {
    pub(super) client: ClientKind,
    pub(super) job: ClientJob,
    /// Names the folder, the lock and its key, or the registered key.
    pub(super) name: String,
    /// What the next adapter gets in `CONCLAVE_ADDR`.
    pub(super) addresses: String,
    pub(super) site: Rc<RowSite>,
    pub(super) journal: PathBuf,
    pub(super) adapters: Vec<ClientAdapter>,
    pub(super) failure: Option<String>,
}

impl ClientCell {
    pub(super) fn new(client: ClientKind, job: ClientJob, site: &Rc<RowSite>) -> Self {
        let folder = site.files.path().join(format!("{client:?}-{job:?}"));
        fs::create_dir(&folder).expect("a new folder");
        Self {
            client,
            job,
            name: match job {
                ClientJob::Follow => PREFIX.to_owned(),
                ClientJob::Lead => format!("jobs/{client:?}"),
                ClientJob::Register => format!("services/{client:?}"),
            },
            addresses: site.addresses.clone(),
            site: site.clone(),
            journal: folder.join("journal"),
            adapters: Vec::new(),
            failure: None,
        }
    }

    pub(super) fn is(&self, client: ClientKind, job: ClientJob) -> bool {
        (self.client, self.job) == (client, job)
    }

    /// Returns the command for an adapter that does the job of this name.
    pub(super) fn command_for(&self, job: &str) -> Command {
        let mut command = command_of(self.client);
        command.args([job, &self.name]);
        command.env("CONCLAVE_ADDR", &self.addresses);
        if self.site.token_file().exists() {
            command.env("CONCLAVE_TOKEN_FILE", self.site.token_file());
            command.env("CONCLAVE_CACERT", self.site.certificate_file());
        }
        command
    }

    pub(super) fn command(&self) -> Command {
        self.command_for(match (self.client, self.job) {
            (ClientKind::PythonMapping, _) => "mirror",
            (_, ClientJob::Follow) => "follow",
            (_, ClientJob::Lead) => "lead",
            (_, ClientJob::Register) => "register",
        })
    }

    /// Starts another adapter, and returns its id.
    pub(super) fn add_with(&mut self, command: Command) -> usize {
        let id = self.adapters.len();
        let adapter = ClientAdapter::start(command, id, &self.journal);
        self.adapters.push(adapter);
        id
    }

    pub(super) fn add(&mut self) -> usize {
        self.add_with(self.command())
    }

    /// Starts a follower, a registered service, or two candidates.
    pub(super) fn begin(&mut self) {
        self.add();
        if self.job == ClientJob::Lead {
            self.add();
        }
    }

    /// Returns the adapters that must do their job.
    pub(super) fn active(&self) -> impl Iterator<Item = &ClientAdapter> {
        self.adapters.iter().filter(|it| !it.is_retired.get())
    }

    /// Returns true for a `conclave lock` that has led, and has then ended as documented.
    pub(super) fn has_lost_its_lock(&self, adapter: &ClientAdapter) -> bool {
        self.is(ClientKind::Commands, ClientJob::Lead)
            && adapter.exit_code() == Some(LOCK_LOST)
            && !adapter.said("leading").is_empty()
    }

    pub(super) fn check_running(&self) -> CellResult {
        for adapter in self.active() {
            if let Some(code) = adapter.exit_code()
                && !self.has_lost_its_lock(adapter)
            {
                return Err(format!("ended with {code}: {}", adapter.error()));
            }
        }
        Ok(())
    }

    /// Waits for a condition. Gives up at once if an active adapter ends.
    pub(super) async fn within<T>(
        &self,
        limit: Duration,
        what: &str,
        mut condition: impl AsyncFnMut() -> CellResult<T>,
    ) -> CellResult<T> {
        let waiting = try_wait_for(what, limit, async || match self.check_running() {
            Ok(()) => condition().await.map(Ok),
            Err(ending) => Ok(Err(format!("{what}: {ending}"))),
        });
        Box::pin(waiting).await?
    }

    pub(super) async fn until<T>(
        &self,
        what: &str,
        condition: impl AsyncFnMut() -> CellResult<T>,
    ) -> CellResult<T> {
        self.within(SOON, what, condition).await
    }

    /// Waits until the job is done as it is without any trouble.
    pub(super) async fn settle(&mut self) -> CellResult {
        require(self.active().count() > 0, || "no adapter runs".to_owned())?;
        match self.job {
            ClientJob::Follow => self.wait_current().await,
            ClientJob::Lead => self.wait_for_one_leader().await,
            ClientJob::Register => self.wait_registered().await.map(drop),
        }
    }

    /// Waits until an adapter ends with one of these exit codes.
    pub(super) async fn wait_end(&self, id: usize, codes: &[i32]) -> CellResult {
        let adapter = &self.adapters[id];
        adapter.is_retired.set(true);
        let ended = async || adapter.exit_code().ok_or_else(|| adapter.error());
        let code = self.until("the job ends", ended).await?;
        require(codes.contains(&code), || {
            format!("ended with {code}, not {codes:?}: {}", adapter.error())
        })
    }

    /// Sends a signal, and waits until the adapter ends with `code`.
    pub(super) async fn end_by(&self, id: usize, signal: Signal, code: i32) -> CellResult {
        self.adapters[id].signal(signal);
        self.wait_end(id, &[code]).await
    }

    /// Checks the rules that hold in every situation, over all that has happened.
    pub(super) async fn check_history(&self) -> CellResult {
        self.check_running()?;
        match self.job {
            ClientJob::Follow => self.check_whole_and_ordered(),
            ClientJob::Lead => {
                self.check_one_leader_at_a_time()?;
                self.check_fenced().await
            }
            ClientJob::Register => Ok(()),
        }
    }

    /// Returns everything that the adapters have printed.
    pub(super) fn output(&self) -> Vec<String> {
        let logs = self.adapters.iter().flat_map(|adapter| {
            let lines = adapter.log().into_iter();
            lines.map(|line| format!("{} stderr: {line}", adapter.id))
        });
        whole_lines(&self.journal).into_iter().chain(logs).collect()
    }
}
