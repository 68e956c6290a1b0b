//! Free ports for the nodes of one test.
//!
//! The ports are below the kernel's ephemeral range, where a client could take a port while its
//! node is down. The Raft port is the HTTP port plus 10,000, which is also the default for a node
//! given `PORT` but no `-raddr`. A node behind a proxy listens on the Raft port plus 5,000.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use conclave_test_support::{Random, fresh_seed};

const FIRST: u16 = 11_100;
const COUNT: u16 = 4_900;
/// The Raft ports of demos, and of nodes without address flags.
const DEFAULT_RAFT_PORTS: Range<u16> = 12_000..12_100;
/// Distance from a node's HTTP port to its Raft port.
const RAFT_OFFSET: u16 = 10_000;
/// Distance from a node's HTTP port to the port behind its proxy.
const LISTEN_OFFSET: u16 = 15_000;

/// A UDP socket with the same number reserves an HTTP port against all tests, until this process ends.
static RESERVATIONS: Mutex<Vec<UdpSocket>> = Mutex::new(Vec::new());

/// The ports of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ports {
    pub http: u16,
    /// The port that peers connect to.
    pub raft: u16,
    /// Where the node listens for peers: `raft`, unless a proxy uses that port.
    pub listen: u16,
}

impl Ports {
    /// The ports in the document of consens. [`Self::reserve`] never returns them.
    pub const CONSENS: [Self; 3] = [Self::of(3_000), Self::of(4_000), Self::of(5_000)];

    const fn of(http: u16) -> Self {
        Self {
            http,
            raft: http + RAFT_OFFSET,
            listen: http + RAFT_OFFSET,
        }
    }

    const fn all(self) -> [u16; 3] {
        [self.http, self.raft, self.behind_proxy().listen]
    }

    /// Returns the ports at an offset of the pool, unless a test with fixed ports needs one of them.
    fn in_pool(offset: u16) -> Option<Self> {
        let http = FIRST + offset;
        let is_fixed =
            DEFAULT_RAFT_PORTS.contains(&http) || Self::CONSENS.iter().any(|it| it.raft == http);
        (!is_fixed).then(|| Self::of(http))
    }

    /// Returns ports that are free now and that no other test gets.
    ///
    /// # Panics
    ///
    /// No free ports are found.
    #[must_use]
    pub fn reserve() -> Self {
        let mut random = Random::new(fresh_seed());
        for _ in 0..10_000 {
            let offset = u16::try_from(random.below(COUNT.into())).unwrap_or(0);
            if let Some(ports) = Self::in_pool(offset)
                && take(ports.http)
                && ports.all().into_iter().all(is_free)
            {
                return ports;
            }
        }
        panic!("no free ports between {FIRST} and {}", FIRST + COUNT);
    }

    /// Leaves the Raft port to a proxy; the node listens on a third port.
    #[must_use]
    pub(crate) const fn behind_proxy(self) -> Self {
        Self {
            listen: self.http + LISTEN_OFFSET,
            ..self
        }
    }
}

fn take(port: u16) -> bool {
    let mut all = RESERVATIONS.lock().unwrap_or_else(PoisonError::into_inner);
    UdpSocket::bind((Ipv4Addr::LOCALHOST, port))
        .map(|it| all.push(it))
        .is_ok()
}

/// Checks the IPv4 loopback address, and the IPv6 one if the machine has it.
fn is_free(port: u16) -> bool {
    let in_use = |address: SocketAddr| {
        TcpListener::bind(address).is_err_and(|error| error.kind() == std::io::ErrorKind::AddrInUse)
    };
    !in_use((Ipv4Addr::LOCALHOST, port).into()) && !in_use((Ipv6Addr::LOCALHOST, port).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pool_has_no_port_of_consens_or_of_the_demo() {
        let mut fixed = Ports::CONSENS.map(|it| [it.http, it.raft]).concat();
        fixed.extend([11_000, 11_002, 12_000, 12_002]);
        for port in (0..COUNT).filter_map(Ports::in_pool).flat_map(Ports::all) {
            assert!(!fixed.contains(&port), "{port}");
        }
    }
}
