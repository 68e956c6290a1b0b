//! Runs real etcd clients against nodes: the scenarios in `tests/etcd-clients`. Each scenario has its own
//! network namespace with only loopback, so ports are fixed and no program can reach another host.

use std::{
    env, fs,
    path::{self, Path, PathBuf},
    process::Command,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};

use crate::{
    debian, needs,
    process::{ExitKind, output_of, path_with, run, run_within, which},
    report::{StepReport, Tally},
    tools,
    workspace::Workspace,
};

/// The step of `cargo xtask test`.
pub(crate) const STEP: &str = "clients";
const KUBERNETES: &str = "kubernetes-server=1.34.3 kubernetes-client=1.34.3";
const ETCD3GW: &str = "etcd3gw==2.8.0";
const ETCD3: &str = "1.1.2";
const PATRONI: &str = "patroni==4.1.5 python-etcd==0.4.5 psycopg2-binary==2.9.13";
/// The tests import the drivers for other stores too.
const TOOZ: &str = "tooz==9.2.0 etcd3gw==2.8.0 pytest==9.2.0 testtools==2.9.2 fixtures==4.3.2 \
                    pymemcache==4.0.0 redis==8.2.1 sysv_ipc==1.2.0";
const COREDNS: &str = "coredns=1.8.4";
const VAULT: &str = "vault=2.0.1";
/// Includes Erlang and eetcd 0.5.0.
const RABBITMQ: &str = "rabbitmq-server=4.2.5";
/// The etcd that [`MOVE`] starts from, unless `--etcd` names another.
const OLD_ETCD: &str = "etcd=3.4.16";
/// Debian's package with the source of etcd's Go client, and the folder of such sources.
const GO_CLIENT: &str = "golang-etcd-server-dev";
const GOPATH: &str = "/usr/share/gocode";
/// Patroni runs as another user, who may be unable to read a Python in a home folder.
const SYSTEM_PYTHON: &str = "/usr/bin/python3";
/// What the scenarios of CI need.
const BASICS: [&str; 6] = ["curl", "etcd", "etcdctl", "ip", "jq", "openssl"];
const LIMIT: Duration = Duration::from_secs(900);
/// The limit in `cargo xtask test`, where a hang must not use up the time of later steps.
const STEP_LIMIT: Duration = Duration::from_secs(180);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ClientProgram {
    Etcdctl,
    Kubernetes,
    EtcdTools,
    Etcd3gw,
    NpmEtcd3,
    Patroni,
    CoreDns,
    Vault,
    Tooz,
    Eetcd,
    RustClient,
    GoClient,
}

/// Each scenario with the program that it installs. `a-b` runs `a-b.sh`, or else `a.sh b`.
const SCENARIOS: [(&str, ClientProgram); 23] = [
    ("etcdctl-one", ClientProgram::Etcdctl),
    ("etcdctl-three", ClientProgram::Etcdctl),
    ("etcdctl-follower", ClientProgram::Etcdctl),
    (PASSWORDS_MOVE, ClientProgram::Etcdctl),
    (BACKUP_JOB, ClientProgram::Etcdctl),
    ("check-perf", ClientProgram::Etcdctl),
    ("kubeadm", ClientProgram::Kubernetes),
    ("kubernetes", ClientProgram::Kubernetes),
    ("kubernetes-faults", ClientProgram::Kubernetes),
    (LOGIN, ClientProgram::Kubernetes),
    (MOVE, ClientProgram::Kubernetes),
    (MEASUREMENT, ClientProgram::Kubernetes),
    ("secured", ClientProgram::Kubernetes),
    ("way-back", ClientProgram::EtcdTools),
    ("etcd3gw", ClientProgram::Etcd3gw),
    ("npm-etcd3", ClientProgram::NpmEtcd3),
    ("patroni", ClientProgram::Patroni),
    ("coredns", ClientProgram::CoreDns),
    ("vault", ClientProgram::Vault),
    ("tooz", ClientProgram::Tooz),
    ("eetcd", ClientProgram::Eetcd),
    ("rust-locks", ClientProgram::RustClient),
    ("rolling-restarts", ClientProgram::GoClient),
];
const LOGIN: &str = "kubernetes-login";
const MOVE: &str = "kubernetes-move";
const PASSWORDS_MOVE: &str = "passwords-move";
const BACKUP_JOB: &str = "backup-job";
/// Runs only when it is named, because it needs an idle machine.
const MEASUREMENT: &str = "kubernetes-scale";
/// These start programs as other users.
const NEED_ROOT: [&str; 2] = ["kubernetes-faults", "patroni"];
/// etcd has neither Conclave's tokens nor its backups.
const CONCLAVE_ONLY: [&str; 5] = ["secured", LOGIN, MOVE, PASSWORDS_MOVE, BACKUP_JOB];

/// Runs the etcdctl scenarios against the dev server. They mostly wait, so they run at once.
///
/// # Errors
///
/// When a scenario cannot be started. Failed scenarios go in the tally instead.
pub(crate) fn test(workspace: &Workspace) -> Result<Tally> {
    needs::with(&BASICS, || {
        let mut runner = ScenarioRunner::new(workspace, STEP_LIMIT);
        if !runner.has_namespaces() {
            println!("skipped: `unshare` cannot create a network namespace here");
            return Ok(Tally::SKIP);
        }
        runner.install(ClientProgram::Etcdctl)?;
        let (runner, server) = (&runner, &StoreProgram::Conclave(workspace.test_server()));
        let scenarios = select(&["etcdctl", PASSWORDS_MOVE, BACKUP_JOB].map(str::to_owned))?;
        thread::scope(|scope| {
            let start = |(name, _)| scope.spawn(move || runner.run(name, server));
            let running: Vec<_> = scenarios.into_iter().map(start).collect();
            let mut tally = Tally::default();
            for scenario in running {
                tally.add(scenario.join().ok().context("a scenario panicked")??);
            }
            Ok(tally)
        })
    })
}

/// Runs the scenarios in `names` (all if empty) one after another, each also against `etcd` if given.
///
/// # Errors
///
/// When a name is unknown, or a program cannot be installed or built. Failed scenarios go in the
/// report instead.
pub(crate) fn run_named(
    workspace: &Workspace,
    names: &[String],
    etcd: Option<&Path>,
) -> Result<StepReport> {
    let scenarios = select(names)?;
    let whole = Instant::now();
    let mut runner = ScenarioRunner::new(workspace, LIMIT);
    ensure!(
        runner.has_namespaces(),
        "`unshare` cannot create a network namespace here: run this as root"
    );
    let mut stores = vec![StoreProgram::Conclave(server(workspace)?)];
    if let Some(etcd) = etcd {
        stores.push(StoreProgram::Etcd(path::absolute(etcd)?));
    }
    for store in &stores {
        print_version(workspace, store.path(), &["--version"])?;
    }
    needs::install(workspace, |step| step == STEP);
    let mut programs = vec![ClientProgram::Etcdctl];
    programs.extend(scenarios.iter().map(|(_, program)| program));
    programs.dedup();
    for program in programs {
        runner.install(program)?;
    }
    if let Some(given) = etcd {
        runner.variables.push(("OLD_ETCD", path::absolute(given)?));
    } else if scenarios.iter().any(|(name, _)| *name == MOVE) {
        let old = tools::ensure_conda(workspace, OLD_ETCD)?.join("etcd");
        runner.variables.push(("OLD_ETCD", old));
    }
    let mut report = StepReport::default();
    for (name, _) in scenarios {
        for store in &stores {
            if CONCLAVE_ONLY.contains(&name) && matches!(store, StoreProgram::Etcd(_)) {
                continue;
            }
            let begin = Instant::now();
            let tally = runner.run(name, store)?;
            report.note(&store.label(name), tally, begin.elapsed());
        }
    }
    report.set_whole(whole.elapsed());
    println!("\n{report}");
    Ok(report)
}

/// Selects scenarios by their name. A name that is no scenario selects all that begin with it.
fn select(names: &[String]) -> Result<Vec<(&'static str, ClientProgram)>> {
    let all = SCENARIOS.map(|(name, _)| name);
    let selects = |wanted: &str, name: &str| {
        name == wanted || (!all.contains(&wanted) && name.starts_with(wanted))
    };
    let is_unknown = |wanted: &&String| !all.iter().any(|name| selects(wanted, name));
    if let Some(unknown) = names.iter().find(is_unknown) {
        bail!(
            "unknown scenario `{unknown}`; choose from {}",
            all.join(", ")
        );
    }
    let mut scenarios = SCENARIOS.to_vec();
    scenarios.retain(|(name, _)| match names {
        [] => *name != MEASUREMENT,
        _ => names.iter().any(|it| selects(it, name)),
    });
    Ok(scenarios)
}

/// Returns `CONCLAVE_BIN`, or else builds the server.
fn server(workspace: &Workspace) -> Result<PathBuf> {
    if let Some(given) = env::var_os("CONCLAVE_BIN") {
        return path::absolute(given).context("CONCLAVE_BIN");
    }
    run(workspace.optimised_cargo(&["build", "--locked", "--bin", "conclave"]))?;
    Ok(workspace.dev_server())
}

fn print_version(workspace: &Workspace, program: &Path, arguments: &[&str]) -> Result<()> {
    let mut command = workspace.command(program);
    command.args(arguments);
    let output = output_of(command).with_context(|| format!("cannot run {}", program.display()))?;
    println!("    {}", output.lines().next().unwrap_or_default());
    Ok(())
}

/// Returns the folder of `postgres` and its tools, which Debian keeps off PATH.
fn postgresql() -> Option<PathBuf> {
    let versions = fs::read_dir("/usr/lib/postgresql").ok()?.flatten();
    let folders = versions.map(|version| version.path().join("bin"));
    folders.filter(|it| it.join("postgres").is_file()).max()
}

/// Builds the program that uses the crate `etcd-client`, and returns its path.
fn build_rust_locks(workspace: &Workspace) -> Result<PathBuf> {
    if which("protoc").is_none() || !Path::new("/usr/include/google/protobuf").exists() {
        debian::install(workspace, "protobuf-compiler libprotobuf-dev")?;
    }
    let target = workspace.target().join(STEP);
    let manifest = "--manifest-path=tests/etcd-clients/rust-locks/Cargo.toml";
    let mut cargo = workspace.cargo(&["build", "--locked", manifest]);
    cargo.env("CARGO_TARGET_DIR", &target);
    run(cargo)?;
    Ok(target.join("debug/rust-locks"))
}

/// Builds the program that uses etcd's Go client, and returns its path.
fn build_rolling_load(workspace: &Workspace) -> Result<PathBuf> {
    if which("go").is_none() || !Path::new(GOPATH).join("src/go.etcd.io/etcd").exists() {
        debian::install(workspace, &format!("golang-go {GO_CLIENT}"))?;
    }
    print_version(workspace, "dpkg-query".as_ref(), &["--show", GO_CLIENT])?;
    let program = workspace.target().join(STEP).join("rolling-load");
    let mut go = workspace.command("go");
    go.args(["build", "-o"])
        .arg(&program)
        .arg("tests/etcd-clients/rolling_load.go")
        .envs([("GO111MODULE", "off"), ("GOPATH", GOPATH)]);
    run(go).context("rolling-restarts needs the Go client 3.4, as in Debian 12")?;
    Ok(program)
}

/// The server that a scenario starts.
#[derive(Debug)]
enum StoreProgram {
    Conclave(PathBuf),
    Etcd(PathBuf),
}

impl StoreProgram {
    fn path(&self) -> &Path {
        let (Self::Conclave(path) | Self::Etcd(path)) = self;
        path
    }

    fn label(&self, scenario: &str) -> String {
        match self {
            Self::Conclave(_) => scenario.to_owned(),
            Self::Etcd(_) => format!("{scenario}@etcd"),
        }
    }
}

/// Installs programs, and starts scenarios with the variables that locate them.
#[derive(Debug)]
struct ScenarioRunner<'a> {
    workspace: &'a Workspace,
    limit: Duration,
    is_root: bool,
    /// Folders to prepend to PATH.
    path: Vec<PathBuf>,
    variables: Vec<(&'static str, PathBuf)>,
}

impl<'a> ScenarioRunner<'a> {
    fn new(workspace: &'a Workspace, limit: Duration) -> Self {
        Self {
            workspace,
            limit,
            is_root: debian::is_root(workspace),
            path: Vec::new(),
            variables: Vec::new(),
        }
    }

    /// Installs a program when it is missing, and prints its version.
    fn install(&mut self, program: ClientProgram) -> Result<()> {
        let workspace = self.workspace;
        match program {
            ClientProgram::Etcdctl => print_version(workspace, "etcdctl".as_ref(), &["version"])?,
            ClientProgram::Kubernetes => {
                let folder = tools::ensure_conda(workspace, KUBERNETES)?;
                print_version(workspace, &folder.join("kube-apiserver"), &["--version"])?;
                self.path.push(folder);
            }
            ClientProgram::Etcd3gw => {
                let python = tools::ensure_python(workspace, ETCD3GW)?.join("python");
                println!("    {}", ETCD3GW.replace("==", " "));
                self.variables.push(("ETCD3GW_PYTHON", python));
            }
            ClientProgram::NpmEtcd3 => {
                ensure!(which("npm").is_some(), "npm-etcd3 needs Node.js and npm");
                let modules = tools::ensure_npm_library(workspace, "etcd3", ETCD3)?;
                println!("    etcd3 {ETCD3} from npm");
                self.variables.push(("NODE_PATH", modules));
            }
            // The scenario will be skipped.
            ClientProgram::Patroni if !self.is_root => {}
            ClientProgram::Patroni => {
                if postgresql().is_none() {
                    debian::install_without_services(workspace, "postgresql")?;
                }
                let folder = postgresql().context("no PostgreSQL in /usr/lib/postgresql")?;
                print_version(workspace, &folder.join("postgres"), &["--version"])?;
                self.path.push(folder);
                let folder = tools::ensure_with_python(workspace, SYSTEM_PYTHON, PATRONI)
                    .context("Patroni needs Debian's python3-venv")?;
                print_version(workspace, &folder.join("patroni"), &["--version"])?;
                self.variables.push(("PATRONI_VENV", folder.join("..")));
            }
            ClientProgram::EtcdTools => self
                .variables
                .push(("ETCD_TOOLS", tools::ensure_new_etcd(workspace)?)),
            ClientProgram::CoreDns => {
                if which("dig").is_none() {
                    debian::install(workspace, "bind9-dnsutils")?;
                }
                self.path.push(tools::ensure_conda(workspace, COREDNS)?);
                println!("    {}", COREDNS.replace('=', " "));
            }
            ClientProgram::Vault => {
                self.path.push(tools::ensure_conda(workspace, VAULT)?);
                println!("    {}", VAULT.replace('=', " "));
            }
            ClientProgram::Tooz => {
                let python = tools::ensure_python(workspace, TOOZ)?.join("python");
                println!("    {TOOZ}");
                self.variables.push(("TOOZ_PYTHON", python));
            }
            ClientProgram::Eetcd => {
                let folder = tools::ensure_conda(workspace, RABBITMQ)?;
                self.variables.push(("RABBITMQ_PREFIX", folder.join("..")));
            }
            ClientProgram::RustClient => {
                let program = build_rust_locks(workspace)?;
                self.variables.push(("RUST_LOCKS", program));
            }
            ClientProgram::GoClient => {
                let program = build_rolling_load(workspace)?;
                self.variables.push(("ROLLING_LOAD", program));
            }
        }
        Ok(())
    }

    /// Returns a command that isolates the program appended to it. The PID namespace ends every
    /// process with the script, including daemons.
    fn unshare(&self) -> Command {
        let mut unshare = self.workspace.command("unshare");
        if !self.is_root {
            unshare.arg("--map-root-user");
        }
        unshare.args(["--net", "--ipc", "--pid", "--mount-proc", "--kill-child"]);
        unshare
    }

    fn has_namespaces(&self) -> bool {
        let mut probe = self.unshare();
        probe.arg("true");
        output_of(probe).is_some()
    }

    /// Runs one scenario and prints its result, with its output if it fails.
    fn run(&self, name: &str, store: &StoreProgram) -> Result<Tally> {
        let label = store.label(name);
        if NEED_ROOT.contains(&name) && !self.is_root {
            println!("skipped: {label} needs root");
            return Ok(Tally::SKIP);
        }
        let script = |name: &str| format!("tests/etcd-clients/{name}.sh");
        let mut command = self.unshare();
        match name.split_once('-') {
            Some((file, argument)) if !self.workspace.root().join(script(name)).exists() => {
                command.args(["bash", &script(file), argument])
            }
            _ => command.args(["bash", &script(name)]),
        };
        let kind = match store {
            StoreProgram::Conclave(_) => "conclave",
            StoreProgram::Etcd(_) => "etcd",
        };
        command
            .env("STORE", kind)
            .env("STORE_BIN", store.path())
            .env("PATH", path_with(&self.path)?)
            .envs(self.variables.iter().cloned());
        let logs = self.workspace.target().join(STEP);
        fs::create_dir_all(&logs).with_context(|| logs.display().to_string())?;
        let log = logs.join(format!("{label}.log"));
        let begin = Instant::now();
        let exit = run_within(command, &log, self.limit)?;
        let seconds = begin.elapsed().as_secs_f64();
        let output = fs::read(&log).with_context(|| log.display().to_string())?;
        let output = String::from_utf8_lossy(&output);
        if exit == ExitKind::Well {
            println!("    {label} passed in {seconds:.0} s");
            for line in output.lines().filter(|it| it.starts_with("measured: ")) {
                println!("    {line}");
            }
            return Ok(Tally::PASS);
        }
        let result = match exit {
            ExitKind::Late => "timed out",
            _ => "failed",
        };
        println!("{output}    {label} {result} after {seconds:.0} s");
        Ok(Tally::FAIL)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_selects_its_scenario_or_all_that_begin_with_it() {
        let count = |name: &str| select(&[name.to_owned()]).map(|found| found.len()).ok();
        assert_eq!(count("kubernetes"), Some(1));
        assert_eq!(count("etcdctl"), Some(3));
        assert_eq!(count("consul"), None);
        assert_eq!(select(&[]).unwrap().len(), SCENARIOS.len() - 1);
    }
}
