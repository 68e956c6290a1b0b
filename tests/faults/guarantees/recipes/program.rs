//! Runs a recipe or a program that uses one, and reads its output.

use std::path::Path;
use std::process::{Child, Command, ExitStatus};
use std::{fs, thread};

use conclave_tests::secured::secret_at;
use conclave_tests::{Cluster, tools, wait_for};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::NamedTempFile;

/// The recipes find the Python client by themselves. The other programs expect it to be installed.
const FOLDERS: [(&str, Option<&str>); 3] = [
    ("docs/examples", None),
    ("client/python/examples", Some("client/python")),
    ("tests/faults/guarantees/recipes", None),
];

/// The environment with which recipes reach a secured cluster.
pub(super) struct RecipeLogin {
    addresses: String,
    token: NamedTempFile,
    certificate: NamedTempFile,
}

fn file_with(text: &str) -> NamedTempFile {
    let file = NamedTempFile::new().expect("a temporary file");
    fs::write(&file, text).expect("a writable file");
    file
}

impl RecipeLogin {
    pub(super) async fn new(cluster: &Cluster, permissions: &str) -> Self {
        let secret = secret_at(&cluster[0].http_address()).expect("a secured cluster");
        let command = ["secret", "certificate", &tools::text(&secret.file)];
        Self {
            addresses: cluster.addresses().join(","),
            token: file_with(&(secret.token(&format!("create recipes {permissions}")) + "\n")),
            certificate: file_with(&tools::run(cluster.folder(), &command, 0).await.stdout),
        }
    }

    pub(super) fn start(&self, name: &'static str, args: &[&str]) -> RunningRecipe {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let (folder, modules) = FOLDERS
            .into_iter()
            .find(|(folder, _)| root.join(folder).join(name).exists())
            .expect("a known program");
        let interpreter = if name.ends_with(".py") {
            "python3"
        } else {
            "node"
        };
        let stdout = file_with("");
        let stderr = file_with("");
        let child = Command::new(interpreter)
            .arg(root.join(folder).join(name))
            .args(args)
            .envs(modules.map(|path| ("PYTHONPATH", root.join(path))))
            .env("CONCLAVE_ADDR", &self.addresses)
            .env("CONCLAVE_TOKEN_FILE", self.token.path())
            .env("CONCLAVE_CACERT", self.certificate.path())
            .stdout(stdout.reopen().expect("a writable file"))
            .stderr(stderr.reopen().expect("a writable file"))
            .spawn()
            .expect("the interpreter starts");
        RunningRecipe {
            name,
            child,
            stdout,
            stderr,
        }
    }
}

/// A recipe's process, which is killed when this is dropped.
pub(super) struct RunningRecipe {
    pub(super) name: &'static str,
    child: Child,
    stdout: NamedTempFile,
    stderr: NamedTempFile,
}

fn whole_lines(file: &NamedTempFile) -> Vec<String> {
    let bytes = fs::read(file).expect("a readable file");
    let text = String::from_utf8_lossy(&bytes);
    let whole = text.rsplit_once('\n').map_or("", |(whole, _)| whole);
    whole.lines().map(str::to_owned).collect()
}

impl RunningRecipe {
    fn output(&self) -> Vec<String> {
        whole_lines(&self.stdout)
    }

    pub(super) fn last_line(&self) -> String {
        self.output().pop().unwrap_or_default()
    }

    fn log(&self) -> Vec<String> {
        whole_lines(&self.stderr)
    }

    pub(super) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).expect("a running recipe");
    }

    fn exited(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().expect("a child process")
    }

    pub(super) async fn wait_exit(&mut self) -> ExitStatus {
        wait_for(self.name, super::SOON, async || {
            self.exited().ok_or_else(|| "still running".to_owned())
        })
        .await
    }
}

impl Drop for RunningRecipe {
    #[expect(clippy::print_stderr, reason = "shown with the failed test")]
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
        if thread::panicking() {
            for line in self.output().iter().chain(&self.log()) {
                eprintln!("{} ({}): {line:.200}", self.name, self.child.id());
            }
        }
    }
}
