//! Starts nodes and commands with std alone.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_conclave");

/// Waits for at least a minute.
pub(crate) fn wait_for(what: &str, mut holds: impl FnMut() -> bool) {
    for _ in 0..600 {
        if holds() {
            return;
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    panic!("waited in vain until {what}");
}

/// Returns an empty folder. Its name has a space and an umlaut, as many home folders do.
pub(crate) fn new_folder(test: &str) -> PathBuf {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR"))
        .join("portable ü")
        .join(test);
    drop(fs::remove_dir_all(&folder));
    fs::create_dir_all(&folder).expect("a folder");
    folder
}

/// Returns an address below the ephemeral ports, and below those of the other tests.
pub(crate) fn free_address() -> String {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let first = 7_000 + (std::process::id() % 97) as u16 * 40;
    let mut addresses =
        (0..100).map(|_| format!("127.0.0.1:{}", first + NEXT.fetch_add(1, Ordering::Relaxed)));
    addresses
        .find(|it| TcpListener::bind(it).is_ok())
        .expect("a free port")
}

/// A process that is killed on drop.
pub(crate) struct KilledOnDrop(pub(crate) Child);

impl Drop for KilledOnDrop {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

pub(crate) struct PortableNode {
    pub(crate) name: &'static str,
    pub(crate) folder: PathBuf,
    pub(crate) http: String,
    pub(crate) raft: String,
    pub(crate) process: Option<KilledOnDrop>,
}

impl PortableNode {
    pub(crate) fn new(folder: &Path, name: &'static str) -> Self {
        Self {
            name,
            folder: folder.to_owned(),
            http: free_address(),
            raft: free_address(),
            process: None,
        }
    }

    pub(crate) fn started(folder: &Path, name: &'static str, flags: &str) -> Self {
        let mut node = Self::new(folder, name);
        node.start(flags);
        node
    }

    pub(crate) fn start(&mut self, flags: &str) {
        let Self {
            name, http, raft, ..
        } = &*self;
        let log = File::create(self.folder.join(format!("{name}.log"))).expect("a log");
        let mut command = self.command(&format!(
            "-id {name} -haddr {http} -raddr {raft} {flags} {name}"
        ));
        self.process = Some(KilledOnDrop(command.stderr(log).spawn().expect("a node")));
        wait_for("the node is ready", || {
            self.send("GET /readyz", "").starts_with("HTTP/1.1 200")
        });
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.folder.join(format!("{}.log", self.name))).expect("a log")
    }

    pub(crate) fn command(&self, line: &str) -> Command {
        let mut command = Command::new(PROGRAM);
        command
            .args(line.split_whitespace())
            .current_dir(&self.folder);
        command
            .env("CONCLAVE_ADDR", &self.http)
            .stdin(Stdio::null());
        command
    }

    /// Checks the exit code. Returns standard output after a success, and else standard error.
    pub(crate) fn run(&self, line: &str, code: i32) -> String {
        let output = self.command(line).output().expect("a command");
        assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
        let text = if code == 0 {
            output.stdout
        } else {
            output.stderr
        };
        String::from_utf8_lossy(&text).trim().to_owned()
    }

    /// Returns the whole response, or the error.
    pub(crate) fn send(&self, line: &str, body: &str) -> String {
        send_to(&self.http, line, body)
    }

    pub(crate) fn succeed(&self, line: &str, body: &str) {
        let response = self.send(line, body);
        assert!(
            response.starts_with("HTTP/1.1 20"),
            "{line}: {response}\n{}",
            self.log()
        );
    }
}

/// Returns the whole response, or the error's text.
pub(crate) fn send_to(address: &str, line: &str, body: &str) -> String {
    let exchange = || {
        let (mut stream, mut response) = (TcpStream::connect(address)?, String::new());
        stream.set_read_timeout(Some(Duration::from_secs(60)))?;
        let head = format!(
            "Host: {address}\r\nConnection: close\r\nContent-Length: {}",
            body.len()
        );
        stream.write_all(format!("{line} HTTP/1.1\r\n{head}\r\n\r\n{body}").as_bytes())?;
        stream.read_to_string(&mut response).map(|_| response)
    };
    exchange().unwrap_or_else(|error| error.to_string())
}
