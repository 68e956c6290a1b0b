//! Several hosts on one bridge, each a network namespace in which nodes can run. The hosts receive
//! each other's multicast and are reachable from this host. Needs root and `ip`, like `far_host`.
//!
//! ```text
//! this host ── veth ── [bridge, in a namespace of its own] ── veth ── [host 0], [host 1], …
//! ```

use std::fs::File;
use std::net::{Ipv4Addr, UdpSocket};
use std::os::fd::AsFd;
use std::path::Path;
use std::process::{Command, id};

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::faults::far_host::{ip, remove_leftovers};

/// Prefix of the namespace names, followed by the id of the creating process.
const PREFIX: &str = "bridge-";

/// A host on a bridge. It exists as long as the bridge does.
#[derive(Debug, Clone)]
pub struct Host {
    name: String,
    address: Ipv4Addr,
}

impl Host {
    /// Returns the host's IP address.
    #[must_use]
    pub const fn address(&self) -> Ipv4Addr {
        self.address
    }

    /// Removes or restores the host's address, to simulate a network that is not up yet.
    ///
    /// # Panics
    ///
    /// An `ip` command fails.
    pub fn set_online(&self, is_online: bool) {
        let (name, address) = (&self.name, self.address);
        let change = if is_online { "add" } else { "del" };
        let line = format!("-n {name} addr {change} {address}/24 dev eth0");
        ip(&line).unwrap_or_else(|error| panic!("{error}"));
    }

    /// Binds a UDP socket on this host.
    ///
    /// # Panics
    ///
    /// The address is in use.
    #[must_use]
    pub fn bind_udp(&self, address: &str) -> UdpSocket {
        let bind = || {
            let network = File::open(format!("/run/netns/{}", self.name))?;
            move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network))?;
            UdpSocket::bind(address)
        };
        // The thread that enters the namespace ends; its socket stays there.
        let bound = std::thread::scope(|scope| scope.spawn(bind).join());
        bound.expect("no panic").expect("a free port")
    }

    /// Returns a command that runs a program on this host.
    pub(crate) fn command(&self, program: &Path) -> Command {
        let mut command = Command::new("ip");
        // `ip` execs the program, so the process id stays valid for signals.
        command.args(["netns", "exec", &self.name]).arg(program);
        command
    }
}

/// A bridge with its hosts. It is removed when it is dropped.
#[derive(Debug)]
pub struct Bridge {
    name: String,
    hosts: Vec<Host>,
}

impl Bridge {
    /// Creates a bridge with `count` hosts. Check the prerequisites with
    /// [`crate::faults::far_host::missing`] first.
    ///
    /// # Panics
    ///
    /// An `ip` command fails.
    #[must_use]
    pub fn create(count: u8) -> Self {
        remove_leftovers(PREFIX);
        // A reserved port is a number that no other running test has.
        let number = crate::Ports::reserve().http;
        let process = id();
        let [high, low] = number.to_be_bytes();
        // A rarely used part of 10.0.0.0/8; `far_host` uses the upper half.
        let (a, b, c) = (10, high, low);
        let name = format!("{PREFIX}{process}-{number}");
        let near = format!("br{process:x}{number:x}");
        let mut this = Self {
            name: name.clone(),
            hosts: Vec::new(),
        };
        let mut lines = vec![
            format!("netns add {name}"),
            format!("-n {name} link add bridge type bridge"),
            format!("-n {name} link set bridge up"),
            format!("link add {near} type veth peer name near netns {name}"),
            format!("-n {name} link set near master bridge up"),
            format!("addr add {a}.{b}.{c}.1/24 dev {near}"),
            format!("link set {near} up"),
        ];
        for index in 0..count {
            let host = format!("{name}-{index}");
            let address = Ipv4Addr::new(a, b, c, 2 + index);
            lines.extend([
                format!("netns add {host}"),
                format!("-n {name} link add h{index} type veth peer name eth0 netns {host}"),
                format!("-n {name} link set h{index} master bridge up"),
                format!("-n {host} addr add {address}/24 dev eth0"),
                format!("-n {host} link set eth0 up"),
                format!("-n {host} link set lo up"),
            ]);
            let name = host;
            this.hosts.push(Host { name, address });
        }
        for line in lines {
            ip(&line).unwrap_or_else(|error| panic!("{error}"));
        }
        this
    }

    /// Returns the hosts.
    #[must_use]
    pub fn hosts(&self) -> &[Host] {
        &self.hosts
    }
}

impl Drop for Bridge {
    fn drop(&mut self) {
        let hosts = self.hosts.iter().map(|host| &host.name);
        for name in std::iter::once(&self.name).chain(hosts) {
            drop(ip(&format!("netns del {name}")));
        }
    }
}
