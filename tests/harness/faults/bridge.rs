//! Several hosts on one bridge, each a network namespace in which nodes can run. The hosts receive
//! each other's multicast and are reachable from this host. Needs root and `ip`, like `far_host`.
//!
//! ```text
//! this host ── veth ── [bridge, in a namespace of its own] ── veth ── [host 0], [host 1], …
//! ```

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write as _;
use std::net::{Ipv4Addr, UdpSocket};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::{Command, id};

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use tempfile::TempDir;

use crate::faults::far_host::{ip, remove_leftovers};

/// Prefix of the namespace names, followed by the id of the creating process.
const PREFIX: &str = "bridge-";
/// The address that Debian's host file gives to the machine's own name.
pub const OWN_NAME_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 1, 1);
/// The last byte of the first host's address.
const FIRST_HOST: u8 = 2;

fn host_name(address: Ipv4Addr) -> String {
    format!("host{}.test", address.octets()[3] - FIRST_HOST)
}

/// A host on a bridge. It exists as long as the bridge does.
#[derive(Debug, Clone)]
pub struct Host {
    name: String,
    address: Ipv4Addr,
    /// The number of hosts on the bridge.
    count: u8,
    /// Replaces `/etc/hosts` for the host's processes, if it exists.
    host_file: PathBuf,
}

impl Host {
    /// Returns the host's IP address.
    #[must_use]
    pub const fn address(&self) -> Ipv4Addr {
        self.address
    }

    /// Returns the host's name in the files of [`Self::write_host_file`], such as `host0.test`.
    #[must_use]
    pub fn host_name(&self) -> String {
        host_name(self.address)
    }

    /// Gives the host its own `/etc/hosts`. As on Debian, its own name leads to loopback. The names
    /// of the bridge's other hosts lead to these hosts. `exceptions` replace or add entries.
    ///
    /// A process that started with such a file also sees later versions.
    ///
    /// # Panics
    ///
    /// The file cannot be written.
    pub fn write_host_file(&self, exceptions: &[(String, Ipv4Addr)]) {
        let [a, b, c, _] = self.address.octets();
        let hosts = (0..self.count).map(|index| Ipv4Addr::new(a, b, c, FIRST_HOST + index));
        let mut entries: BTreeMap<_, _> = hosts.map(|it| (host_name(it), it)).collect();
        entries.insert("localhost".to_owned(), Ipv4Addr::LOCALHOST);
        entries.insert(self.host_name(), OWN_NAME_ADDRESS);
        entries.extend(exceptions.iter().cloned());
        let lines = entries.iter().map(|(name, ip)| format!("{ip} {name}\n"));
        let mut text = lines.collect::<String>().into_bytes();

        // The file is mounted, so it cannot be replaced. Truncating it would fail a lookup meanwhile.
        let old_length = fs::read(&self.host_file).map_or(0, |old| old.len());
        text.resize(text.len().max(old_length), b'\n');
        let mut options = File::options();
        options.write(true).create(true).truncate(false);
        let mut file = options.open(&self.host_file).expect("a host file");
        file.write_all(&text).expect("a written host file");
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
        command.args(["netns", "exec", &self.name]);
        if self.host_file.exists() {
            // `ip` has made a mount namespace, so no other process sees this mount.
            let script = r#"mount -n --bind "$0" /etc/hosts && exec "$@""#;
            command.args(["sh", "-c", script]).arg(&self.host_file);
        }
        command.arg(program);
        command
    }
}

/// A bridge with its hosts. It is removed when it is dropped.
#[derive(Debug)]
pub struct Bridge {
    name: String,
    hosts: Vec<Host>,
    host_files: TempDir,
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
            host_files: TempDir::with_prefix("conclave-hosts-").expect("a temporary folder"),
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
            let address = Ipv4Addr::new(a, b, c, FIRST_HOST + index);
            lines.extend([
                format!("netns add {host}"),
                format!("-n {name} link add h{index} type veth peer name eth0 netns {host}"),
                format!("-n {name} link set h{index} master bridge up"),
                format!("-n {host} addr add {address}/24 dev eth0"),
                format!("-n {host} link set eth0 up"),
                format!("-n {host} link set lo up"),
            ]);
            this.hosts.push(Host {
                host_file: this.host_files.path().join(&host),
                name: host,
                address,
                count,
            });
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
