//! The calls that only Linux has, each with a fallback for other Unix systems such as macOS.
//!
//! No other module may use a Linux-only call or file. A fallback may be slower or notice a fault
//! later, but must never weaken a guarantee. `CONCLAVE_TEST_PORTABLE=1` selects the fallbacks on
//! Linux, so that they can be tested there.

#[cfg(target_os = "linux")]
mod linux;
mod portable;

use std::any::Any;
use std::ffi::CStr;
use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::os::fd::AsFd;
use std::os::unix::net::SocketAddr as UnixAddr;
use std::path::PathBuf;
use std::time::Duration;

use rustix::process::Pid;

/// Calls a function of `linux`, or its fallback of the same name in `portable`.
macro_rules! by_platform {
    ($function:ident($($argument:expr),*)) => {{
        #[cfg(target_os = "linux")]
        if linux::is_selected() {
            return linux::$function($($argument),*);
        }
        portable::$function($($argument),*)
    }};
}

/// The kernel's send counters for one connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SocketCounts {
    /// Bytes acknowledged by the peer since the connection was opened.
    pub taken: u64,
    /// Bytes not yet acknowledged.
    pub waiting: u32,
}

/// A network interface that is up and can send multicast packets.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Interface {
    pub name: String,
    pub index: u32,
    /// Unspecified on Linux, where the index selects the interface.
    pub address: Ipv4Addr,
    pub is_loopback: bool,
}

/// A process of this machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProcessEntry {
    pub id: Pid,
    pub parent: Pid,
    /// `None` for a group of another process namespace.
    pub group: Option<Pid>,
    pub name: String,
    /// Its main thread has ended, and its parent has not collected it.
    pub is_zombie: bool,
}

/// Ends a TCP connection when sent bytes stay unacknowledged for `limit`. The fallback keeps the
/// system's retransmission timeout.
///
/// # Errors
///
/// The socket option cannot be set.
pub fn limit_unacknowledged(socket: &impl AsFd, limit: Duration) -> io::Result<()> {
    by_platform!(limit_unacknowledged(socket.as_fd(), limit))
}

/// Returns a TCP connection's send counters; `None` if they are unavailable, as in the fallback.
#[must_use]
pub fn socket_counts(local: SocketAddr, remote: SocketAddr) -> Option<SocketCounts> {
    by_platform!(socket_counts(local, remote))
}

/// Returns the address of an abstract Unix socket.
///
/// # Errors
///
/// The name is too long, or the system has no abstract sockets.
pub fn abstract_socket(name: &[u8]) -> io::Result<UnixAddr> {
    by_platform!(abstract_socket(name))
}

/// Returns the interfaces that multicast DNS can use, including loopback.
#[must_use]
pub fn multicast_interfaces() -> Vec<Interface> {
    by_platform!(multicast_interfaces())
}

/// Reserves disk space for a range of a file, without changing the file's length. Does nothing
/// where that is not supported.
///
/// # Errors
///
/// The disk is full or fails.
pub fn preallocate(file: &File, range: Range<u64>) -> io::Result<()> {
    by_platform!(preallocate(file, range))
}

/// Returns the ranges of a file that are not holes. Call it before reading the file: cached pages
/// count as data. The fallback reports no holes.
///
/// # Errors
///
/// The file's length cannot be read.
pub fn written_ranges(file: &File) -> io::Result<Vec<Range<u64>>> {
    by_platform!(written_ranges(file))
}

/// Writes all changes of `file`'s file system to the disk. The fallback does nothing and returns
/// false: the caller must then sync each file.
///
/// # Errors
///
/// A write has failed since `file` was opened.
pub fn sync_file_system(file: &File) -> io::Result<bool> {
    by_platform!(sync_file_system(file))
}

/// Creates a file without a name in memory. The fallback uses the temporary folder.
///
/// # Errors
///
/// The file cannot be created.
pub fn memory_file() -> io::Result<File> {
    by_platform!(memory_file())
}

/// Returns whether this process was started with SIGHUP ignored, as by `nohup`. Call it before
/// installing a handler.
#[must_use]
pub fn ignores_hangup() -> bool {
    by_platform!(ignores_hangup())
}

/// Makes the kernel kill this process when the thread that started it ends. The fallback does nothing.
pub fn end_with_parent() {
    by_platform!(end_with_parent());
}

/// Makes this process the parent of its orphaned descendants. The fallback leaves them to process 1.
pub fn adopt_orphans() {
    by_platform!(adopt_orphans());
}

/// Returns the processes that have a parent. The fallback returns none.
#[must_use]
pub fn processes() -> Vec<ProcessEntry> {
    by_platform!(processes())
}

/// Sets the name that `ps` and `killall` know this process by. The fallback does nothing.
pub fn set_process_name(name: &CStr) {
    by_platform!(set_process_name(name));
}

/// Returns a path at which this user's processes can read `content`, until the second value is
/// dropped. The content stays in memory; the fallback uses the temporary folder.
///
/// # Errors
///
/// The file cannot be created.
pub fn private_file(content: &[u8]) -> io::Result<(PathBuf, Box<dyn Any>)> {
    by_platform!(private_file(content))
}

/// Returns a path that runs this program. On Linux it also works after an upgrade has replaced the file.
///
/// # Errors
///
/// The path is not known.
pub fn own_program() -> io::Result<PathBuf> {
    by_platform!(own_program())
}

/// Returns the memory that this process may use: the limit of its control group, or else the
/// machine's memory.
#[must_use]
pub fn memory_bytes() -> Option<u64> {
    by_platform!(memory_bytes())
}

/// Returns the number of open file descriptors.
#[must_use]
pub fn open_files() -> Option<u64> {
    let open = std::fs::read_dir(descriptor_folder()).ok()?.count() as u64;
    // One of them is used for counting.
    Some(open.saturating_sub(1))
}

fn descriptor_folder() -> &'static str {
    by_platform!(descriptor_folder())
}
