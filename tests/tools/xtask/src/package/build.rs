//! Builds the binaries for the packages, and names their architecture.

use std::env::consts::ARCH;
use std::path::PathBuf;

use anyhow::{Result, bail};

use crate::process::{run, which};
use crate::workspace::Workspace;
use crate::{cross, tools};

/// Links statically and uses the `getrandom` system call, so the binary needs neither shared
/// libraries nor `/dev/urandom`.
const STATIC: &str = r#"-Ctarget-feature=+crt-static --cfg getrandom_backend="linux_getrandom""#;
/// Each architecture's name in Rust targets, and in Debian packages and container images.
const ARCHITECTURES: [(&str, &str); 2] = [("x86_64", "amd64"), ("aarch64", "arm64")];

/// The Rust target that packages are made for.
#[derive(Debug)]
pub(super) struct PackageTarget {
    pub(super) triple: String,
    pub(super) architecture: &'static str,
    pub(super) debian_architecture: &'static str,
}

impl PackageTarget {
    /// Takes the given target, or else this machine's.
    ///
    /// # Errors
    ///
    /// When there are no packages for the target.
    pub(super) fn new(workspace: &Workspace, given: Option<&str>) -> Result<Self> {
        let triple = given.map_or_else(|| own_target(workspace), str::to_owned);
        for (architecture, debian_architecture) in ARCHITECTURES {
            if triple.starts_with(&format!("{architecture}-unknown-linux-")) {
                return Ok(Self {
                    triple,
                    architecture,
                    debian_architecture,
                });
            }
        }
        bail!("packages are made for Linux on x86_64 and aarch64, not for `{triple}`")
    }

    /// Returns whether this machine can run the target's programs.
    pub(super) fn is_native(&self) -> bool {
        self.architecture == ARCH
    }
}

/// Builds a server that links dynamically to this machine's C library, and returns its path.
///
/// # Errors
///
/// When the server does not compile.
pub(super) fn program(workspace: &Workspace) -> Result<PathBuf> {
    run(workspace.cargo(&["build", "--release", "--locked", "--bin", "conclave"]))?;
    Ok(workspace.release_server())
}

/// Builds a statically linked server for a Linux target, and returns its path.
///
/// # Errors
///
/// When the server does not compile.
pub(crate) fn static_program(workspace: &Workspace, target: &str) -> Result<PathBuf> {
    let is_native = target.starts_with(ARCH) && (target.ends_with("gnu") || has_musl(workspace));
    let mut cargo = match is_native {
        true => workspace.cargo(&["rustc"]),
        false => cross::cargo(workspace, target)?,
    };
    cargo.env("RUSTFLAGS", STATIC);
    cross::build(workspace, cargo, target)
}

/// musl resolves names without the host's NSS modules, so a static binary works anywhere.
fn musl() -> String {
    format!("{ARCH}-unknown-linux-musl")
}

fn has_musl(workspace: &Workspace) -> bool {
    tools::target_libraries(workspace, &musl()).is_some() && which("musl-gcc").is_some()
}

/// Returns this machine's target, and prints the consequences if musl is missing.
fn own_target(workspace: &Workspace) -> String {
    if has_musl(workspace) {
        return musl();
    }
    println!(
        "    musl is missing, so glibc is linked statically. Host names then resolve only if \
         /etc/nsswitch.conf lists just `files` and `dns`. For a portable binary, add `--target {}`",
        musl()
    );
    format!("{ARCH}-unknown-linux-gnu")
}
