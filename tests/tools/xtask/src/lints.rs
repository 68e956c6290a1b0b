//! Compiles and lints in one pass, by using clippy's driver as the compiler for
//! workspace crates.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};

use crate::dashboard;
use crate::process::read_lines;
use crate::workspace::Workspace;

/// Returns a cargo command that compiles and lints. All steps that compile the same crates must use
/// it, because cargo recompiles when the compiler wrapper changes.
pub(crate) fn linting_cargo(workspace: &Workspace, arguments: &[&str]) -> Command {
    let mut cargo = workspace.optimised_cargo(arguments);
    let driver = Path::new(cargo.get_program()).with_file_name("clippy-driver");
    let wrapper = workspace.root().join("tests/tools/xtask/compile.sh");
    cargo.env("RUSTC_WORKSPACE_WRAPPER", wrapper);
    cargo.env("CONCLAVE_CLIPPY_DRIVER", driver);
    // Normally set by `cargo clippy`; without this variable the driver does not lint.
    cargo.env("CLIPPY_ARGS", "");
    // The committed dashboard is the one that users get.
    cargo.env_remove(dashboard::EMBEDDED);
    cargo
}

/// Runs a `linting_cargo` command and fails on warnings. The command runs twice, so it must only
/// compile.
///
/// # Errors
///
/// When something does not compile, or the compiler or a lint warns.
pub(crate) fn compile(mut cargo: Command) -> Result<()> {
    let status = cargo.status().context("cannot start cargo")?;
    ensure!(status.success(), "the build failed: see above");
    // Cargo prints diagnostics as text or JSON, not both. Replay them as JSON to count the
    // warnings.
    cargo.args(["--quiet", "--message-format=json"]);
    let mut warnings = 0;
    read_lines(cargo, |line| warnings += u64::from(is_warning(line)))?;
    if warnings > 0 {
        bail!("{warnings} warnings: see above");
    }
    Ok(())
}

/// Returns whether a line of cargo's messages is a warning.
fn is_warning(line: &str) -> bool {
    line.starts_with(r#"{"reason":"compiler-message""#) && line.contains(r#""level":"warning""#)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_warnings_of_the_compiler_count() {
        let message = |reason, level| {
            format!(r#"{{"reason":"{reason}","message":{{"level":"{level}","text":"x"}}}}"#)
        };
        assert!(is_warning(&message("compiler-message", "warning")));
        assert!(!is_warning(&message("compiler-message", "note")));
        assert!(!is_warning(&message("compiler-artifact", "warning")));
    }
}
