//! Compiles the server for Windows with MinGW, and tests it under Wine.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result};

use crate::{
    cross, debian,
    gates::pass,
    needs,
    process::{make_executable, run, which, wrap},
    report::Tally,
    tools,
    workspace::Workspace,
};

pub(crate) const TARGET: &str = "x86_64-pc-windows-gnu";
pub(crate) const COMPILER: &str = "x86_64-w64-mingw32-gcc";
pub(crate) const COMPILER_PACKAGE: &str = "gcc-mingw-w64-x86-64-win32";
const LEFT_OUT: &str = include_str!("../wine/left-out.txt");

/// Returns a cargo command, and installs what it needs to compile for [`TARGET`].
pub(crate) fn cargo(workspace: &Workspace, subcommand: &str) -> Result<Command> {
    if which(COMPILER).is_none() {
        debian::install(workspace, COMPILER_PACKAGE)?;
    }
    tools::rust_target(workspace, TARGET)?;
    Ok(workspace.cargo(&[subcommand]))
}

/// Builds the release server, and returns its path.
pub(crate) fn program(workspace: &Workspace) -> Result<PathBuf> {
    Ok(cross::build(workspace, cargo(workspace, "rustc")?, TARGET)?.with_extension("exe"))
}

/// Runs `cargo test` as on Windows. Then runs `tests/quick`, which has the transcripts, on Linux with
/// the release server.
pub(crate) fn test(workspace: &Workspace) -> Result<Tally> {
    needs::with(&[COMPILER, "patchelf", "ip"], || {
        let mut tests = cargo(workspace, "test")?;
        tests.args(["--locked", "--no-fail-fast", "--target", TARGET]);
        tests.env(
            "CARGO_TARGET_X86_64_PC_WINDOWS_GNU_RUNNER",
            wine(workspace)?.join("run"),
        );
        let mut tally = run_beside_wine(workspace, &tests)?;
        let program = program(workspace)?;
        let left_out = LEFT_OUT
            .lines()
            .filter(|it| !it.is_empty() && !it.starts_with('#'));
        tally.add(api_tests(
            workspace,
            &program,
            &Vec::from_iter(left_out.flat_map(|name| ["--skip", name])),
        )?);
        Ok(tally)
    })
}

/// Runs tests of `tests/quick` on Linux, with a server for Windows.
pub(crate) fn api_tests(workspace: &Workspace, program: &Path, filters: &[&str]) -> Result<Tally> {
    let parent = program.with_file_name("parent.exe");
    let mut compiler = workspace.command(COMPILER);
    compiler
        .args(["tests/tools/xtask/wine/parent.c", "-lshlwapi", "-o"])
        .arg(&parent);
    run(compiler)?;
    // The harness knows Wine by this name.
    let server = program.with_file_name("conclave-wine");
    let script = format!(
        "#!/bin/sh\nexec '{}/run' ${{WITH_WINE_PARENT:+'{}'}} '{}' \"$@\"\n",
        wine(workspace)?.display(),
        parent.display(),
        program.display()
    );
    fs::write(&server, script).context("the script that starts Wine")?;
    make_executable(&server)?;
    let mut tests = workspace.cargo(&["test", "--locked", "--test", "quick", "--"]);
    tests.args(filters).env("CONCLAVE_BIN", server);
    run_beside_wine(workspace, &tests)
}

fn run_beside_wine(workspace: &Workspace, tests: &Command) -> Result<Tally> {
    // The namespace has no network.
    run(workspace.cargo(&["fetch", "--locked"]))?;
    let mut script = Command::new(workspace.root().join("tests/tools/xtask/wine/test"));
    script.arg(wine(workspace)?);
    pass(wrap(script, tests))
}

/// Unpacks Wine when it is missing, and returns its folder.
fn wine(workspace: &Workspace) -> Result<PathBuf> {
    let folder = tools::cache()?.join("wine-10");
    let done = folder.join("installed");
    if !done.exists() {
        if which("patchelf").is_none() {
            debian::install(workspace, "patchelf")?;
        }
        let mut install =
            workspace.command(workspace.root().join("tests/tools/xtask/wine/install"));
        install.arg(&folder);
        run(install)?;
        fs::write(done, "").context("marking Wine as installed")?;
    }
    Ok(folder)
}
