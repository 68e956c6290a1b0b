//! Disks for power-cut tests: an ext4 image on a loop device, mounted in the test's directory.
//! Needs root. Mounts left behind by a killed run are cleaned up by the next run.
//! `CONCLAVE_TEST_XFS=1` makes XFS images instead, of at least 300 MiB.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::Duration;

use rustix::process::{Pid, geteuid, test_kill_process};
use tempfile::TempDir;

use crate::faults::native::{has_compiler, works};
use crate::wait::wait_for;

/// Time allowed for the kernel to release a disk after its process has died.
const FREE_WITHIN: Duration = Duration::from_secs(20);
/// Prefix of mount points, followed by the id of the mounting process.
const PREFIX: &str = "disk-of-";
const MIB: u64 = 1 << 20;
const MIN_XFS_MIB: u64 = 300;

fn is_xfs() -> bool {
    std::env::var_os("CONCLAVE_TEST_XFS").is_some()
}

/// A mounted image. It is unmounted and detached when it is dropped.
#[derive(Debug)]
pub struct LoopDisk {
    image: PathBuf,
    folder: PathBuf,
}

/// Returns the prerequisite that this machine lacks, if any.
#[must_use]
pub fn missing() -> Option<&'static str> {
    static MISSING: OnceLock<Option<&'static str>> = OnceLock::new();
    *MISSING.get_or_init(|| {
        if !geteuid().is_root() {
            return Some("root");
        }
        if !works(Command::new("mkfs.ext4").arg("-V")) {
            return Some("mkfs.ext4");
        }
        if !has_compiler() {
            return Some("a C compiler");
        }
        unmount_leftovers();
        let folder = TempDir::new().expect("a temporary folder");
        let disk = LoopDisk::prepare(folder.path(), 16);
        let mounted = disk.format().and_then(|()| disk.mount());
        mounted.err().map(|_| "loop devices and ext4")
    })
}

impl LoopDisk {
    /// Makes and mounts an empty disk below `folder`.
    ///
    /// # Panics
    ///
    /// The setup fails; check [`missing`] first.
    #[must_use]
    pub fn create(folder: &Path, mib: u64) -> Self {
        let disk = Self::prepare(folder, mib);
        let mounted = disk.format().and_then(|()| disk.mount());
        mounted.unwrap_or_else(|error| panic!("{error}"));
        disk
    }

    fn prepare(folder: &Path, mib: u64) -> Self {
        let name = format!("{PREFIX}{}", std::process::id());
        let disk = Self {
            image: folder.join(format!("{name}.img")),
            folder: folder.join(name),
        };
        fs::create_dir_all(&disk.folder).expect("a folder to mount on");
        let mib = if is_xfs() { mib.max(MIN_XFS_MIB) } else { mib };
        let image = File::create(&disk.image).and_then(|file| file.set_len(mib * MIB));
        image.expect("a sparse file");
        disk
    }

    /// Returns the mount point.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Remounts the disk, which replays its journal after a power cut.
    ///
    /// # Panics
    ///
    /// The disk is still in use, or the kernel returns an error.
    pub async fn remount(&self) {
        wait_for("a disk to unmount", FREE_WITHIN, async || {
            run(Command::new("umount").arg(&self.folder))
        })
        .await;
        let mounted = self.detach_image().and_then(|()| self.mount());
        mounted.unwrap_or_else(|error| panic!("{error}"));
    }

    /// Replaces an image that is still attached by its copy. A mount namespace that any program has
    /// made meanwhile keeps the failed file system alive, and `mount` would use that one again.
    fn detach_image(&self) -> Result<(), String> {
        let devices = Command::new("losetup").arg("-j").arg(&self.image).output();
        if devices.is_ok_and(|devices| devices.stdout.is_empty()) {
            return Ok(());
        }
        let copy = self.image.with_extension("copy");
        run(Command::new("cp")
            .arg("--sparse=always")
            .args([&self.image, &copy]))?;
        fs::rename(copy, &self.image).map_err(|error| error.to_string())
    }

    fn format(&self) -> Result<(), String> {
        if is_xfs() {
            return run(Command::new("mkfs.xfs").arg("-q").arg(&self.image));
        }
        run(Command::new("mkfs.ext4")
            .args(["-q", "-F", "-m", "0"])
            .arg(&self.image))
    }

    fn mount(&self) -> Result<(), String> {
        // The kernel detaches the device by itself when it is unmounted.
        run(Command::new("mount")
            .args([
                "-t",
                if is_xfs() { "xfs" } else { "ext4" },
                "-o",
                "loop,nosuid,nodev",
            ])
            .args([&self.image, &self.folder]))
    }
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        // Fall back to a lazy unmount, which works even with open files.
        if run(Command::new("umount").arg(&self.folder)).is_err() {
            works(Command::new("umount").arg("--lazy").arg(&self.folder));
        }
    }
}

/// Unmounts the disks of processes that have died, and removes their images.
fn unmount_leftovers() {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    for folder in mounts.lines().filter_map(|line| line.split(' ').nth(1)) {
        let folder = Path::new(folder);
        let name = folder.file_name().and_then(|name| name.to_str());
        let owner = name.and_then(|name| name.strip_prefix(PREFIX));
        let owner = owner.and_then(|pid| Pid::from_raw(pid.parse().ok()?));
        if owner.is_some_and(|pid| test_kill_process(pid).is_err()) {
            works(Command::new("umount").arg("--lazy").arg(folder));
            drop(fs::remove_file(folder.with_extension("img")));
        }
    }
}

fn run(command: &mut Command) -> Result<(), String> {
    let output = command
        .output()
        .map_err(|error| format!("{command:?}: {error}"))?;
    let said = String::from_utf8_lossy(&output.stderr);
    if output.status.success() {
        Ok(())
    } else {
        Err(format!("{command:?}: {}: {}", output.status, said.trim()))
    }
}
