//! Linux and macOS: limits, the user, sockets and systemd.

pub(super) mod file_calls;
mod process_list;
pub mod processes;
pub mod terminal;

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::net::{SocketAddr as UnixAddr, UnixDatagram};
use std::process::Command;

use rustix::net::{AddressFamily, SocketType, bind, socket, sockopt};
use rustix::process::{Resource, getrlimit, setrlimit};

use super::Interface;

/// The open-file limits to request, in order; macOS may refuse more than 10,240. A node needs one
/// descriptor per 4 MiB of log, and one per client.
const OPEN_FILE_LIMITS: [u64; 2] = [65_536, 10_240];
/// Where systems keep their authorities: Debian, Red Hat, and macOS or Alpine.
pub const SYSTEM_AUTHORITIES: [&str; 3] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/cert.pem",
];
/// Variables that steer programs on this system only.
pub const PROTECTED_VARIABLES: &str = "";

/// Raises the limit of open files, which is often 1,024, as far as this process may.
pub fn raise_file_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    let before = limit.current.unwrap_or(u64::MAX);
    for wanted in OPEN_FILE_LIMITS {
        let most = limit.maximum.unwrap_or(wanted).min(wanted);
        limit.current = Some(most);
        // Best effort: if every attempt fails, the current limit stays.
        if before >= most || setrlimit(Resource::Nofile, limit).is_ok() {
            return;
        }
    }
}

/// Returns how many files and sockets this process may have open.
#[must_use]
pub fn file_limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Returns the number of open file descriptors.
#[must_use]
pub fn open_files() -> Option<u64> {
    let open = std::fs::read_dir(descriptor_folder()).ok()?.count() as u64;
    // One of them is used for counting.
    Some(open.saturating_sub(1))
}

fn descriptor_folder() -> &'static str {
    by_platform!(descriptor_folder() else "/dev/fd")
}

/// Returns the memory that this process may use: the limit of its control group, or else the
/// machine's memory.
#[must_use]
pub fn memory_bytes() -> Option<u64> {
    by_platform!(memory_bytes() else memory_of_macos())
}

fn memory_of_macos() -> Option<u64> {
    let output = Command::new("/usr/sbin/sysctl")
        .args(["-n", "hw.memsize"])
        .output()
        .ok()?;
    str::from_utf8(&output.stdout).ok()?.trim().parse().ok()
}

/// Returns the user's name in `/etc/passwd`, or else the id. Containers often set no `USER`.
#[must_use]
pub fn account_name() -> String {
    let id = rustix::process::getuid().as_raw().to_string();
    let accounts = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    let account = accounts
        .lines()
        .find(|line| line.split(':').nth(2) == Some(&id));
    account
        .and_then(|line| line.split(':').next())
        .map_or(id, str::to_owned)
}

/// Returns the effective user id. Root is 0.
#[must_use]
pub fn user_id() -> u32 {
    rustix::process::geteuid().as_raw()
}

/// Turns bytes into a file name or the value of a variable.
#[must_use]
pub fn os_string(bytes: &[u8]) -> OsString {
    OsString::from_vec(bytes.to_vec())
}

/// Returns true if standard error is the journal. A child of a service inherits the variable even if
/// its output is redirected, so `systemd.exec(5)` asks to compare the device and inode.
#[expect(clippy::disallowed_methods, reason = "systemd's own variable")]
#[must_use]
pub fn is_journal() -> bool {
    std::env::var("JOURNAL_STREAM").is_ok_and(|stream| {
        rustix::fs::fstat(io::stderr())
            .is_ok_and(|file| stream == format!("{}:{}", file.st_dev, file.st_ino))
    })
}

/// Connects to systemd's datagram socket. A leading `@` means an abstract socket. Writes never block.
pub fn service_socket(name: &OsStr) -> io::Result<File> {
    let socket = UnixDatagram::unbound()?;
    match name.as_encoded_bytes().strip_prefix(b"@") {
        Some(name) => socket.connect_addr(&abstract_socket(name)?)?,
        None => socket.connect(name)?,
    }
    socket.set_nonblocking(true)?;
    Ok(OwnedFd::from(socket).into())
}

fn abstract_socket(name: &[u8]) -> io::Result<UnixAddr> {
    by_platform!(abstract_socket(name) else {
        Err(io::Error::other(format!("`@{}` needs Linux", name.escape_ascii())))
    })
}

/// Joins a multicast group on one interface. Another program may be bound to the port too.
pub fn multicast_socket(group: SocketAddrV4, interface: &Interface) -> io::Result<UdpSocket> {
    let Interface { address, index, .. } = interface;
    let socket = socket(AddressFamily::INET, SocketType::DGRAM, None)?;
    sockopt::set_socket_reuseaddr(&socket, true)?;
    sockopt::set_socket_reuseport(&socket, true)?;
    bind(
        &socket,
        &SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, group.port()),
    )?;
    sockopt::set_ip_add_membership_with_ifindex(&socket, group.ip(), address, *index)?;
    sockopt::set_ip_multicast_if_with_ifindex(&socket, group.ip(), address, *index)?;
    Ok(socket.into())
}
