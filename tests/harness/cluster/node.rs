//! One node: a process of the real binary with its own directory, ports and output files.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;

use crate::cluster::process::Process;
use crate::cluster::{Ports, binary, usage};
use crate::faults::bridge::Host;
use crate::faults::links::ProcessId;
use crate::faults::loop_disk::LoopDisk;
use crate::http::{Client, Request, Response, SendFailure};
use crate::secured::{self, TestSecret};
use crate::wait::wait_for;

/// Timeout from process start to readiness, including an election. It allows for many nodes
/// starting at once on a slow machine.
pub const READY_WITHIN: Duration = Duration::from_secs(60);
/// Timeout for a graceful shutdown.
pub const STOP_WITHIN: Duration = Duration::from_secs(20);
/// Timeout for `/api/status`, which never waits for other nodes.
const STATUS_WITHIN: Duration = Duration::from_secs(2);

/// A test node. It outlives its process and can be restarted.
#[derive(Debug)]
pub struct TestNode {
    name: String,
    ports: Ports,
    /// The node's directory, which contains `data`, `cwd`, `stdout` and `stderr`.
    root: PathBuf,
    pub(super) args: Vec<String>,
    env: Vec<(String, String)>,
    /// Overrides the binary under test.
    binary: Option<PathBuf>,
    pub(super) secret: Option<Arc<TestSecret>>,
    child: Process,
    /// An optional dedicated disk for the data directory. Unmounted after the process is killed.
    disk: Option<LoopDisk>,
    /// Lets the link proxies identify the process.
    process: ProcessId,
    /// The host that the process runs on; `None` for the local host.
    pub(super) host: Option<Host>,
    /// The host name in the node's flags. Without one, they have the host's IP address.
    pub(super) host_name: Option<String>,
}

impl TestNode {
    /// Prepares a node below `root`; nothing is started.
    ///
    /// # Panics
    ///
    /// The node's directory cannot be created.
    #[must_use]
    pub fn new(name: &str, root: &Path, ports: Ports) -> Self {
        let root = root.join(name);
        let cwd = root.join("cwd");
        if let Err(error) = fs::create_dir_all(&cwd) {
            panic!("create {}: {error}", cwd.display());
        }
        let mut node = Self {
            name: name.to_owned(),
            ports,
            child: Process::new(name, &root),
            root,
            args: Vec::new(),
            env: Vec::new(),
            binary: None,
            secret: None,
            disk: None,
            process: ProcessId::default(),
            host: None,
            host_name: None,
        };
        node.args = node.usual_args();
        node
    }

    /// Registers the node with the link proxies, which identify it by `process`.
    pub(crate) fn behind_links(mut self, process: ProcessId) -> Self {
        self.process = process;
        self
    }

    /// Takes the flags, environment, binary and disk of a node that could not bind its ports.
    pub(crate) fn take_over(&mut self, old: &mut Self) {
        let usual = old.usual_args().len();
        self.args.extend(old.args.iter().skip(usual).cloned());
        self.env.clone_from(&old.env);
        self.binary.clone_from(&old.binary);
        self.secret.clone_from(&old.secret);
        self.disk = old.disk.take();
    }

    /// Mounts a dedicated disk under the node's directory. The node stores its data there from its
    /// next start.
    ///
    /// # Panics
    ///
    /// This machine cannot mount loop disks; see [`crate::faults::loop_disk::missing`].
    pub(crate) fn attach_disk(&mut self, mib: u64) {
        self.disk = Some(LoopDisk::create(&self.root, mib));
    }

    /// Returns the node's dedicated disk, if any.
    #[must_use]
    pub const fn disk(&self) -> Option<&LoopDisk> {
        self.disk.as_ref()
    }

    /// Adds flags for all later starts.
    pub fn add_args<S: Into<String>>(&mut self, args: impl IntoIterator<Item = S>) {
        self.args.extend(args.into_iter().map(Into::into));
    }

    /// Replaces all flags, including `usual_args`. The data directory remains the last argument.
    pub fn set_args<S: Into<String>>(&mut self, args: impl IntoIterator<Item = S>) {
        self.args = args.into_iter().map(Into::into).collect();
    }

    /// Replaces the process's environment variables. The test's own settings are not inherited.
    pub fn set_env(&mut self, env: &[(&str, &str)]) {
        self.env = env
            .iter()
            .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
            .collect();
    }

    /// Adds a preloaded library and its variable to the environment, from the next start on.
    pub fn preload(&mut self, library: &Path, (name, value): (&str, &str)) {
        let library = library.to_string_lossy().into_owned();
        match self.env.iter_mut().find(|(name, _)| name == "LD_PRELOAD") {
            Some((_, libraries)) => *libraries = format!("{library}:{libraries}"),
            None => self.env.push(("LD_PRELOAD".to_owned(), library)),
        }
        self.env.push((name.to_owned(), value.to_owned()));
    }

    /// Replaces the binary, from the next start on; `None` is the one under test.
    pub fn set_binary(&mut self, binary: Option<&Path>) {
        self.binary = binary.map(Path::to_owned);
    }

    /// Returns the node's name, as passed to `-id`.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the ports.
    #[must_use]
    pub const fn ports(&self) -> Ports {
        self.ports
    }

    /// Changes the node's ports from its next start, and resets its flags to the matching defaults.
    pub fn move_to(&mut self, ports: Ports) {
        self.ports = ports;
        self.args = self.usual_args();
    }

    /// Returns the data directory.
    #[must_use]
    pub fn data_dir(&self) -> PathBuf {
        let disk = self.disk.as_ref().map(LoopDisk::folder);
        disk.unwrap_or(&self.root).join("data")
    }

    /// Returns the working directory of the process.
    #[must_use]
    pub fn working_dir(&self) -> PathBuf {
        self.root.join("cwd")
    }

    /// Starts the process and does not wait for it.
    ///
    /// # Panics
    ///
    /// The process is already running or cannot be started.
    pub fn spawn(&mut self) {
        let is_in_memory = self.args.iter().any(|it| it == "-inmem");
        let mut command = binary::command(self.binary.as_deref(), self.host.as_ref());
        command
            .args(&self.args)
            .args((!is_in_memory).then(|| self.data_dir()))
            .envs(self.env.iter().map(|(name, value)| (name, value)))
            .current_dir(self.working_dir());
        command.envs(
            self.secret
                .iter()
                .map(|secret| ("CONCLAVE_SECRET", &secret.file)),
        );
        secured::register(self.ports.http, self.secret.clone());
        self.child.spawn(&mut command);
        self.process.set(self.process_id());
    }

    /// Starts the process and waits until it is ready.
    ///
    /// # Panics
    ///
    /// The process exits or is not ready in time.
    pub async fn start(&mut self) {
        self.spawn();
        self.wait_ready().await;
    }

    /// Waits for 200 from `/readyz`.
    ///
    /// # Panics
    ///
    /// The process ends or is not ready in time.
    pub async fn wait_ready(&mut self) {
        if let Err(status) = self.ready_or_exit().await {
            panic!(
                "{} ended with {status} instead of being ready:\n{}",
                self.name,
                self.log_tail()
            );
        }
    }

    /// Waits for 200 from `/readyz`, or for the end of the process.
    pub(crate) async fn ready_or_exit(&mut self) -> Result<(), ExitStatus> {
        let what = format!("{} is ready", self.name);
        let ready = wait_for(&what, READY_WITHIN, async || {
            if let Some(status) = self.exited() {
                return Ok(Err(status));
            }
            match self.try_get("/readyz?verbose").await {
                Ok(response) if response.status == 200 => Ok(Ok(())),
                Ok(response) => Err(format!("{response:?}")),
                Err(failure) => Err(failure.to_string()),
            }
        });
        ready.await
    }

    /// Returns the exit status of a process that has ended by itself.
    pub fn exited(&mut self) -> Option<ExitStatus> {
        let status = self.child.exited()?;
        self.process.set(0);
        Some(status)
    }

    /// Waits until the process ends by itself.
    ///
    /// # Panics
    ///
    /// The process is still running after `bound`.
    pub async fn wait_exit(&mut self, bound: Duration) -> ExitStatus {
        let what = format!("{} exits", self.name);
        wait_for(&what, bound, async || {
            self.exited().ok_or_else(|| self.log_tail())
        })
        .await
    }

    /// Kills the process as `kill -9` does; does nothing when it is down.
    ///
    /// # Panics
    ///
    /// The system call fails.
    pub fn kill(&mut self) {
        self.process.set(0);
        self.child.kill();
    }

    /// Sends `SIGTERM` and waits for the process to exit.
    ///
    /// # Panics
    ///
    /// The process is already down, or is still running after [`STOP_WITHIN`].
    pub async fn stop(&mut self) -> ExitStatus {
        self.terminate();
        self.wait_exit(STOP_WITHIN).await
    }

    /// Sends `SIGTERM` and does not wait.
    ///
    /// # Panics
    ///
    /// The process is down.
    pub fn terminate(&self) {
        let signal = binary::stop_signal(self.binary.as_deref());
        self.child.signal(signal);
    }

    /// Sends any signal.
    ///
    /// # Panics
    ///
    /// The process is down.
    pub fn signal(&self, signal: Signal) {
        self.child.signal(signal);
    }

    /// Freezes the process (`SIGSTOP`).
    ///
    /// # Panics
    ///
    /// The process is down.
    pub fn pause(&self) {
        self.signal(Signal::STOP);
        super::freeze::wait_until_stopped(self.process_id());
    }

    /// Resumes a paused process.
    ///
    /// # Panics
    ///
    /// The process is down.
    pub fn resume(&self) {
        self.child.signal(Signal::CONT);
    }

    /// Returns whether the process was started and has not been stopped by the test.
    #[must_use]
    pub const fn is_started(&self) -> bool {
        self.child.is_started()
    }

    /// Returns a client with a connection of its own.
    #[must_use]
    pub fn client(&self) -> Client {
        Client::new(self.http_address())
    }

    /// Sends a request over a new connection.
    ///
    /// # Panics
    ///
    /// There is no response.
    pub async fn send(&self, request: &Request) -> Response {
        match self.client().send(request).await {
            Ok(response) => response,
            Err(failure) => panic!("{request} at {}: {failure}", self.name),
        }
    }

    /// Sends a `GET`; see [`Self::send`].
    pub async fn get(&self, target: &str) -> Response {
        self.send(&Request::get(target)).await
    }

    /// Sends a `PUT`; see [`Self::send`].
    pub async fn put(&self, target: &str, body: &str) -> Response {
        self.send(&Request::put(target, body)).await
    }

    /// Sends a `POST`; see [`Self::send`].
    pub async fn post(&self, target: &str, body: &str) -> Response {
        self.send(&Request::post(target, body)).await
    }

    /// Sends a `DELETE`; see [`Self::send`].
    pub async fn delete(&self, target: &str) -> Response {
        self.send(&Request::delete(target)).await
    }

    /// Sends a `GET` with a short timeout. Returns a failure instead of panicking.
    ///
    /// # Errors
    ///
    /// There is no response.
    pub async fn try_get(&self, target: &str) -> Result<Response, SendFailure> {
        let mut client = self.client().with_timeout(STATUS_WITHIN);
        client.send(&Request::get(target)).await
    }

    /// Returns `/api/status`.
    ///
    /// # Errors
    ///
    /// The request fails; the error describes the failure or the unexpected response.
    pub async fn try_status(&self) -> Result<Value, String> {
        match self.try_get("/api/status").await {
            Ok(response) if response.status == 200 => Ok(response.json()),
            Ok(response) => Err(format!("{}: {response:?}", self.name)),
            Err(failure) => Err(format!("{}: {failure}", self.name)),
        }
    }

    /// Returns `/api/status`.
    ///
    /// # Panics
    ///
    /// There is no response.
    pub async fn status(&self) -> Value {
        self.try_status()
            .await
            .unwrap_or_else(|seen| panic!("status of {seen}"))
    }

    /// Returns a numeric field of `/api/status`.
    ///
    /// # Panics
    ///
    /// There is no response, or no such numeric field.
    pub async fn status_number(&self, field: &str) -> u64 {
        let status = self.status().await;
        status[field]
            .as_u64()
            .unwrap_or_else(|| panic!("no number `{field}` in {status}"))
    }

    /// Returns the process' resident memory.
    ///
    /// # Panics
    ///
    /// The process is down.
    #[must_use]
    pub fn resident_bytes(&self) -> u64 {
        let bytes = usage::resident_bytes(self.process_id());
        bytes.unwrap_or_else(|| panic!("no VmRSS of {}", self.name))
    }

    /// Returns the process id.
    ///
    /// # Panics
    ///
    /// The process is down.
    #[must_use]
    pub fn process_id(&self) -> u32 {
        self.child.pid().as_raw_nonzero().get().unsigned_abs()
    }

    /// Returns each thread's one-letter scheduler state, such as `R` or `D`.
    ///
    /// # Panics
    ///
    /// The process is down.
    pub(crate) fn thread_states(&self) -> Vec<char> {
        let folder = format!("/proc/{}/task", self.child.pid().as_raw_nonzero());
        let tasks = fs::read_dir(&folder).expect("the threads of a process");
        // A thread that has ended meanwhile has no state.
        let states = tasks.flatten().filter_map(|task| {
            let text = fs::read_to_string(task.path().join("stat")).ok()?;
            // The thread name before the state may contain any character.
            text.rsplit_once(") ")?.1.chars().next()
        });
        states.collect()
    }

    /// Returns the stderr output, accumulated across restarts.
    #[must_use]
    pub fn stderr(&self) -> String {
        self.child.stderr()
    }

    /// Returns the last lines of stdout and stderr.
    #[must_use]
    pub fn log_tail(&self) -> String {
        self.child.log_tail()
    }
}

impl Drop for TestNode {
    fn drop(&mut self) {
        self.kill();
    }
}
