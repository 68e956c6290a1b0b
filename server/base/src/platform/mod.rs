//! The calls that differ between Linux, other Unix systems such as macOS, and Windows.
//!
//! `unix` and `windows` have the same interface, which `unix` documents. A call that only Linux has gets
//! a fallback. `CONCLAVE_TEST_PORTABLE=1` selects the fallbacks on Linux, so that they can be tested there.

/// Calls a function of `linux`, or else the fallback: by default, the same function of `portable`.
macro_rules! by_platform {
    ($function:ident($($argument:expr),*)) => {
        by_platform!($function($($argument),*) else portable::$function($($argument),*))
    };
    ($function:ident($($argument:expr),*) else $fallback:expr) => {{
        #[cfg(target_os = "linux")]
        if $crate::platform::linux::is_selected() {
            return $crate::platform::linux::$function($($argument),*);
        }
        $fallback
    }};
}

mod addresses;
mod bind;
pub mod files;
#[cfg(target_os = "linux")]
mod linux;
mod portable;
mod process_start;
pub mod signals;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::any::Any;
use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use rustix::fd::AsFd;

pub use addresses::{network_addresses, source_address_for};
pub use bind::{bind, bind_advice};
pub use process_start::ProcessStart;
pub use system::*;
#[cfg(unix)]
use unix as system;
#[cfg(windows)]
use windows as system;

pub const IS_WINDOWS: bool = cfg!(windows);
/// How long the system takes to report that nothing listens on a port.
pub const REFUSAL_DELAY: Duration = Duration::from_secs(if IS_WINDOWS { 2 } else { 0 });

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

/// Returns advice for the message of a failed connection, or nothing.
#[must_use]
pub fn connection_advice(kind: io::ErrorKind) -> &'static str {
    by_platform!(connection_advice(kind))
}
