//! Installs the tools for the dashboard, fuzzing, packages and dependency checks into a per-user
//! cache outside `target/`.
//!
//! All tools are put on Trunk's PATH so that it downloads nothing. Each tool
//! version has its own folder, so upgrades do not affect older checkouts.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{self, Command},
};

use anyhow::{Context, Result, bail};

use crate::{
    process::{output_of, run, which},
    workspace::Workspace,
};

const CARGO_DEB: &str = "3.8.0";
const CARGO_DENY: &str = "0.19.0";
const CARGO_NEXTEST: &str = "0.9.143";
const CARGO_FUZZ: &str = "0.13.2";
const MDBOOK: &str = "0.5.2";
const MINIO: &str = "minio-server=2025.01.20.14.49.07";
const SEAWEEDFS: &str = "seaweedfs=4.18";
pub(crate) const TRUNK: &str = "0.21.14";
pub(crate) const BINARYEN: &str = "132.0.0";
/// The Rust target of the dashboard.
pub(crate) const WASM: &str = "wasm32-unknown-unknown";

/// The installed tools for building the dashboard.
#[derive(Debug)]
pub(crate) struct Tools {
    /// Folders to prepend to PATH.
    pub(crate) path: Vec<PathBuf>,
}

/// Installs missing tools and returns their locations.
///
/// # Errors
///
/// When the wasm target, Trunk, wasm-bindgen or wasm-opt cannot be installed.
pub(crate) fn ensure(workspace: &Workspace) -> Result<Tools> {
    rust_target(workspace, WASM).context(
        "the dashboard cannot be built here; `cargo run` still works and uses the committed build",
    )?;
    let cache = cache()?;
    let bindgen = workspace.locked_version("wasm-bindgen")?;
    let trunk_root = cache.join(format!("trunk-{TRUNK}"));
    let bindgen_root = cache.join(format!("wasm-bindgen-{bindgen}"));
    let binaryen_root = cache.join(format!("binaryen-{BINARYEN}"));

    // The tools share many dependencies, so they share a target directory outside the repository.
    let scratch = cache.join(format!("build-{}", process::id()));
    let installed = install_crate(
        workspace,
        &Crate {
            name: "trunk",
            binary: "trunk",
            version: TRUNK,
            flags: &["--locked", "--no-default-features"],
        },
        (&trunk_root, &scratch),
    )
    .and_then(|()| {
        // No `--locked`: the tool's lock file may pin unavailable releases, and newer ones work
        // too.
        let package = Crate {
            name: "wasm-bindgen-cli",
            binary: "wasm-bindgen",
            version: &bindgen,
            flags: &[],
        };
        install_crate(workspace, &package, (&bindgen_root, &scratch))
    });
    if scratch.exists() {
        fs::remove_dir_all(&scratch).context("removing the tools' build directory")?;
    }
    installed?;
    // From npm, because the versions in Linux distributions cannot read rustc's output.
    ensure_npm(workspace, "binaryen", BINARYEN, "wasm-opt")?;
    Ok(Tools {
        path: vec![
            trunk_root.join("bin"),
            bindgen_root.join("bin"),
            binaryen_root.join("node_modules/.bin"),
        ],
    })
}

/// Installs cargo-fuzz when it is missing and returns the folder of its program.
///
/// # Errors
///
/// When the installation fails.
pub(crate) fn ensure_cargo_fuzz(workspace: &Workspace) -> Result<PathBuf> {
    ensure_one(workspace, "cargo-fuzz", CARGO_FUZZ)
}

/// Unpacks Debian's newest etcd with its tools, and returns their folder.
pub(crate) fn ensure_new_etcd(workspace: &Workspace) -> Result<PathBuf> {
    let folder = cache()?.join("etcd-sid");
    if !folder.join("etcdutl").exists() {
        let mut script = workspace.command(workspace.root().join("tests/tools/xtask/get-etcd"));
        script.arg(&folder);
        run(script)?;
    }
    Ok(folder)
}

/// Installs nextest unless it is on PATH, and then returns the folder of its program.
pub(crate) fn ensure_nextest(workspace: &Workspace) -> Result<Option<PathBuf>> {
    let is_missing = which("cargo-nextest").is_none();
    is_missing
        .then(|| ensure_one(workspace, "cargo-nextest", CARGO_NEXTEST))
        .transpose()
}

/// Installs cargo-deb when it is missing and returns the folder of its program.
///
/// # Errors
///
/// When the installation fails.
pub(crate) fn ensure_cargo_deb(workspace: &Workspace) -> Result<PathBuf> {
    ensure_one(workspace, "cargo-deb", CARGO_DEB)
}

/// Installs mdBook when it is missing, and returns its program. It comes from conda-forge if
/// micromamba is on PATH, and is compiled otherwise.
///
/// # Errors
///
/// When the installation fails.
pub(crate) fn ensure_mdbook(workspace: &Workspace) -> Result<PathBuf> {
    // Both installers use this folder, and micromamba refuses one that cargo made.
    let installed = cache()?.join(format!("mdbook-{MDBOOK}/bin/mdbook"));
    if installed.is_file() {
        return Ok(installed);
    }
    let folder = if which("micromamba").is_some() {
        ensure_conda(workspace, &format!("mdbook={MDBOOK}"))?
    } else {
        ensure_one(workspace, "mdbook", MDBOOK)?
    };
    Ok(folder.join("mdbook"))
}

/// Runs these checks of `deny.toml`, and installs cargo-deny when it is missing.
///
/// # Errors
///
/// When cargo-deny cannot be installed, or a check fails.
pub(crate) fn cargo_deny(workspace: &Workspace, checks: &[&str]) -> Result<()> {
    let mut deny =
        workspace.command(ensure_one(workspace, "cargo-deny", CARGO_DENY)?.join("cargo-deny"));
    deny.args(["--locked", "--workspace", "check"]).args(checks);
    run(deny)
}

/// Installs a pinned package of `PyPI`, such as `ruff==0.17.8`, and returns the folder of its
/// programs. Further packages follow after spaces.
///
/// # Errors
///
/// When the installation fails.
pub(crate) fn ensure_python(workspace: &Workspace, packages: &str) -> Result<PathBuf> {
    ensure_with_python(workspace, "python3", packages)
}

/// As [`ensure_python`], with this interpreter.
///
/// # Errors
///
/// When the installation fails.
pub(crate) fn ensure_with_python(
    workspace: &Workspace,
    interpreter: &str,
    packages: &str,
) -> Result<PathBuf> {
    let root = cache()?.join(packages.replace("==", "-").replace(' ', "+"));
    let done = root.join("installed");
    if !done.exists() {
        println!("==> installing {packages} into {} (once)", root.display());
        let mut python = workspace.command(interpreter);
        python.args(["-m", "venv"]).arg(&root);
        run(python)?;
        let mut pip = workspace.command(root.join("bin/pip"));
        pip.args(["install", "--quiet"]).args(packages.split(' '));
        run(pip)?;
        fs::write(&done, "").context("marking a tool as installed")?;
    }
    Ok(root.join("bin"))
}

/// Installs pinned packages of conda-forge, such as `etcd=3.5.30`, and returns the folder of their
/// programs. Further packages follow after spaces.
///
/// # Errors
///
/// When micromamba is missing, or the installation fails.
pub(crate) fn ensure_conda(workspace: &Workspace, packages: &str) -> Result<PathBuf> {
    let root = cache()?.join(packages.replace('=', "-").replace(' ', "+"));
    let done = root.join("installed");
    if !done.exists() {
        if which("micromamba").is_none() {
            bail!(
                "cannot install {packages} from conda-forge: micromamba is not on PATH. \
                 Install it (https://mamba.readthedocs.io), or choose tests that do not need it"
            );
        }
        println!("==> installing {packages} into {} (once)", root.display());
        let mut micromamba = workspace.command("micromamba");
        micromamba
            .args(["create", "--yes", "--quiet", "--override-channels"])
            .args(["--channel", "conda-forge", "--prefix"])
            .arg(&root)
            .args(packages.split(' '));
        run(micromamba)?;
        fs::write(&done, "").context("marking a tool as installed")?;
    }
    Ok(root.join("bin"))
}

/// Installs `MinIO` as [`ensure_conda`] does, and returns its program.
pub(crate) fn ensure_minio(workspace: &Workspace) -> Result<PathBuf> {
    Ok(ensure_conda(workspace, MINIO)?.join("minio"))
}

/// Installs `SeaweedFS` as [`ensure_conda`] does, and returns its program.
pub(crate) fn ensure_seaweedfs(workspace: &Workspace) -> Result<PathBuf> {
    Ok(ensure_conda(workspace, SEAWEEDFS)?.join("weed"))
}

/// Installs a package of npm, and returns the path of its program `name`.
///
/// # Errors
///
/// When the installation fails.
pub(crate) fn ensure_npm(
    workspace: &Workspace,
    package: &str,
    version: &str,
    name: &str,
) -> Result<PathBuf> {
    let modules = ensure_npm_library(workspace, package, version)?;
    Ok(modules.join(".bin").join(name))
}

/// Installs a package of npm, and returns the `node_modules` folder that has it.
///
/// # Errors
///
/// When the installation fails.
pub(crate) fn ensure_npm_library(
    workspace: &Workspace,
    package: &str,
    version: &str,
) -> Result<PathBuf> {
    let root = cache()?.join(format!("{}-{version}", package.replace('/', "-")));
    let modules = root.join("node_modules");
    // npm writes this file last.
    if !modules.join(".package-lock.json").exists() {
        println!(
            "==> installing {package} {version} into {} (once)",
            root.display()
        );
        fs::create_dir_all(&root).context("tool folder")?;
        let mut npm = workspace.command("npm");
        npm.args(["install", "--no-audit", "--no-fund", "--loglevel=error"])
            .arg("--prefix")
            .arg(&root)
            .arg(format!("{package}@{version}"));
        run(npm)?;
    }
    Ok(modules)
}

/// Installs a crate whose binary has the crate's name, and returns the binary's folder.
fn ensure_one(workspace: &Workspace, name: &str, version: &str) -> Result<PathBuf> {
    let cache = cache()?;
    let root = cache.join(format!("{name}-{version}"));
    let scratch = cache.join(format!("build-{}", process::id()));
    let package = Crate {
        name,
        binary: name,
        version,
        flags: &["--locked"],
    };
    let installed = install_crate(workspace, &package, (&root, &scratch));
    if scratch.exists() {
        fs::remove_dir_all(&scratch).context("removing the tool's build directory")?;
    }
    installed?;
    Ok(root.join("bin"))
}

/// A crate from crates.io and its install options.
struct Crate<'a> {
    name: &'a str,
    binary: &'a str,
    version: &'a str,
    flags: &'a [&'a str],
}

fn install_crate(
    workspace: &Workspace,
    package: &Crate<'_>,
    (root, scratch): (&Path, &Path),
) -> Result<()> {
    let Crate {
        name,
        binary,
        version,
        flags,
    } = package;
    if root.join("bin").join(binary).is_file() {
        return Ok(());
    }
    println!(
        "==> installing {name} {version} into {} (once, a few minutes)",
        root.display()
    );
    let mut command = workspace.cargo(&["install", name, "--version", version, "--debug"]);
    command.args(*flags).arg("--root").arg(root);
    // A debug build without debug info compiles fastest, and the tools run only for seconds.
    command
        .env("CARGO_TARGET_DIR", scratch)
        .env("CARGO_PROFILE_DEV_DEBUG", "false")
        .env("CARGO_INCREMENTAL", "0");
    run(command).with_context(|| format!("cannot install {name} {version}"))
}

/// Returns the folder of a Rust target's libraries, if the target is installed.
pub(crate) fn target_libraries(workspace: &Workspace, target: &str) -> Option<PathBuf> {
    let mut rustc = workspace.command("rustc");
    rustc.args(["--print", "target-libdir", "--target", target]);
    output_of(rustc).map(PathBuf::from).filter(|it| it.is_dir())
}

/// Adds a Rust target when it is missing.
///
/// # Errors
///
/// When there is no rustup, or it fails.
pub(crate) fn rust_target(workspace: &Workspace, target: &str) -> Result<()> {
    if target_libraries(workspace, target).is_some() {
        return Ok(());
    }
    if which("rustup").is_none() {
        bail!("this Rust has no {target} target, and there is no rustup to add it");
    }
    println!("==> adding the Rust target {target} (once)");
    let mut rustup: Command = workspace.command("rustup");
    rustup.args(["target", "add", target]);
    run(rustup)
}

/// Returns the folder of this user's tools.
pub(crate) fn cache() -> Result<PathBuf> {
    let base = env::var_os("XDG_CACHE_HOME")
        .map(PathBuf::from)
        .filter(|path| path.is_absolute());
    let base = base.or_else(|| Some(PathBuf::from(env::var_os("HOME")?).join(".cache")));
    Ok(base
        .context("neither XDG_CACHE_HOME nor HOME is set")?
        .join("conclave/tools"))
}
