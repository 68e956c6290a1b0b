//! Small C programs for faults that safe Rust cannot inject. Each is compiled at run time into the
//! test's directory.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// A program or library and how it is compiled.
#[derive(Debug)]
pub struct NativeProgram {
    name: &'static str,
    source: &'static str,
    flags: &'static [&'static str],
}

/// Cuts the power of mounted file systems.
pub(crate) const CUT_POWER: NativeProgram = NativeProgram {
    name: "cut_power",
    source: include_str!("native/cut_power.c"),
    flags: &[],
};

/// Makes two sockets drop all incoming packets.
pub(crate) const DEAFEN: NativeProgram = NativeProgram {
    name: "deafen",
    source: include_str!("native/deafen.c"),
    flags: &[],
};

/// Turns `fsync` and related calls into no-ops (`LD_PRELOAD`).
pub const NO_SYNC: NativeProgram = NativeProgram {
    name: "no_sync.so",
    source: include_str!("native/no_sync.c"),
    flags: &["-shared", "-fPIC"],
};

/// Makes `fsync` and `fdatasync` return before they have done their work.
pub const LATE_SYNC: NativeProgram = NativeProgram {
    name: "late_sync.so",
    source: include_str!("native/late_sync.c"),
    flags: &["-shared", "-fPIC", "-pthread"],
};

/// Blocks `fsync` and `fdatasync` while the file named by `STALLED_SYNC` exists.
pub(crate) const STALLED_SYNC: NativeProgram = NativeProgram {
    name: "stalled_sync.so",
    source: include_str!("native/stalled_sync.c"),
    flags: &["-shared", "-fPIC"],
};

/// Makes writes or syncs of log files fail in a process that loads this library. Controlled by
/// files in the directory named by [`FAILING_DISK`].
pub const FAILING_LOG: NativeProgram = NativeProgram {
    name: "failing_disk.so",
    source: include_str!("native/failing_disk.c"),
    flags: &["-shared", "-fPIC"],
};

/// The environment variable that names the control directory of `FAILING_LOG`.
pub const FAILING_DISK: &str = "FAILING_DISK";

impl NativeProgram {
    /// Compiles into `folder` and returns the path.
    ///
    /// # Panics
    ///
    /// Compilation fails; check [`has_compiler`] first.
    #[must_use]
    pub fn compile(&self, folder: &Path) -> PathBuf {
        let source = folder.join(format!("{}.c", self.name));
        let output = folder.join(self.name);
        std::fs::write(&source, self.source).expect("the source file is writable");
        let made = Command::new("cc")
            .args(["-O1", "-Wall", "-o"])
            .arg(&output)
            .args(self.flags)
            .arg(&source)
            .arg("-ldl")
            .output()
            .expect("a C compiler");
        let said = String::from_utf8_lossy(&made.stderr);
        assert!(made.status.success(), "cc {}: {said}", source.display());
        output
    }
}

/// Returns whether there is a C compiler.
#[must_use]
pub fn has_compiler() -> bool {
    works(Command::new("cc").arg("--version"))
}

/// Returns whether a command runs and exits successfully.
pub(crate) fn works(command: &mut Command) -> bool {
    let quiet = command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    quiet.status().is_ok_and(|status| status.success())
}
