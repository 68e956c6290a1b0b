//! Lets only one copy of a recorded data directory run on a machine at a time.
//!
//! Copies share their cluster and node id, and a node ends if it finds both at an address that its
//! directory records. Clusters also need their recorded Raft addresses.

use std::net::{Ipv4Addr, TcpListener};
use std::time::Duration;

use conclave_tests::wait_for;

const PORT: u16 = 18317;
/// Longest wait for another run of the same test.
const TURN_WITHIN: Duration = Duration::from_secs(180);

/// Each kind of recorded directory, with the last byte of the address that locks it.
#[derive(Clone, Copy)]
pub(crate) enum Turn {
    Format6 = 247,
    History = 248,
    Marked = 249,
    Format4 = 250,
    Format5 = 251,
    Killed = 252,
    Healed = 253,
    Cluster = 254,
}

impl Turn {
    /// Waits for the lock. Keep the result until the nodes have ended.
    pub(crate) async fn take(self) -> TcpListener {
        let address = (Ipv4Addr::new(127, 83, 17, self as u8), PORT);
        wait_for("the end of another run", TURN_WITHIN, async || {
            TcpListener::bind(address).map_err(|error| error.to_string())
        })
        .await
    }
}
