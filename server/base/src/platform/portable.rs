//! The fallbacks that macOS and Windows share.

use std::any::Any;
use std::fs::File;
use std::io::{self, Write as _};
use std::net::{IpAddr, SocketAddr};
use std::ops::Range;
use std::time::Duration;

use rustix::fd::BorrowedFd;

use super::{Interface, SocketCounts, files};

pub(super) const fn limit_unacknowledged(_: BorrowedFd<'_>, _: Duration) -> io::Result<()> {
    Ok(())
}

pub(super) const fn socket_counts(_: SocketAddr, _: SocketAddr) -> Option<SocketCounts> {
    None
}

pub(super) fn multicast_interfaces() -> Vec<Interface> {
    let all = if_addrs::get_if_addrs().unwrap_or_default().into_iter();
    let usable = all.filter(|interface| interface.is_oper_up() && !interface.is_p2p());
    let with_ipv4 = usable.filter_map(|interface| match interface.ip() {
        IpAddr::V4(address) => Some(Interface {
            index: interface.index?,
            address,
            is_loopback: interface.is_loopback(),
            name: interface.name,
        }),
        IpAddr::V6(_) => None,
    });
    with_ipv4.collect()
}

/// Does nothing: the portable call, `posix_fallocate`, would lengthen the file.
pub(super) const fn preallocate(_: &File, _: Range<u64>) -> io::Result<()> {
    Ok(())
}

/// Reports the whole file as written. The log is cut at its first hole, so a wrongly reported hole
/// would lose writes. Without holes, a torn file that was not allocated is refused as damaged.
pub(super) fn written_ranges(file: &File) -> io::Result<Vec<Range<u64>>> {
    let whole = 0..file.metadata()?.len();
    Ok(vec![whole])
}

pub(super) const fn sync_file_system(_: &File) -> io::Result<bool> {
    Ok(false)
}

pub(super) fn memory_file() -> io::Result<File> {
    tempfile::tempfile()
}

pub(super) fn private_file(content: &[u8]) -> io::Result<(std::path::PathBuf, Box<dyn Any>)> {
    let mut file =
        tempfile::Builder::new().make(|path| files::create(path, files::PRIVATE_FILE_MODE))?;
    file.write_all(content)?;
    Ok((file.path().to_owned(), Box::new(file.into_temp_path())))
}

pub(super) fn own_program() -> io::Result<std::path::PathBuf> {
    std::env::current_exe()
}

pub(super) const fn connection_advice(kind: io::ErrorKind) -> &'static str {
    if matches!(kind, io::ErrorKind::HostUnreachable) {
        "; macOS reports this until you allow the program or its terminal in System Settings > Privacy & Security > Local Network"
    } else {
        ""
    }
}
