//! Installs the Debian packages that a step needs, if the user has permission.

use std::{
    fs::{self, OpenOptions},
    io::{ErrorKind, Write as _},
};

use anyhow::{Context, Result, bail};

use crate::{
    process::{output_of, run, which},
    workspace::Workspace,
};

/// Package install scripts run this program to check whether they may start a service.
const POLICY: &str = "/usr/sbin/policy-rc.d";
const NO_SERVICE: &str = "#!/bin/sh\nexit 101\n";

/// Installs a package, or several separated by spaces.
///
/// # Errors
///
/// When the system is not Debian, the user is not root, or apt-get fails.
pub fn install(workspace: &Workspace, package: &str) -> Result<()> {
    check_may_install(workspace, package)?;
    println!("==> installing Debian's {package} (once)");
    let install = format!("install -y -qq --no-install-recommends {package}");
    for arguments in ["update -qq", &install] {
        let mut apt = workspace.command("apt-get");
        apt.args(arguments.split(' '))
            .env("DEBIAN_FRONTEND", "noninteractive");
        run(apt)?;
    }
    Ok(())
}

pub(crate) fn is_root(workspace: &Workspace) -> bool {
    let mut id = workspace.command("id");
    id.arg("-u");
    output_of(id).as_deref() == Some("0")
}

fn check_may_install(workspace: &Workspace, package: &str) -> Result<()> {
    if !is_root(workspace) || which("apt-get").is_none() {
        bail!("installing {package} needs root and apt-get");
    }
    Ok(())
}

/// Installs a package without starting its services.
///
/// # Errors
///
/// As [`install`], and when `policy-rc.d` cannot be written.
pub fn install_without_services(workspace: &Workspace, package: &str) -> Result<()> {
    check_may_install(workspace, package)?;
    let _policy = NoServices::set()?;
    install(workspace, package)
}

/// A guard that stops packages from starting services until it is dropped.
struct NoServices;

impl NoServices {
    /// Installs the policy. Returns `None` if the machine already has a policy, which stays in
    /// effect.
    fn set() -> Result<Option<Self>> {
        let mut options = OpenOptions::new();
        options.write(true).create_new(true);
        let mut file = match options.open(POLICY) {
            Ok(file) => file,
            Err(error) if error.kind() == ErrorKind::AlreadyExists => return Ok(None),
            Err(error) => return Err(error).context(POLICY),
        };
        let policy = Self;
        file.write_all(NO_SERVICE.as_bytes()).context(POLICY)?;
        crate::process::make_executable(POLICY)?;
        Ok(Some(policy))
    }
}

impl Drop for NoServices {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_file(POLICY) {
            println!("    cannot remove {POLICY}: {error}");
        }
    }
}
