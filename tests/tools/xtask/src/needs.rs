//! The programs and libraries that `cargo xtask test` needs besides cargo. It installs them where
//! it may, and skips the checks whose needs stay missing.

use std::{env, fs, path::Path, process::Command};

use anyhow::Result;

use crate::{
    debian,
    process::{output_of, which},
    report::Tally,
    windows,
    workspace::Workspace,
};

pub(crate) const VENV: &str = "Python's venv";
pub(crate) const CHROMIUM: &str = "chromium-headless-shell";
const FAKETIME: &str = "libfaketime";

/// Each need with its Debian package, and the steps that use it.
const NEEDS: [(&str, &str, &[&str]); 25] = [
    (
        "curl",
        "curl",
        &["test", "faults", "clients", "browser", "openapi"],
    ),
    ("etcd", "etcd-server", &["clients"]),
    ("etcdctl", "etcd-client", &["faults", "clients"]),
    (
        "ip",
        "iproute2",
        &["test", "faults", "clients", "browser", "openapi", "wine"],
    ),
    (
        windows::COMPILER,
        windows::COMPILER_PACKAGE,
        &["cross", "wine"],
    ),
    ("zsh", "zsh", &["test"]),
    ("patchelf", "patchelf", &["wine"]),
    (FAKETIME, "libfaketime", &["faults"]),
    ("docker-compose", "docker-compose", &["faults"]),
    ("haproxy", "haproxy", &["faults"]),
    ("jq", "jq", &["faults", "clients"]),
    ("mkfs.ext4", "e2fsprogs", &["faults"]),
    ("nginx", "nginx-light", &["faults", "browser"]),
    ("openssl", "openssl", &["faults", "clients", "browser"]),
    ("pgrep", "procps", &["faults"]),
    ("rsync", "rsync", &["faults"]),
    ("mandoc", "mandoc", &["packaging"]),
    ("promtool", "prometheus", &["faults", "packaging"]),
    ("systemd-analyze", "systemd", &["faults", "packaging"]),
    (
        VENV,
        "python3-venv",
        &["faults", "packaging", "scripts", "openapi"],
    ),
    ("git", "git", &["test", "scripts", "rolling"]),
    ("shellcheck", "shellcheck", &["scripts"]),
    (
        "node",
        "nodejs",
        &["faults", "rebuild", "browser", "scripts", "openapi"],
    ),
    ("npm", "npm", &["rebuild", "browser", "scripts", "openapi"]),
    (CHROMIUM, CHROMIUM, &["browser"]),
];

/// Names what the wanted steps lack, and installs it as root on Debian.
pub fn install(workspace: &Workspace, is_wanted: impl Fn(&str) -> bool) {
    println!(
        "==> missing Rust, npm, Python and conda-forge tools will be installed below ~/.cache/conclave"
    );
    let lacks = |(need, _, steps): &&(&str, &str, &[&str])| {
        steps.iter().any(|step| is_wanted(step)) && !is_there(need)
    };
    let packages: Vec<_> = NEEDS.iter().filter(lacks).map(|need| need.1).collect();
    if packages.is_empty() {
        return;
    }
    let packages = packages.join(" ");
    if let Err(error) = debian::install_without_services(workspace, &packages) {
        println!("==> some checks will be skipped: {error:#}");
    }
}

/// Runs `check`, or skips it and names the first of `needs` that is missing.
///
/// # Errors
///
/// As `check`.
pub(crate) fn with(needs: &[&str], check: impl FnOnce() -> Result<Tally>) -> Result<Tally> {
    match needs.iter().find(|need| !is_there(need)) {
        None => check(),
        Some(missing) => {
            println!("skipped: {missing} is not installed");
            Ok(Tally::SKIP)
        }
    }
}

/// Returns the browser for the tests. The headless shell needs the least CPU.
pub(crate) fn chromium() -> Option<std::path::PathBuf> {
    let usable = [CHROMIUM, "chromium", "chromium-browser", "google-chrome"];
    let given = env::var_os("CONCLAVE_CHROMIUM").map(Into::into);
    given.or_else(|| usable.into_iter().find_map(which))
}

pub(crate) fn is_there(need: &str) -> bool {
    match need {
        CHROMIUM => chromium().is_some(),
        FAKETIME => {
            let folders = fs::read_dir("/usr/lib").into_iter().flatten().flatten();
            let mut files = folders.map(|it| it.path().join("faketime/libfaketime.so.1"));
            files.any(|file| file.is_file())
        }
        VENV => {
            let mut python = Command::new("python3");
            python.args(["-c", "import venv, ensurepip"]);
            output_of(python).is_some()
        }
        program => which(program).is_some() || Path::new("/usr/sbin").join(program).exists(),
    }
}
