//! Builds the server for macOS and Arm with cargo-zigbuild, and tests the Arm program under
//! `qemu-user`. Also checks that `cargo build` and `cargo test` compile for macOS and Windows.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};

use crate::{
    debian, package,
    process::{make_executable, path_with, run, which},
    tools, windows,
    workspace::Workspace,
};

const ARM: &str = "aarch64-unknown-linux-musl";
const MACOS: &str = "aarch64-apple-darwin";
/// zig compiles the C code of ring and mimalloc, and links.
const ZIGBUILD: &str = "cargo-zigbuild==0.24.1 ziglang==0.17.1";
const EMULATOR: &str = "qemu-aarch64";
/// The tests of raftdb's transcript, which start three nodes.
const TRANSCRIPT: &str = "compatibility::raftdb";

/// Builds the server for the named targets, or for macOS and Arm Linux. With `--check`, three Arm
/// nodes then play raftdb's transcript.
///
/// # Errors
///
/// When a tool cannot be installed, or a build or the transcript fails.
pub(crate) fn build_all(workspace: &Workspace, arguments: &[String]) -> Result<()> {
    let arguments = arguments.iter().map(String::as_str);
    let (check, mut targets): (Vec<_>, Vec<_>) = arguments.partition(|it| *it == "--check");
    if targets.is_empty() {
        targets = vec![ARM, MACOS];
    }
    ensure!(
        check.is_empty() || targets.contains(&ARM),
        "--check runs only the target {ARM}"
    );
    for target in targets {
        let program = match target.contains("-linux-musl") {
            true => package::static_program(workspace, target)?,
            false => build(workspace, cargo(workspace, target)?, target)?,
        };
        println!("==> built {}", program.display());
        if target == ARM && !check.is_empty() {
            emulate(workspace, &program)?;
        }
    }
    Ok(())
}

/// Returns the commands that check and lint all default targets, for macOS and for Windows.
///
/// # Errors
///
/// When a tool cannot be installed.
pub(crate) fn checks(workspace: &Workspace) -> Result<[Command; 2]> {
    let systems = [
        (zigbuild(workspace, MACOS, "clippy")?, MACOS),
        (windows::cargo(workspace, "clippy")?, windows::TARGET),
    ];
    Ok(systems.map(|(mut clippy, target)| {
        clippy.args(["--locked", "--all-targets", "--keep-going"]);
        clippy.args(["--target", target, "--", "-Dwarnings"]);
        clippy
    }))
}

/// Returns a cargo command that builds for another system, and installs what that needs.
///
/// # Errors
///
/// When a tool cannot be installed.
pub(crate) fn cargo(workspace: &Workspace, target: &str) -> Result<Command> {
    zigbuild(workspace, target, "rustc")
}

fn zigbuild(workspace: &Workspace, target: &str, subcommand: &str) -> Result<Command> {
    tools::rust_target(workspace, target)?;
    let tools = tools::ensure_python(workspace, ZIGBUILD)?;
    let mut cargo = workspace.command(tools.join("cargo-zigbuild"));
    // cargo-zigbuild finds zig through the `python3` on PATH.
    cargo.arg(subcommand).env("PATH", path_with(&[tools])?);
    Ok(cargo)
}

/// Builds the release server with a `cargo rustc` or [`cargo`] command, and returns its path.
///
/// # Errors
///
/// When the server does not compile.
pub(crate) fn build(workspace: &Workspace, mut cargo: Command, target: &str) -> Result<PathBuf> {
    cargo.args([
        "--release",
        "--locked",
        "--bin",
        "conclave",
        "--target",
        target,
    ]);
    cargo.args(["--package", "conclave-server"]);
    if target.ends_with("darwin") {
        // A description of the one framework that the program links replaces Apple's SDK.
        cargo.args(["--", "-Lframework=tests/tools/xtask/macos"]);
    }
    run(cargo)?;
    Ok(workspace.target().join(target).join("release/conclave"))
}

fn emulate(workspace: &Workspace, program: &Path) -> Result<()> {
    let mut server = program.to_owned();
    if env::consts::ARCH != "aarch64" {
        if which(EMULATOR).is_none() {
            debian::install(workspace, "qemu-user")?;
        }
        server.set_file_name("conclave-emulated");
        let script = format!("#!/bin/sh\nexec {EMULATOR} \"$(dirname \"$0\")/conclave\" \"$@\"\n");
        fs::write(&server, script).context("the script that starts the emulator")?;
        make_executable(&server)?;
    }
    let mut tests = workspace.cargo(&["test", "--locked", "--test", "quick", "--", TRANSCRIPT]);
    tests.env("CONCLAVE_BIN", server);
    run(tests)
}
