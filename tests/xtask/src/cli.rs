//! The command line of `cargo xtask`.

use std::{path::PathBuf, process::ExitCode, time::Instant};

use anyhow::{Result, bail};

use crate::{
    browser, clients, cross, dashboard, fuzz, gates, long, package, process, tools,
    workspace::Workspace,
};

const USAGE: &str = "\
usage: cargo xtask run [-- SERVER_ARGUMENTS]
           Build the server and start one node.
       cargo xtask dashboard
           Build and lint the dashboard, and copy it to server/dashboard.
       cargo xtask test [--only STEP]...
           Run `cargo test`, the other tests of CI and the lints. The last line is
           `N passed, N failed, N skipped`.
       cargo xtask long [--only STEP]...
           Run what CI leaves out: all tests with faults and new random seeds, strict browser
           limits, upgrades, etcd and its clients, OpenAPI, packages, mutants and other builds.
           Run it before a release. It installs and then purges the .deb.
       cargo xtask package [tar] [deb] [image] [zip] [--target TARGET] [--check]
           Build packages (default: all) in target/package, for this machine or for a
           Rust target. The zip is for Windows. --check smoke-tests them; it needs Debian
           and root, and installs and then purges the .deb.
       cargo xtask cross [TARGET]... [--check]
           Build the server for other systems (default: aarch64-unknown-linux-musl and
           aarch64-apple-darwin). --check runs three Arm nodes under qemu-user.
       cargo xtask [measure] bench|reliability|mutants|rolling|etcd …
           Benchmarks and long tests. `cargo xtask measure --help` describes them.
       cargo xtask clients [NAME]... [--etcd PATH]
           Install real etcd clients and run them against nodes. NAME is etcdctl,
           check-perf, kubeadm, kubernetes, kubernetes-faults, kubernetes-move, secured,
           etcd3gw, npm-etcd3, patroni, coredns, vault, tooz, rust-locks or rolling-restarts
           (default: all).
           --etcd also runs them against that etcd. CONCLAVE_BIN names the server.
       cargo xtask advisories
           Check the dependencies for known vulnerabilities. Needs internet access.
       cargo xtask fuzz [TARGET]... [--seconds N]
           Fuzz the parsers of disk, peer and client input. Runs each TARGET
           (default: all) for N seconds (default: 60).
       cargo xtask browser [NAME]...
           Run the browser tests whose file names contain a NAME (default: all).
           Set CONCLAVE_UI_DIST=/a/folder to test the dashboard build in that folder.
       cargo xtask shots [FOLDER] [--only=WORD]...
           Save dashboard screenshots in FOLDER (default: target/shots).
           --only selects the screenshots whose file names contain WORD.
       cargo xtask shots --readme
           Update the README's screenshots in assets/screenshots.";

/// Runs the task that the command line names.
#[must_use]
pub fn main() -> ExitCode {
    match dispatch(std::env::args().skip(1).collect()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Returns whether the command succeeded.
fn dispatch(arguments: Vec<String>) -> Result<bool> {
    let workspace = Workspace::here()?;
    let mut arguments = arguments.into_iter();
    let command = arguments.next();
    let done = match command.as_deref() {
        Some("run") => return run(&workspace, arguments.collect()),
        Some("test") => {
            let only = steps_wanted(arguments)?;
            return Ok(gates::run(&workspace, &only)?.is_green());
        }
        Some("long") => {
            let only = steps_wanted(arguments)?;
            return Ok(long::run(&workspace, &only)?.is_green());
        }
        Some("clients") => {
            let (names, etcd) = scenarios_wanted(arguments)?;
            return Ok(clients::run_named(&workspace, &names, etcd.as_deref())?.is_green());
        }
        Some("measure") => return measure(&workspace, arguments),
        Some(task @ ("bench" | "reliability" | "mutants" | "rolling" | "etcd")) => {
            return measure(&workspace, [task.to_owned()].into_iter().chain(arguments));
        }
        Some("dashboard") => {
            dashboard::build(&workspace).and_then(|()| dashboard::keep(&workspace))
        }
        Some("package") => package::make(&workspace, &arguments.collect::<Vec<_>>()),
        Some("cross") => cross::build_all(&workspace, &arguments.collect::<Vec<_>>()),
        Some("browser") => browser::test_files_named(&workspace, &arguments.collect::<Vec<_>>()),
        Some("shots") => browser::shots(&workspace, &arguments.collect::<Vec<_>>()),
        Some("advisories") => tools::cargo_deny(&workspace, &["advisories"]),
        Some("fuzz") => {
            let (targets, seconds) = targets_wanted(arguments)?;
            fuzz::run_targets(&workspace, &targets, seconds)
        }
        _ => bail!("{USAGE}"),
    };
    done.map(|()| true)
}

/// Builds the server and replaces this process with it.
fn run(workspace: &Workspace, mut arguments: Vec<String>) -> Result<bool> {
    if arguments.first().is_some_and(|first| first == "--") {
        arguments.remove(0);
    }
    let began = Instant::now();
    process::run(workspace.cargo(&["build", "--locked", "--bin", "conclave"]))?;
    println!("==> built in {:.0} s", began.elapsed().as_secs_f64());
    let mut server = workspace.command(workspace.dev_server());
    server.args(arguments);
    Err(process::become_it(server))
}

/// Replaces this process with `tests/measure`.
fn measure(workspace: &Workspace, arguments: impl Iterator<Item = String>) -> Result<bool> {
    let mut cargo = workspace.cargo(&["run", "--locked", "--bin", "conclave-measure", "--"]);
    cargo.args(arguments);
    Err(process::become_it(cargo))
}

fn positive(text: &str) -> Result<u64> {
    match text.parse() {
        Ok(number) if number > 0 => Ok(number),
        _ => bail!("`{text}` is not a positive integer"),
    }
}

fn targets_wanted(mut arguments: impl Iterator<Item = String>) -> Result<(Vec<String>, u64)> {
    let (mut targets, mut seconds) = (Vec::new(), fuzz::SECONDS);
    while let Some(argument) = arguments.next() {
        match argument.as_str() {
            "--seconds" => match arguments.next() {
                Some(text) => seconds = positive(&text)?,
                None => bail!("{USAGE}"),
            },
            name if !name.starts_with('-') => targets.push(argument),
            _ => bail!("{USAGE}"),
        }
    }
    Ok((targets, seconds))
}

fn scenarios_wanted(
    mut arguments: impl Iterator<Item = String>,
) -> Result<(Vec<String>, Option<PathBuf>)> {
    let (mut names, mut etcd) = (Vec::new(), None);
    while let Some(argument) = arguments.next() {
        match argument.as_str() {
            "--etcd" => match arguments.next() {
                Some(path) => etcd = Some(path.into()),
                None => bail!("{USAGE}"),
            },
            name if !name.starts_with('-') => names.push(argument),
            _ => bail!("{USAGE}"),
        }
    }
    Ok((names, etcd))
}

fn steps_wanted(mut arguments: impl Iterator<Item = String>) -> Result<Vec<String>> {
    let mut only = Vec::new();
    while let Some(argument) = arguments.next() {
        match (argument.as_str(), arguments.next()) {
            ("--only", Some(step)) => only.push(step),
            _ => bail!("{USAGE}"),
        }
    }
    Ok(only)
}
