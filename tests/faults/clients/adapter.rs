//! The process that does one client's job. The programs are in `tests/harness/adapters`.
//!
//! An adapter gets `JOB NAME ID` and the clients' usual variables. It begins each line with its id.
//! The adapters of a cell append to one journal, so it shows the order of their lines.
//!
//! | line | |
//! |---|---|
//! | `state REVISION COUNT NAME=HEX…` | the folder, with the values whose name does not begin with `f` |
//! | `current yes`, `current no` | what Python's mapping reports about itself |
//! | `leading TOKEN`, `stopped` | the program was told to lead, or has stopped its work |
//! | `wrote`, `refused` | the outcome of a fenced write of that token to the key `NAME` |
//! | `serving` | the program runs, while `ID` is registered under the key `NAME` |
//! | `error TEXT` | the error that ends the job. A command's error is its last message |
//!
//! `LOCK_LIMIT` sets the limit of a leader's claims, except in the Rust adapter.
//!
//! TERM makes the program stop its job. USR2 makes its work fail, with exit code 3. A leader then
//! needs a moment to stop, in which a lock that was released too early would pass on.

use std::cell::{Cell, RefCell};
use std::fs::{self, File};
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use conclave_tests::cluster::conclave;
use conclave_tests::settings;
use rustix::process::{Pid, Signal, kill_process};

use super::cell::ClientKind;

/// Returns the command that starts a client's adapter, without its arguments.
pub(crate) fn command_of(client: ClientKind) -> Command {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    let other = settings::other_clients();
    let checkout = other.clone().unwrap_or_else(|| tests.join(".."));
    let built = |file, own: &Path| match &other {
        Some(checkout) => checkout.join("target/release").join(file),
        None => own.to_owned(),
    };
    let script = |interpreter, file| {
        let mut command = Command::new(interpreter);
        command.arg(tests.join("harness/adapters").join(file));
        command
    };
    let mut command = match client {
        ClientKind::Python | ClientKind::PythonMapping => script("python3", "python_adapter.py"),
        ClientKind::JavaScript => script("node", "javascript.mjs"),
        ClientKind::Commands => script("bash", "commands.sh"),
        ClientKind::Rust => {
            let own = Path::new(env!("CARGO_BIN_EXE_conclave-adapter"));
            Command::new(built("examples/adapter", own))
        }
    };
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("CONCLAVE_") {
            command.env_remove(name);
        }
    }
    command
        .env("PYTHONPATH", checkout.join("client/python"))
        .env("RECIPES", checkout.join("docs/examples"))
        .env("CONCLAVE", built("conclave", conclave()));
    command
}

/// Returns a file's lines, except one that is still being written.
pub(crate) fn whole_lines(file: &Path) -> Vec<String> {
    let bytes = fs::read(file).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let whole = text.rsplit_once('\n').map_or("", |(whole, _)| whole);
    whole.lines().map(str::to_owned).collect()
}

pub(crate) fn appending(file: &Path) -> File {
    let opened = File::options().create(true).append(true).open(file);
    opened.expect("a writable file")
}

/// A running adapter, which is killed when this is dropped.
pub(crate) struct ClientAdapter {
    pub(crate) id: usize,
    child: RefCell<Child>,
    journal: PathBuf,
    log: PathBuf,
    /// The row expects this process to end, and no longer counts on it.
    pub(crate) is_retired: Cell<bool>,
    /// This process replaces one that has ended in the trouble, which it may not have met itself.
    pub(crate) is_restart: bool,
    /// The numbers of reports and of stops that earlier checks have judged.
    pub(crate) judged: Cell<(usize, usize)>,
}

impl ClientAdapter {
    pub(crate) fn start(mut command: Command, id: usize, journal: &Path) -> Self {
        let log = journal.with_file_name(format!("stderr{id}"));
        command
            .arg(id.to_string())
            .current_dir(journal.parent().expect("a folder"))
            .stdin(Stdio::null())
            .stdout(appending(journal))
            .stderr(appending(&log));
        Self {
            id,
            child: RefCell::new(command.spawn().expect("the adapter starts")),
            journal: journal.to_owned(),
            log,
            is_retired: Cell::new(false),
            is_restart: false,
            judged: Cell::new((0, 0)),
        }
    }

    /// Returns this adapter's lines of the journal, without the id.
    pub(crate) fn lines(&self) -> Vec<String> {
        let id = format!("{} ", self.id);
        let lines = whole_lines(&self.journal);
        let own = lines.iter().filter_map(|line| line.strip_prefix(&id));
        own.map(str::to_owned).collect()
    }

    /// Returns the rest of each line that begins with `word`.
    pub(crate) fn said(&self, word: &str) -> Vec<String> {
        let lines = self.lines();
        let rests = lines.iter().filter_map(|line| line.strip_prefix(word));
        rests.map(|rest| rest.trim().to_owned()).collect()
    }

    pub(crate) fn log(&self) -> Vec<String> {
        whole_lines(&self.log)
    }

    /// Returns the error that has ended the job, or else the last message.
    pub(crate) fn error(&self) -> String {
        let error = self.said("error").pop().or_else(|| self.log().pop());
        error.unwrap_or_default()
    }

    /// Returns the fencing token, while the program believes that it leads.
    pub(crate) fn token(&self) -> Option<u64> {
        let is_change = |line: &String| line.starts_with("leading") || line == "stopped";
        let last = self.lines().into_iter().rfind(is_change)?;
        let token = last.strip_prefix("leading ")?.parse().ok();
        token.filter(|_| self.exit_code().is_none())
    }

    /// Returns true if this is the process that a lock names as `owner`.
    pub(crate) fn is_owner(&self, owner: &str) -> bool {
        owner.ends_with(&format!(":{}", self.child.borrow().id()))
    }

    /// Returns the exit code as a shell shows it, once the process has ended.
    pub(crate) fn exit_code(&self) -> Option<i32> {
        let status = self.child.borrow_mut().try_wait().expect("a child")?;
        status.code().or(status.signal().map(|number| 128 + number))
    }

    pub(crate) fn signal(&self, signal: Signal) {
        if self.exit_code().is_none() {
            kill_process(Pid::from_child(&self.child.borrow()), signal).expect("a child");
        }
    }
}

impl Drop for ClientAdapter {
    fn drop(&mut self) {
        drop(self.child.get_mut().kill());
        drop(self.child.get_mut().wait());
    }
}
