//! Smoke-tests each package: unpacks or installs it, follows the manual's links, starts the server
//! and fetches the dashboard.

use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use super::{Package, USER};
use crate::process::{output_of, run, shown, which};
use crate::workspace::Workspace;
use crate::{debian, docs, tools};

/// Timeout for a started node to become ready and serve the dashboard.
const READY: Duration = Duration::from_secs(20);
/// A string that appears in the dashboard page but not in an error response.
const PROGRAM: &str = "application/wasm";

/// Checks packages. This needs root, because it installs them and runs programs in a `chroot`.
///
/// # Errors
///
/// When a package fails its check.
pub(super) fn all(workspace: &Workspace, made: &[(Package, PathBuf)]) -> Result<()> {
    let folder = workspace.target().join("package/check");
    for (package, path) in made {
        println!("\n==> checking {}", path.display());
        if folder.exists() {
            fs::remove_dir_all(&folder).context("clearing the last check")?;
        }
        fs::create_dir_all(&folder).context("creating a folder for the check")?;
        match package {
            Package::Tar => tar(workspace, path, &folder)?,
            Package::Deb => deb(workspace, path, &folder)?,
            Package::Image => image(workspace, path, &folder)?,
            Package::ImageFiles => static_program(workspace, path, &folder)?,
            Package::Zip => zip(workspace, path, &folder)?,
        }
    }
    fs::remove_dir_all(&folder).context("removing what was unpacked")
}

/// Under Wine, the binary must serve the dashboard and pass raftdb's transcript.
fn zip(workspace: &Workspace, path: &Path, folder: &Path) -> Result<()> {
    let mut unzip = workspace.command("unzip");
    unzip.arg(path).arg("-d").arg(folder);
    run(unzip)?;
    docs::check_packaged(folder)?;
    let tests = ["dashboard::", "compatibility::raftdb"];
    if crate::windows::api_tests(workspace, &folder.join("conclave.exe"), &tests)?.failed > 0 {
        bail!("the program of the zip fails under Wine");
    }
    Ok(())
}

fn tar(workspace: &Workspace, path: &Path, folder: &Path) -> Result<()> {
    unpack(workspace, path, folder, &["--strip-components=1"])?;
    docs::check_packaged(folder)?;
    static_program(workspace, &folder.join("conclave"), folder)
}

/// The binary must run in an otherwise empty file system.
fn static_program(workspace: &Workspace, program: &Path, folder: &Path) -> Result<()> {
    let root = folder.join("root");
    fs::create_dir(&root).context("an empty root")?;
    fs::copy(program, root.join("conclave")).context("the program")?;
    let ports = PackagePorts::free()?;
    let mut chroot = workspace.command("chroot");
    chroot.arg(&root).arg("/conclave");
    chroot.args(ports.flags()).arg("/data");
    PackagedNode::start(chroot)?.has_dashboard(workspace, &ports)
}

/// The package must pass Debian's linter, install and uninstall, and form a cluster from its
/// example configuration. `docs/three-machines.md` must work with it.
fn deb(workspace: &Workspace, path: &Path, folder: &Path) -> Result<()> {
    for program in ["lintian", "prometheus", "rsync"] {
        if which(program).is_none() {
            debian::install_without_services(workspace, program)?;
        }
    }
    let mut lintian = workspace.command("lintian");
    run({
        lintian
            .args(["--fail-on", "error,warning", "--allow-root"])
            .arg(path);
        lintian
    })?;
    // Small images of Debian tell dpkg to skip /usr/share/doc, so an installation would prove nothing.
    let unpacked = folder.join("unpacked");
    let mut extract = workspace.command("dpkg-deb");
    extract.arg("--extract").arg(path).arg(&unpacked);
    run(extract)?;
    docs::check_packaged(&unpacked.join("usr/share/doc/conclave"))?;
    let mut dpkg = workspace.command("dpkg");
    dpkg.arg("--install").arg(path);
    run(dpkg)?;
    let checked = three_nodes(workspace, folder);
    let mut dpkg = workspace.command("dpkg");
    dpkg.args(["--purge", "conclave"]);
    run(dpkg)?;
    if Path::new("/usr/bin/conclave").exists() {
        bail!("the binary still exists after `dpkg --purge`");
    }
    checked?;
    let script = "manual/three_machines.py";
    let mut lesson = isolated(workspace, &["/usr/bin/python3", "-B"], script)?;
    lesson.arg(path).current_dir(folder);
    run(lesson)
}

/// Returns the command for a file of `tests/scripts`, as process 1 in a network with no way out.
fn isolated(workspace: &Workspace, interpreter: &[&str], script: &str) -> Result<Command> {
    let mut unshare = workspace.command("unshare");
    unshare
        .args(["-np", "--kill-child", "--mount-proc"])
        .args(interpreter)
        .arg(workspace.root().join("tests/scripts").join(script))
        .env("CONCLAVE_TEST_MINIO", tools::ensure_minio(workspace)?);
    Ok(unshare)
}

/// Starts three nodes from the example configuration, with its hosts replaced by `localhost`.
fn three_nodes(workspace: &Workspace, folder: &Path) -> Result<()> {
    let example = "/etc/conclave/conclave.toml.example";
    let example = fs::read_to_string(example).context(example)?;
    let all = [
        PackagePorts::free()?,
        PackagePorts::free()?,
        PackagePorts::free()?,
    ];
    let secret_of = |number: usize| folder.join(format!("secret{number}"));
    let tool = |arguments: &[&str]| {
        let mut conclave = workspace.command("/usr/bin/conclave");
        conclave.args(arguments).arg(secret_of(1));
        output_of(conclave).with_context(|| format!("conclave {arguments:?} failed"))
    };
    tool(&["secret", "create"])?;
    for number in [2, 3] {
        fs::copy(secret_of(1), secret_of(number)).context("copying the first node's secret")?;
    }
    let token = tool(&["token", "create", "check", "status", "-secret"])?;
    let mut nodes = Vec::new();
    for (index, ports) in all.iter().enumerate() {
        let number = index + 1;
        let mut text = example.replace("id = \"node1\"", &format!("id = \"node{number}\""));
        let raft = format!("raddr = \"localhost:{}\"", ports.raft);
        text = text.replace("raddr = \"node1.example.com:12000\"", &raft);
        let http = format!("haddr = \"localhost:{}\"", ports.http);
        text = text.replace("haddr = \"node1.example.com:11000\"", &http);
        for (other, ports) in all.iter().enumerate() {
            let name = format!("node{}.example.com:11000", other + 1);
            text = text.replace(&name, &format!("localhost:{}", ports.http));
        }
        let data = folder.join(format!("data{number}"));
        text = text.replace("/var/lib/conclave", &data.to_string_lossy());
        text = text.replace("/etc/conclave/secret", &secret_of(number).to_string_lossy());
        text = text.replace("/var/backups/conclave", &folder.to_string_lossy());
        let file = folder.join(format!("node{number}.toml"));
        fs::write(&file, text).context("a configuration")?;
        let mut conclave = workspace.command("/usr/bin/conclave");
        conclave.arg("-c").arg(&file);
        nodes.push(PackagedNode::start(conclave)?);
    }
    for (node, ports) in nodes.iter_mut().zip(&all) {
        node.has_dashboard(workspace, ports)?;
        needs_token(workspace, ports)?;
        let members = curl(workspace, ports, "/api/cluster", Some(&token))
            .context("GET /api/cluster failed")?;
        if (1..=3).any(|number| !members.contains(&format!("\"node{number}\""))) {
            bail!("the cluster does not list all three nodes: {members}");
        }
    }
    Ok(())
}

/// The server must run as the image's user with only the image's files, and write a backup there
/// and to a bucket.
fn image(workspace: &Workspace, path: &Path, folder: &Path) -> Result<()> {
    let (layers, root) = (folder.join("layers"), folder.join("root"));
    fs::create_dir(&layers).context("creating a folder for the layers")?;
    fs::create_dir(&root).context("creating a folder for the files")?;
    unpack(workspace, path, &layers, &[])?;
    let mut files = fs::read_dir(&layers).context("the layers")?;
    while let Some(file) = files.next().transpose().context("a layer")? {
        let is_link = file.file_type().context("a layer")?.is_symlink();
        if !is_link && file.path().extension().is_some_and(|end| end == "tar") {
            unpack(workspace, &file.path(), &root, &["--same-owner"])?;
        }
    }
    let ports = PackagePorts::free()?;
    let mut chroot = workspace.command("chroot");
    chroot.arg("--userspec").arg(USER).arg(&root);
    chroot.arg("/usr/bin/conclave").args(ports.flags());
    chroot.args(["-backup-dir", "/backups"]);
    let recipe = fs::read_to_string(workspace.root().join("packaging/Containerfile"))
        .context("the Containerfile")?;
    let variables = recipe
        .lines()
        .filter_map(|line| line.strip_prefix("ENV "))
        .flat_map(|line| line.split(' '));
    // The check listens on free loopback ports instead of the image's ports.
    chroot.envs(
        variables
            .filter_map(|pair| pair.split_once('='))
            .filter(|(name, _)| !name.ends_with("LISTEN")),
    );
    let mut node = PackagedNode::start(chroot)?;
    node.has_dashboard(workspace, &ports)?;
    needs_token(workspace, &ports)?;
    wait_for_backup(&root.join("backups"))?;
    drop(node);
    let mut bucket = isolated(workspace, &["bash"], "buckets/image.sh")?;
    bucket.arg(&root).arg(USER).current_dir(folder);
    run(bucket)
}

fn wait_for_backup(folder: &Path) -> Result<()> {
    let end = Instant::now() + READY;
    while Instant::now() < end {
        let mut files = fs::read_dir(folder).context("the backup folder")?.flatten();
        if files.any(|file| file.path().extension().is_some_and(|it| it == "backup")) {
            return Ok(());
        }
        thread::sleep(Duration::from_millis(200));
    }
    bail!("no backup within {READY:?}")
}

fn needs_token(workspace: &Workspace, ports: &PackagePorts) -> Result<()> {
    match curl(workspace, ports, "/api/status", None) {
        Some(_) => bail!("the node answers without a token"),
        None => Ok(()),
    }
}

fn unpack(workspace: &Workspace, path: &Path, folder: &Path, more: &[&str]) -> Result<()> {
    let mut tar = workspace.command("tar");
    tar.args(["--extract", "--file"]).arg(path);
    tar.arg("--directory").arg(folder).args(more);
    run(tar)
}

struct PackagePorts {
    http: u16,
    raft: u16,
}

impl PackagePorts {
    fn free() -> Result<Self> {
        // Bind both sockets at once, so that the ports differ.
        let sockets = [
            TcpListener::bind("127.0.0.1:0"),
            TcpListener::bind("127.0.0.1:0"),
        ];
        let [http, raft] = sockets.map(|socket| anyhow::Ok(socket?.local_addr()?.port()));
        Ok(Self {
            http: http.context("a free port")?,
            raft: raft.context("a free port")?,
        })
    }

    fn flags(&self) -> [String; 4] {
        let flags = ["-haddr", "-raddr"].map(str::to_owned);
        let [haddr, raddr] = flags;
        let address = |port| format!("localhost:{port}");
        [haddr, address(self.http), raddr, address(self.raft)]
    }
}

/// A running node, which is killed when it is dropped.
struct PackagedNode(Child);

impl PackagedNode {
    fn start(mut command: Command) -> Result<Self> {
        println!("    $ {}", shown(&command));
        Ok(Self(command.spawn().context("starting a node")?))
    }

    /// Waits until the node serves its dashboard.
    fn has_dashboard(&mut self, workspace: &Workspace, ports: &PackagePorts) -> Result<()> {
        let end = Instant::now() + READY;
        while Instant::now() < end {
            if let Some(status) = self.0.try_wait().context("a node")? {
                bail!("the node ended: {status}");
            }
            let is_ready = curl(workspace, ports, "/readyz", None).is_some();
            if is_ready
                && curl(workspace, ports, "/ui/", None).is_some_and(|page| page.contains(PROGRAM))
            {
                return Ok(());
            }
            thread::sleep(Duration::from_millis(200));
        }
        bail!("no dashboard within {READY:?}")
    }
}

impl Drop for PackagedNode {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

fn curl(
    workspace: &Workspace,
    ports: &PackagePorts,
    path: &str,
    token: Option<&str>,
) -> Option<String> {
    let mut curl = workspace.command("curl");
    curl.args(["--fail", "--silent", "--max-time", "2"]);
    curl.args(token.iter().flat_map(|token| ["--oauth2-bearer", token]));
    curl.arg(format!("http://localhost:{}{path}", ports.http));
    output_of(curl)
}
