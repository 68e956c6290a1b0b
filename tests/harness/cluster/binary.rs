//! Finds the binary under test, and builds it when it may be missing or old.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use anyhow::{Context, Result, bail, ensure};
use rustix::process::Signal;

use crate::faults::bridge::Host;
use crate::settings;

static BINARY: OnceLock<PathBuf> = OnceLock::new();

/// Returns the path of `conclave`.
///
/// # Panics
///
/// The binary is missing and cannot be built.
pub fn conclave() -> &'static Path {
    BINARY.get_or_init(|| match locate() {
        Ok(path) => path,
        Err(error) => panic!("no conclave binary to test: {error:#}"),
    })
}

/// Returns a command for `binary` (default: the binary under test), optionally on another host. Of
/// the server's environment variables, only `CONCLAVE_LOG*` and `CONCLAVE_TEST_PORTABLE` are inherited.
pub(crate) fn command(binary: Option<&Path>, host: Option<&Host>) -> Command {
    let binary = binary.unwrap_or_else(|| conclave());
    let mut command = match host {
        None => Command::new(binary),
        Some(host) => host.command(binary),
    };
    command.stdin(Stdio::null());
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        let is_of_consens = matches!(text.as_ref(), "CLUSTER" | "PORT" | "JOIN");
        let is_kept = text.starts_with("CONCLAVE_LOG") || text == settings::PORTABLE;
        let is_of_bucket = text.starts_with("AWS_");
        if (text.starts_with("CONCLAVE_") && !is_kept) || is_of_consens || is_of_bucket {
            command.env_remove(name);
        }
    }
    command.envs(settings::secret().map(|file| ("CONCLAVE_SECRET", file)));
    command
}

/// Returns the signal that stops a node cleanly. Wine turns INT into Ctrl-C, but TERM kills.
pub(super) fn stop_signal(binary: Option<&Path>) -> Signal {
    let is_wine = binary
        .unwrap_or_else(|| conclave())
        .ends_with("conclave-wine");
    if is_wine { Signal::INT } else { Signal::TERM }
}

fn locate() -> Result<PathBuf> {
    if let Some(path) = settings::binary() {
        ensure!(
            path.is_file(),
            "{}={} is not a file",
            settings::BINARY,
            path.display()
        );
        return Ok(path.canonicalize()?);
    }
    let own = std::env::current_exe().context("path of the test executable")?;
    let Some(profile) = own.ancestors().skip(1).find(|dir| !dir.ends_with("deps")) else {
        bail!("{} is not in a cargo target directory", own.display());
    };
    let binary = profile.join("conclave");
    // Under cargo, rebuild so that tests never run outdated code. Otherwise trust the binary that
    // was provided.
    if !binary.is_file() || std::env::var_os("CARGO").is_some() {
        build(profile)?;
    }
    ensure!(
        binary.is_file(),
        "{} is missing after the build",
        binary.display()
    );
    Ok(binary)
}

/// Builds with the tests' profile and target directory. Cargo serializes concurrent builds.
fn build(profile_dir: &Path) -> Result<()> {
    let profile = match profile_dir.file_name().and_then(|name| name.to_str()) {
        Some("debug") => "dev",
        Some(name) => name,
        None => bail!("{} is not a cargo profile directory", profile_dir.display()),
    };
    let target = profile_dir.parent().context("target folder")?;
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut cargo = Command::new(cargo);
    // Build scripts watch these variables, which `cargo test` sets: they would cause a second build
    // of the dependencies. So would `--package`, which selects other features.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(name);
        }
    }
    let output = cargo
        .args(["build", "--quiet", "--locked", "--bin", "conclave"])
        .args(["--profile", profile])
        .env("CARGO_TARGET_DIR", target)
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(".."))
        .output()
        .context("cargo build")?;
    ensure!(
        output.status.success(),
        "cargo build failed:\n{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}
