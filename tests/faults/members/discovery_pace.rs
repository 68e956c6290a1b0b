//! Multicast DNS query rate (RFC 6762 §5.2): a node backs off while searching
//! for its cluster, and stops querying once it has a leader.
//!
//! The nodes run on separate hosts in a network private to this test. Needs root and `ip`.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use conclave_tests::faults::bridge::{Bridge, Host};
use conclave_tests::faults::far_host;
use conclave_tests::report::{measured, skipped};
use conclave_tests::{Cluster, Ports};
use rustix::net::{AddressFamily, SocketType, bind, socket, sockopt};

const GROUP: Ipv4Addr = Ipv4Addr::new(224, 0, 0, 251);
const PORT: u16 = 5353;
/// The queried service name, in wire format.
const SERVICE: &[u8] = b"\x09_conclave\x04_tcp\x05local\x00\x00\x0c";
/// The response bit in a packet's flags.
const ANSWER: u8 = 0x80;
/// Timeout for capturing the queries that are counted.
const HEARD_WITHIN: Duration = Duration::from_secs(40);
/// Long enough to catch a node that periodically restarts discovery.
const SILENCE: Duration = Duration::from_secs(6);
/// Timeout for a new node to discover its peers and become a member.
const FORMED_WITHIN: Duration = Duration::from_secs(20);

/// Captures the packets on a bridge's network.
struct BridgeSniffer {
    socket: UdpSocket,
    hosts: BTreeSet<IpAddr>,
}

impl BridgeSniffer {
    fn on(bridge: &Bridge) -> io::Result<Self> {
        let hosts: BTreeSet<_> = bridge.hosts().iter().map(Host::address).collect();
        let [a, b, c, _] = hosts.first().expect("a host").octets();
        let socket = socket(AddressFamily::INET, SocketType::DGRAM, None)?;
        // Other nodes of this machine may listen as well.
        sockopt::set_socket_reuseaddr(&socket, true)?;
        sockopt::set_socket_reuseport(&socket, true)?;
        bind(&socket, &SocketAddr::from((GROUP, PORT)))?;
        let socket = UdpSocket::from(socket);
        socket.join_multicast_v4(&GROUP, &Ipv4Addr::new(a, b, c, 1))?;
        let hosts = hosts.into_iter().map(IpAddr::V4).collect();
        Ok(Self { socket, hosts })
    }

    /// Returns the sender and time of the next discovery query, or `None` if `end` passes first.
    fn next(&self, end: Instant) -> Option<(IpAddr, Instant)> {
        let mut packet = [0; 9_000];
        loop {
            let left = end.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return None;
            }
            self.socket.set_read_timeout(Some(left)).expect("a timeout");
            let Ok((length, from)) = self.socket.recv_from(&mut packet) else {
                continue;
            };
            let packet = &packet[..length];
            let is_query = packet.get(2).is_some_and(|flags| flags & ANSWER == 0);
            let asks = packet.windows(SERVICE.len()).any(|part| part == SERVICE);
            if is_query && asks && self.hosts.contains(&from.ip()) {
                return Some((from.ip(), Instant::now()));
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_ask_ever_more_rarely_and_members_not_at_all() {
    if let Some(what) = far_host::missing() {
        return skipped(&format!("the pace of discovery needs {what}"));
    }
    let bridge = Bridge::create(2);
    let listener = BridgeSniffer::on(&bridge).expect("a socket for multicast DNS");
    let mut cluster = Cluster::builder().nodes(2).prepare().await;
    let environment = format!("pace-{}-{}", std::process::id(), Ports::reserve().http);
    for (node, host) in cluster.nodes_mut().iter_mut().zip(bridge.hosts()) {
        node.live_on(host);
        node.add_args(["-discover", "mdns", "-env", &environment, "-expect", "2"]);
    }
    cluster[0].spawn();
    let end = Instant::now() + HEARD_WITHIN;
    let mut asked = Vec::new();
    while asked.len() < 4 {
        let (_, at) = listener.next(end).unwrap_or_else(|| panic!("{asked:?}"));
        asked.push(at);
    }
    // The intervals are 1, 2 and 4 s. A query that is received late shortens the total a little.
    let took = asked[3] - asked[0];
    assert!(took > Duration::from_millis(6_500), "{asked:?}");

    // The next query is 8 s away, so the second node must be found by its own announcement.
    let began = Instant::now();
    cluster[1].spawn();
    cluster.wait_formed(&[0, 1], FORMED_WITHIN).await;
    let took = began.elapsed().as_secs_f64();
    measured(&format!(
        "a node that came late was a member after {took:.1} s"
    ));
    // Drain the earlier packets. A member notices its leader within a second, and then ends its search.
    let settled = Instant::now() + Duration::from_secs(2);
    while listener.next(settled).is_some() {}
    let heard = listener.next(Instant::now() + SILENCE);
    assert_eq!(heard, None, "a member still sends discovery queries");
}
