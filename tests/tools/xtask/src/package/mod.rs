//! Builds the server's packages in `target/package/`: a tarball with a static binary, a Debian
//! package, a container image and a zip for Windows.
//! The tarball and the Debian package include man pages, shell completions and an example
//! configuration. All but the image include the manual.

mod build;
mod check;
mod files;
mod licences;
mod lint;

pub(crate) use build::static_program;
pub(crate) use lint::packaging;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use self::build::PackageTarget;
use self::files::PackageContent;
use crate::debian;
use crate::process::{run, which};
use crate::workspace::Workspace;
use crate::{tools, windows};

/// The image name used in the Kubernetes manifest.
const IMAGE: &str = "conclave";
/// The folder in `target/package` that the Containerfile and the Dockerfile copy from.
const IMAGE_FILES: &str = "image";
/// The image's numeric user and group; the image defines no user name.
const USER: &str = "65532:65532";

/// A distribution format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Package {
    Tar,
    Deb,
    Image,
    /// Only the files of the image, for the Dockerfile.
    ImageFiles,
    Zip,
}

impl Package {
    const LINUX: [Self; 3] = [Self::Tar, Self::Deb, Self::Image];
}

/// Builds the named packages, or all, and checks them if `--check` is given.
///
/// # Errors
///
/// When there is no such package, a tool cannot be installed, or a package fails its check.
pub(crate) fn make(
    workspace: &Workspace,
    mut wanted: Vec<Package>,
    mut triple: Option<&str>,
    is_checked: bool,
) -> Result<()> {
    if triple.take_if(|it| *it == windows::TARGET).is_some() {
        ensure!(
            wanted.iter().all(|it| *it == Package::Zip),
            "the only package for Windows is the zip"
        );
        wanted = vec![Package::Zip];
    } else if wanted.is_empty() {
        wanted.extend(Package::LINUX);
        wanted.extend(triple.is_none().then_some(Package::Zip));
    }
    let target = PackageTarget::new(workspace, triple)?;
    ensure!(
        target.is_native() || !is_checked,
        "--check needs a machine with {}",
        target.architecture
    );
    let folder = workspace.target().join("package");
    fs::create_dir_all(&folder).context("creating a folder for the packages")?;
    let mut made = Vec::new();
    for package in wanted {
        println!("\n==> {package:?}");
        let content = PackageContent {
            program: match (package, triple) {
                (Package::Zip, _) => windows::program(workspace)?,
                (Package::Deb, None) => build::program(workspace)?,
                _ => static_program(workspace, &target.triple)?,
            },
            licences: licences::text(
                workspace,
                if package == Package::Zip {
                    windows::TARGET
                } else {
                    &target.triple
                },
            )?,
        };
        let make = match package {
            Package::Tar => tar,
            Package::Deb => deb,
            Package::Image => image,
            Package::ImageFiles => image_files,
            Package::Zip => zip,
        };
        made.push((package, make(workspace, &folder, &target, &content)?));
    }
    if is_checked {
        check::all(workspace, &made)?;
    }
    for (_, path) in &made {
        let bytes = fs::metadata(path).context("a package")?.len();
        println!("{:>9} KiB  {}", bytes / 1024, path.display());
    }
    Ok(())
}

/// Builds the tarball: one folder with the binary and its accompanying files.
fn tar(
    workspace: &Workspace,
    folder: &Path,
    target: &PackageTarget,
    files: &PackageContent,
) -> Result<PathBuf> {
    let name = format!(
        "conclave-{}-{}",
        env!("CARGO_PKG_VERSION"),
        target.architecture
    );
    let content = folder.join(&name);
    files::gather(workspace, files, &content)?;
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

/// Builds the zip for Windows. It has no folder, because Windows makes one when it extracts the files.
fn zip(
    workspace: &Workspace,
    folder: &Path,
    _: &PackageTarget,
    files: &PackageContent,
) -> Result<PathBuf> {
    if which("zip").is_none() || which("unzip").is_none() {
        debian::install(workspace, "zip unzip")?;
    }
    let content = folder.join(concat!(
        "conclave-",
        env!("CARGO_PKG_VERSION"),
        "-x86_64-windows"
    ));
    if content.exists() {
        fs::remove_dir_all(&content).context("clearing the zip's content")?;
    }
    fs::create_dir_all(&content).context("the zip's content")?;
    files.write(workspace, &content)?;
    files::documentation(workspace, &content)?;
    for licence in ["LICENSE-APACHE", "LICENSE-MIT"] {
        fs::copy(workspace.root().join(licence), content.join(licence)).context(licence)?;
    }
    let path = content.with_added_extension("zip");
    let mut zip = workspace.command("zip");
    zip.args(["--quiet", "--filesync", "--recurse-paths"])
        .arg(&path)
        .arg(".")
        .current_dir(content);
    run(zip).map(|()| path)
}

/// Makes the Debian package, as `package.metadata.deb` in the server's manifest describes it.
fn deb(
    workspace: &Workspace,
    folder: &Path,
    target: &PackageTarget,
    files: &PackageContent,
) -> Result<PathBuf> {
    let tools = tools::ensure_cargo_deb(workspace)?;
    // cargo-deb finds files at this path for any target directory.
    let content = workspace
        .target()
        .join(&target.triple)
        .join("release/package");
    files::gather(workspace, files, &content)?;
    files::compress_for_debian(workspace, &content)?;
    let (version, architecture) = (env!("CARGO_PKG_VERSION"), target.debian_architecture);
    let path = folder.join(format!("conclave_{version}_{architecture}.deb"));
    let mut cargo = workspace.command(tools.join("cargo-deb"));
    cargo
        .args([
            "--no-build",
            "--no-strip",
            "--locked",
            "--package",
            "conclave-server",
        ])
        .args(["--target", &target.triple, "--output"])
        .arg(&path);
    run(cargo)?;
    Ok(path)
}

/// Writes the files of the image, and returns the program's path. This needs no container tool.
fn image_files(
    workspace: &Workspace,
    folder: &Path,
    _: &PackageTarget,
    files: &PackageContent,
) -> Result<PathBuf> {
    let content = folder.join(IMAGE_FILES);
    if content.exists() {
        fs::remove_dir_all(&content).context("clearing the image's content")?;
    }
    fs::create_dir_all(content.join("data")).context("the image's content")?;
    files.write(workspace, &content)?;
    Ok(content.join("conclave"))
}

/// Makes the image, as an archive that `docker load` and `podman load` read.
fn image(
    workspace: &Workspace,
    folder: &Path,
    target: &PackageTarget,
    files: &PackageContent,
) -> Result<PathBuf> {
    if which("buildah").is_none() {
        debian::install(workspace, "buildah")?;
    }
    image_files(workspace, folder, target, files)?;
    let name = format!("{IMAGE}:{}", env!("CARGO_PKG_VERSION"));
    let (version, architecture) = (env!("CARGO_PKG_VERSION"), target.architecture);
    let path = folder.join(format!("conclave-{version}-{architecture}-image.tar"));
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
        .args(["build", "--arch", target.debian_architecture])
        .args(["--isolation", "chroot", "--tag", &name, "--file"])
        .arg(workspace.root().join("packaging/Containerfile"))
        .arg(folder.join(IMAGE_FILES));
    run(build)?;
    let mut push = buildah();
    push.args(["push", &name])
        .arg(format!("docker-archive:{}:{name}", path.display()));
    run(push)?;
    fs::remove_dir_all(&storage).context("removing the layers")?;
    Ok(path)
}
