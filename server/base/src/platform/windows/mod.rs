//! Windows. The module `unix` documents the interface.

pub(super) mod file_calls;
pub mod terminal;

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};

use rustix::net::{AddressFamily, SocketType, bind, socket, sockopt, wsa_startup};

use super::Interface;

/// Windows has no file of authorities, so tools need `--cacert`.
pub const SYSTEM_AUTHORITIES: [&str; 0] = [];
pub const PROTECTED_VARIABLES: &str = "COMSPEC PATHEXT PSMODULEPATH SYSTEMROOT SYSTEMDRIVE WINDIR \
    APPDATA LOCALAPPDATA PROGRAMDATA PROGRAMFILES USERPROFILE HOMEDRIVE HOMEPATH TEMP TMP COR_* COMPLUS_*";

pub const fn raise_file_limit() {}

#[must_use]
pub const fn file_limit() -> u64 {
    u64::MAX
}

#[must_use]
pub const fn open_files() -> Option<u64> {
    None
}

#[must_use]
pub fn memory_bytes() -> Option<u64> {
    let mut system = sysinfo::System::new().ok()?;
    system.refresh_memory_specifics(sysinfo::MemoryRefreshKind::nothing().with_ram());
    Some(system.total_memory()).filter(|bytes| *bytes > 0)
}

#[must_use]
#[expect(clippy::disallowed_methods, reason = "a variable of Windows")]
pub fn account_name() -> String {
    std::env::var("USERNAME").unwrap_or_else(|_| "unknown".to_owned())
}

/// Every process and file counts as root's, so owners are neither checked nor changed.
#[must_use]
pub const fn user_id() -> u32 {
    0
}

/// Replaces bytes that are not UTF-8.
#[must_use]
pub fn os_string(bytes: &[u8]) -> OsString {
    String::from_utf8_lossy(bytes).into_owned().into()
}

#[must_use]
pub const fn is_journal() -> bool {
    false
}

pub fn service_socket(_: &OsStr) -> io::Result<File> {
    Err(io::ErrorKind::Unsupported.into())
}

pub fn multicast_socket(group: SocketAddrV4, interface: &Interface) -> io::Result<UdpSocket> {
    wsa_startup()?;
    let socket = socket(AddressFamily::INET, SocketType::DGRAM, None)?;
    sockopt::set_socket_reuseaddr(&socket, true)?;
    bind(
        &socket,
        &SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, group.port()),
    )?;
    sockopt::set_ip_add_membership(&socket, group.ip(), &interface.address)?;
    sockopt::set_ip_multicast_if(&socket, &interface.address)?;
    Ok(socket.into())
}
