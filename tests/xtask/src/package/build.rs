//! Builds the binaries for the packages.

use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::process::{output_of, run, which};
use crate::workspace::Workspace;

/// musl resolves names without the host's NSS modules, so a static binary works anywhere.
const MUSL: &str = "x86_64-unknown-linux-musl";
const GLIBC: &str = "x86_64-unknown-linux-gnu";
/// Links statically and uses the `getrandom` system call, so the binary needs neither shared
/// libraries nor `/dev/urandom`.
const STATIC: &str = r#"-Ctarget-feature=+crt-static --cfg getrandom_backend="linux_getrandom""#;
const BUILD: [&str; 5] = ["build", "--release", "--locked", "--bin", "conclave"];

/// Builds a server that links dynamically to this machine's C library, and returns its path.
///
/// # Errors
///
/// When the server does not compile.
pub(super) fn program(workspace: &Workspace) -> Result<PathBuf> {
    run(workspace.cargo(&BUILD))?;
    Ok(workspace.release_server())
}

/// Builds a statically linked server and returns its path.
///
/// # Errors
///
/// When the server does not compile.
pub(super) fn static_program(workspace: &Workspace) -> Result<PathBuf> {
    let target = if has_musl(workspace) { MUSL } else { GLIBC };
    let mut cargo = workspace.cargo(&BUILD);
    cargo.args(["--target", target]).env("RUSTFLAGS", STATIC);
    run(cargo)?;
    Ok(workspace.target().join(target).join("release/conclave"))
}

/// Returns whether the musl target is available, and prints the consequences if it is not.
fn has_musl(workspace: &Workspace) -> bool {
    let mut rustc = workspace.command("rustc");
    rustc.args(["--print", "target-libdir", "--target", MUSL]);
    let has_target = output_of(rustc).is_some_and(|folder| Path::new(&folder).is_dir());
    let has_musl = has_target && which("musl-gcc").is_some();
    if !has_musl {
        println!(
            "    musl is missing, so glibc is linked statically. Host names then resolve only if \
             /etc/nsswitch.conf lists just `files` and `dns`. For a portable binary, run \
             `rustup target add {MUSL}` and install Debian's musl-tools"
        );
    }
    has_musl
}
