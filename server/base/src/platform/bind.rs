//! Binds a TCP port, for a node and for `conclave doctor`.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use rustix::io::Errno;
use rustix::net::sockopt;
use tokio::net::{TcpListener, TcpSocket};

/// Connections that may wait to be accepted. All clients of a lost node arrive at once. The system
/// may have a lower limit.
const BACKLOG: u32 = 16_384;

/// Binds an address. `[::]` means all addresses of both families, whatever the system's default is,
/// and also works on a machine without IPv6.
pub fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    if cfg!(not(target_os = "linux")) {
        refuse_overlap(address)?;
    }
    let is_dual = address.ip() == Ipv6Addr::UNSPECIFIED;
    let socket = match socket_for(address.ip()) {
        Err(error) if is_dual && Errno::from_io_error(&error) == Some(Errno::AFNOSUPPORT) => {
            return bind((Ipv4Addr::UNSPECIFIED, address.port()).into());
        }
        socket => socket?,
    };
    if is_dual {
        sockopt::set_ipv6_v6only(&socket, false)?;
    }
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

fn socket_for(ip: IpAddr) -> io::Result<TcpSocket> {
    let socket = if ip.is_ipv4() {
        TcpSocket::new_v4()?
    } else {
        TcpSocket::new_v6()?
    };
    // On Windows, this option would let two programs listen on one port.
    socket.set_reuseaddr(cfg!(unix))?;
    Ok(socket)
}

/// Windows and macOS let one program listen on all addresses and another on one of them, with the same port.
fn refuse_overlap(address: SocketAddr) -> io::Result<()> {
    let other: IpAddr = match address.ip() {
        ip if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    match socket_for(other).and_then(|socket| socket.bind((other, address.port()).into())) {
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => Err(error),
        _ => Ok(()),
    }
}

/// Returns the remedy for an error of [`bind`].
#[must_use]
pub fn bind_advice(error: &io::Error) -> Option<&'static str> {
    match error.kind() {
        io::ErrorKind::AddrInUse => Some("stop the process using it, or choose another address"),
        io::ErrorKind::PermissionDenied if cfg!(windows) => Some(
            "another program or Hyper-V has reserved the port; choose one outside the ranges of \
             `netsh interface ipv4 show excludedportrange protocol=tcp`",
        ),
        _ => None,
    }
}
