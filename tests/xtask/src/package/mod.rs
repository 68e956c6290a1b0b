//! Builds the server's packages in `target/package/`: a tarball with a static binary, a Debian
//! package and a container image. The tarball and the Debian package include manual pages, shell
//! completions and an example configuration.

mod build;
mod check;
mod files;
mod lint;

pub(crate) use lint::packaging;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

use crate::debian;
use crate::process::{run, which};
use crate::tools;
use crate::workspace::Workspace;

/// The image name used in the Kubernetes manifest.
const IMAGE: &str = "conclave";
/// The image's numeric user and group; the image defines no user name.
const USER: &str = "65532:65532";

/// A distribution format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Package {
    Tar,
    Deb,
    Image,
}

impl Package {
    const ALL: [Self; 3] = [Self::Tar, Self::Deb, Self::Image];

    fn named(name: &str) -> Result<Self> {
        match name {
            "tar" => Ok(Self::Tar),
            "deb" => Ok(Self::Deb),
            "image" => Ok(Self::Image),
            _ => bail!("unknown package `{name}`; choose from tar, deb, image"),
        }
    }
}

/// Builds the named packages, or all, and checks them if `--check` is given.
///
/// # Errors
///
/// When there is no such package, a tool cannot be installed, or a package fails its check.
pub(crate) fn make(workspace: &Workspace, arguments: &[String]) -> Result<()> {
    let names = arguments.iter().filter(|argument| *argument != "--check");
    let mut wanted = names
        .map(|name| Package::named(name))
        .collect::<Result<Vec<_>>>()?;
    if wanted.is_empty() {
        wanted.extend(Package::ALL);
    }
    let folder = workspace.target().join("package");
    fs::create_dir_all(&folder).context("creating a folder for the packages")?;
    let has_static = wanted.iter().any(|package| *package != Package::Deb);
    let program = has_static
        .then(|| build::static_program(workspace))
        .transpose()?;
    let mut made = Vec::new();
    for package in wanted {
        println!("\n==> {package:?}");
        let path = match (package, &program) {
            (Package::Tar, Some(program)) => tar(workspace, &folder, program)?,
            (Package::Image, Some(program)) => image(workspace, &folder, program)?,
            _ => deb(workspace, &folder)?,
        };
        made.push((package, path));
    }
    if arguments.iter().any(|argument| argument == "--check") {
        check::all(workspace, &made)?;
    }
    for (_, path) in &made {
        let bytes = fs::metadata(path).context("a package")?.len();
        println!("{:>9} KiB  {}", bytes / 1024, path.display());
    }
    Ok(())
}

/// Builds the tarball: one folder with the binary and its accompanying files.
fn tar(workspace: &Workspace, folder: &Path, program: &Path) -> Result<PathBuf> {
    let name = format!(
        "conclave-{}-{}",
        env!("CARGO_PKG_VERSION"),
        std::env::consts::ARCH
    );
    let content = folder.join(&name);
    files::gather(workspace, program, &content)?;
    let path = folder.join(format!("{name}.tar.gz"));
    let mut tar = workspace.command("tar");
    tar.args(["--sort=name", "--owner=0", "--group=0", "--numeric-owner"])
        .arg("--directory")
        .arg(folder)
        .args(["--create", "--gzip", "--file"])
        .arg(&path)
        .arg(&name);
    run(tar)?;
    Ok(path)
}

/// Makes the Debian package, as `package.metadata.deb` in the server's manifest describes it.
fn deb(workspace: &Workspace, folder: &Path) -> Result<PathBuf> {
    let tools = tools::ensure_cargo_deb(workspace)?;
    let program = build::program(workspace)?;
    // cargo-deb finds files at this path for any target directory.
    let content = workspace.target().join("release/package");
    files::gather(workspace, &program, &content)?;
    files::compress_for_debian(workspace, &content)?;
    let path = folder.join(format!("conclave_{}_amd64.deb", env!("CARGO_PKG_VERSION")));
    let mut cargo = workspace.command(tools.join("cargo-deb"));
    cargo
        .args([
            "--no-build",
            "--no-strip",
            "--locked",
            "--package",
            "conclave-server",
        ])
        .arg("--output")
        .arg(&path);
    run(cargo)?;
    Ok(path)
}

/// Makes the image, as an archive that `docker load` and `podman load` read.
fn image(workspace: &Workspace, folder: &Path, program: &Path) -> Result<PathBuf> {
    if which("buildah").is_none() {
        debian::install(workspace, "buildah")?;
    }
    let content = folder.join("image");
    if content.exists() {
        fs::remove_dir_all(&content).context("clearing the image's content")?;
    }
    fs::create_dir_all(content.join("data")).context("the image's content")?;
    files::strip(workspace, program, &content.join("conclave"))?;
    let name = format!("{IMAGE}:{}", env!("CARGO_PKG_VERSION"));
    let path = folder.join(format!("conclave-{}-image.tar", env!("CARGO_PKG_VERSION")));
    if path.exists() {
        fs::remove_file(&path).context("removing the last image")?;
    }
    // Buildah with `vfs` needs no daemon or overlay file system, so it works wherever cargo does.
    let storage = folder.join("buildah");
    let buildah = || {
        let mut buildah = workspace.command("buildah");
        buildah
            .args(["--storage-driver", "vfs", "--root"])
            .arg(&storage);
        buildah.arg("--runroot").arg(storage.join("run"));
        buildah
    };
    let mut build = buildah();
    build
        .args(["build", "--isolation", "chroot", "--tag", &name, "--file"])
        .arg(workspace.root().join("packaging/Containerfile"))
        .arg(&content);
    run(build)?;
    let mut push = buildah();
    push.args(["push", &name])
        .arg(format!("docker-archive:{}:{name}", path.display()));
    run(push)?;
    fs::remove_dir_all(&storage).context("removing the layers")?;
    Ok(path)
}
