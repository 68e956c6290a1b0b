//! The Linux implementations of the functions in [`super`].

use std::any::Any;
use std::ffi::CStr;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::os::fd::{AsRawFd as _, BorrowedFd};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::SocketAddr as UnixAddr;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::Duration;

use rustix::fs::{
    Advice, FallocateFlags, MemfdFlags, SeekFrom, fadvise, fallocate, memfd_create, seek,
};
use rustix::io::Errno;
use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketType, netlink, recv, send, socket, sockopt,
};
use rustix::process;

use super::processes::ProcessEntry;
use super::{Interface, SocketCounts};

/// Returns false when a test has selected the fallbacks.
pub(super) fn is_selected() -> bool {
    #[expect(clippy::disallowed_methods, reason = "a switch for tests")]
    static IS_SELECTED: LazyLock<bool> = LazyLock::new(|| {
        std::env::var_os("CONCLAVE_TEST_PORTABLE").is_none_or(|value| value != "1")
    });
    *IS_SELECTED
}

pub(super) fn limit_unacknowledged(socket: BorrowedFd<'_>, limit: Duration) -> io::Result<()> {
    let ms = u32::try_from(limit.as_millis()).map_err(io::Error::other)?;
    Ok(sockopt::set_tcp_user_timeout(socket, ms)?)
}

/// Reads a socket's counters through `sock_diag(7)`.
pub(super) fn socket_counts(local: SocketAddr, remote: SocketAddr) -> Option<SocketCounts> {
    const SOCK_DIAG_BY_FAMILY: u16 = 20;
    const REQUEST: u16 = 1;
    const TCP: u8 = 6;
    /// `INET_DIAG_INFO`, as an attribute's type and as a bit of the request.
    const INFO: u16 = 2;
    const INFO_BIT: u8 = 1 << (INFO - 1);
    /// The sizes of `struct nlmsghdr` and `struct inet_diag_msg`, and the offset of `idiag_wqueue`
    /// in the reply.
    const HEADER_BYTES: usize = 16;
    const MESSAGE_BYTES: usize = 72;
    const WQUEUE_OFFSET: usize = HEADER_BYTES + 60;
    /// Offset of `tcpi_bytes_acked` in `struct tcp_info`.
    const BYTES_ACKED_OFFSET: usize = 120;

    let family = match local.ip() {
        IpAddr::V4(_) => AddressFamily::INET,
        IpAddr::V6(_) => AddressFamily::INET6,
    };
    let mut body = vec![u8::try_from(family.as_raw()).ok()?, TCP, INFO_BIT, 0];
    body.extend(u32::MAX.to_ne_bytes()); // in any state
    body.extend(local.port().to_be_bytes());
    body.extend(remote.port().to_be_bytes());
    body.extend(address(local.ip()));
    body.extend(address(remote.ip()));
    body.extend([0; 4]); // on any interface
    body.extend([0xFF; 8]); // with any cookie
    let mut request = Vec::from(u32::try_from(HEADER_BYTES + body.len()).ok()?.to_ne_bytes());
    request.extend(SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    request.extend(REQUEST.to_ne_bytes());
    request.extend([0; 8]);
    request.extend(body);
    let diag = socket(
        AddressFamily::NETLINK,
        SocketType::RAW,
        Some(netlink::SOCK_DIAG),
    )
    .ok()?;
    send(&diag, &request, SendFlags::empty()).ok()?;
    let mut reply = [0; 1_024];
    // The kernel queues its reply or an error before `send` returns, so there is no need to block.
    let (_, length) = recv(&diag, &mut reply[..], RecvFlags::DONTWAIT).ok()?;
    let reply = reply.get(..length)?;
    if u16::from_ne_bytes(reply.get(4..6)?.try_into().ok()?) != SOCK_DIAG_BY_FAMILY {
        return None;
    }
    let waiting = u32::from_ne_bytes(
        reply
            .get(WQUEUE_OFFSET..WQUEUE_OFFSET + 4)?
            .try_into()
            .ok()?,
    );
    let mut attributes = reply.get(HEADER_BYTES + MESSAGE_BYTES..)?;
    loop {
        let (length, kind) = (attributes.get(..2)?, attributes.get(2..4)?);
        let length = usize::from(u16::from_ne_bytes(length.try_into().ok()?));
        if u16::from_ne_bytes(kind.try_into().ok()?) == INFO {
            let taken = attributes.get(4 + BYTES_ACKED_OFFSET..4 + BYTES_ACKED_OFFSET + 8)?;
            let taken = u64::from_ne_bytes(taken.try_into().ok()?);
            return Some(SocketCounts { taken, waiting });
        }
        // Attributes are 4-byte aligned. Always advance, or a zero length would loop forever.
        attributes = attributes.get(length.max(4).next_multiple_of(4)..)?;
    }
}

/// Encodes an IPv4 or IPv6 address as the 16-byte field that `sock_diag` expects.
fn address(ip: IpAddr) -> [u8; 16] {
    let mut bytes = [0; 16];
    match ip {
        IpAddr::V4(ip) => bytes[..4].copy_from_slice(&ip.octets()),
        IpAddr::V6(ip) => bytes = ip.octets(),
    }
    bytes
}

pub(super) const fn connection_advice(_: io::ErrorKind) -> &'static str {
    ""
}

pub(super) fn abstract_socket(name: &[u8]) -> io::Result<UnixAddr> {
    UnixAddr::from_abstract_name(name)
}

pub(super) fn multicast_interfaces() -> Vec<Interface> {
    // Flags of an interface, as in `linux/if.h`.
    const UP: u32 = 0x1;
    const LOOPBACK: u32 = 0x8;
    const MULTICAST: u32 = 0x1000;

    let number = |path: PathBuf| {
        let text = fs::read_to_string(path).ok()?;
        match text.trim().strip_prefix("0x") {
            Some(hex) => u32::from_str_radix(hex, 16).ok(),
            None => text.trim().parse().ok(),
        }
    };
    let entries = fs::read_dir("/sys/class/net").into_iter().flatten();
    let usable = entries.flatten().filter_map(|entry| {
        let flags = number(entry.path().join("flags"))?;
        // Loopback supports multicast without setting the flag.
        let is_usable = flags & UP != 0 && flags & (LOOPBACK | MULTICAST) != 0;
        let interface = Interface {
            name: entry.file_name().to_string_lossy().into_owned(),
            index: number(entry.path().join("ifindex"))?,
            address: Ipv4Addr::UNSPECIFIED,
            is_loopback: flags & LOOPBACK != 0,
        };
        is_usable.then_some(interface)
    });
    usable.collect()
}

pub(super) fn preallocate(file: &File, range: Range<u64>) -> io::Result<()> {
    let length = range.end - range.start;
    match fallocate(file, FallocateFlags::KEEP_SIZE, range.start, length) {
        // Not every file system supports preallocation.
        Ok(()) | Err(Errno::OPNOTSUPP | Errno::NOSYS) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

pub(super) fn written_ranges(file: &File) -> io::Result<Vec<Range<u64>>> {
    // Drop clean cached pages, in case another process has read the file. If this fails, a hole may
    // be missed and the log is refused as damaged.
    if let Err(error) = fadvise(file, 0, None, Advice::DontNeed) {
        tracing::debug!(%error, "cannot drop a file from the page cache");
    }
    let length = file.metadata()?.len();
    let mut written = Vec::new();
    let mut at = 0;
    while at < length {
        let start = match seek(file, SeekFrom::Data(at)) {
            Ok(start) => start,
            // The rest is a hole.
            Err(Errno::NXIO) => break,
            // The file system does not report holes.
            Err(_unknown) => at,
        };
        at = seek(file, SeekFrom::Hole(start)).unwrap_or(length);
        written.push(start..at.min(length));
    }
    Ok(written)
}

pub(super) fn sync_file_system(file: &File) -> io::Result<bool> {
    rustix::fs::syncfs(file)?;
    Ok(true)
}

pub(super) fn memory_file() -> io::Result<File> {
    Ok(memfd_create("conclave-snapshot", MemfdFlags::CLOEXEC)?.into())
}

pub(super) fn ignores_hangup() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    // Signal n is bit n - 1 of the mask, and SIGHUP is signal 1.
    mask.is_some_and(|mask| mask & 1 == 1)
}

pub(super) fn end_with_parent() {
    // Fails only for an invalid signal.
    let (Ok(()) | Err(_)) = process::set_parent_process_death_signal(Some(process::Signal::KILL));
}

pub(super) const fn tracks_children() -> bool {
    true
}

pub(super) fn adopt_orphans() {
    // Where a sandbox forbids this, process 1 collects the orphans.
    let (Ok(()) | Err(_)) = process::set_child_subreaper(Some(process::getpid()));
}

pub(super) fn list_processes() -> Vec<ProcessEntry> {
    // The `/proc` of another process namespace has other ids.
    if fs::read_link("/proc/self").ok() != Some(std::process::id().to_string().into()) {
        return Vec::new();
    }
    let id = |text: &str| process::Pid::from_raw(text.parse().ok().filter(|id| *id > 0)?);
    let read = |folder: fs::DirEntry| {
        let own = id(folder.file_name().to_str()?)?;
        let stat = fs::read(folder.path().join("stat")).ok()?;
        // The line starts with `ID (NAME) STATE PARENT`. The name may hold any byte.
        let stat = String::from_utf8_lossy(&stat);
        let (name, rest) = stat.split_once('(')?.1.rsplit_once(')')?;
        let mut fields = rest.split_whitespace();
        Some(ProcessEntry {
            id: own,
            name: name.to_owned(),
            is_zombie: fields.next()? == "Z",
            parent: id(fields.next()?)?,
            group: id(fields.next()?),
        })
    };
    let folders = fs::read_dir("/proc").into_iter().flatten().flatten();
    folders.filter_map(read).collect()
}

pub(super) fn set_process_name(name: &CStr) {
    let (Ok(()) | Err(_)) = rustix::thread::set_name(name);
}

pub(super) fn private_file(content: &[u8]) -> io::Result<(PathBuf, Box<dyn Any>)> {
    let mut file = memory_file()?;
    file.write_all(content)?;
    let path = fs::canonicalize(descriptor_folder())?.join(file.as_raw_fd().to_string());
    Ok((path, Box::new(file)))
}

pub(super) fn own_program() -> io::Result<PathBuf> {
    let path = std::env::current_exe()?;
    Ok(if path.exists() {
        path
    } else {
        "/proc/self/exe".into()
    })
}

pub(super) const fn descriptor_folder() -> &'static str {
    "/proc/self/fd"
}

pub(super) fn memory_bytes() -> Option<u64> {
    let machine = rustix::system::sysinfo();
    let total = (machine.totalram as u64).checked_mul(machine.mem_unit.into());
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let of_group = group_limit(Path::new("/sys/fs/cgroup"), &groups);
    total.into_iter().chain(of_group).min()
}

/// Returns the smallest memory limit of a process's control groups and their parents, in version 1
/// or 2. In a container, the root of the hierarchy is the container's own group.
fn group_limit(root: &Path, groups: &str) -> Option<u64> {
    let files = groups.lines().filter_map(|line| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        let (hierarchy, name) = match controllers {
            "" => (root.to_owned(), "memory.max"),
            "memory" => (root.join("memory"), "memory.limit_in_bytes"),
            _ => return None,
        };
        let folders = Path::new(group.trim_start_matches('/')).ancestors();
        Some(folders.map(move |folder| hierarchy.join(folder).join(name)))
    });
    let limit = |file| fs::read_to_string(file).ok()?.trim().parse().ok();
    files.flatten().filter_map(limit).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_smallest_limit_of_a_group_and_its_parents_counts() {
        let root = tempfile::tempdir().unwrap();
        for (file, text) in [
            ("a/memory.max", "700\n"),
            ("a/b/memory.max", "max\n"),
            ("a/c/memory.max", "500\n"),
            ("memory/memory.limit_in_bytes", "900\n"),
        ] {
            let path = root.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let groups = [
            "0::/a/b\n",
            "0::/a/c\n",
            "0::/\n",
            "5:cpu:/a\n4:memory:/docker/1\n",
        ];
        let limits = groups.map(|text| group_limit(root.path(), text));
        assert_eq!(limits, [Some(700), Some(500), None, Some(900)]);
    }
}
