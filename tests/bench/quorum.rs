//! The baseline ("floor") for one client's put: the minimum work of three members before an
//! acknowledgement. Each member is a dedicated thread.
//!
//! ```text
//! client ─request─► leader ─entry─► follower: append, fdatasync ─answer─┐
//!   ▲                  ├───entry─► follower: append, fdatasync ─answer─┤
//!   └────answer────────┤ append, fdatasync                             │
//!                      └─◄── waits for the first answer ───────────────┘
//! ```
//!
//! The baseline has no HTTP, Raft or state machine, and each message is one
//! loopback datagram. Any extra latency is the overhead of Conclave or etcd.

use std::fs::File;
use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::histogram::NanoHistogram;

/// Number of puts to measure.
const PUTS: u64 = 2_000;
/// Size of the message header, which holds the put's sequence number.
const HEAD: usize = 8;
/// Maximum message size in bytes: a message must fit in one UDP datagram.
const MOST: usize = 65_000;
/// Receive timeout. Loopback normally loses no datagrams, so a timeout is an error.
const PATIENCE: Duration = Duration::from_secs(10);

/// Measures sequential puts of `value_bytes` bytes each.
///
/// # Errors
///
/// Disk or socket I/O fails, or a value does not fit into a datagram.
pub(crate) fn measure(value_bytes: usize) -> Result<NanoHistogram> {
    anyhow::ensure!(
        value_bytes + HEAD <= MOST,
        "a value of {value_bytes} bytes does not fit in a datagram"
    );
    let [client, leader, one, other] = [socket()?, socket()?, socket()?, socket()?];
    let at = leader.local_addr()?;
    let followers = [one.local_addr()?, other.local_addr()?];
    let members = [
        thread::spawn(move || follow(&one)),
        thread::spawn(move || follow(&other)),
        thread::spawn(move || lead(&leader, followers)),
    ];
    let latencies = put_all(&client, at, value_bytes);
    // An empty message stops its receiver.
    for member in followers.into_iter().chain([at]) {
        client.send_to(&[], member)?;
    }
    for member in members {
        member.join().expect("a member does not panic")?;
    }
    latencies
}

fn socket() -> Result<UdpSocket> {
    let socket =
        UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).context("cannot bind a loopback socket")?;
    socket.set_read_timeout(Some(PATIENCE))?;
    Ok(socket)
}

fn put_all(client: &UdpSocket, leader: SocketAddr, value_bytes: usize) -> Result<NanoHistogram> {
    let mut latencies = NanoHistogram::default();
    let mut message = vec![b'v'; HEAD + value_bytes];
    let mut answer = [0; HEAD];
    for number in 1..=PUTS {
        message[..HEAD].copy_from_slice(&number.to_be_bytes());
        let began = Instant::now();
        client.send_to(&message, leader)?;
        let length = client
            .recv(&mut answer)
            .context("no reply from the leader")?;
        latencies.record(began.elapsed());
        anyhow::ensure!(
            answer[..length] == message[..HEAD],
            "reply to the wrong put"
        );
    }
    Ok(latencies)
}

/// Persists each message and replies with its sequence number.
fn follow(socket: &UdpSocket) -> Result<()> {
    let mut file = tempfile::tempfile().context("cannot create a temporary file")?;
    let mut message = vec![0; MOST];
    loop {
        let (length, leader) = socket.recv_from(&mut message)?;
        if length == 0 {
            return Ok(());
        }
        keep(&mut file, &message[..length])?;
        socket.send_to(&message[..HEAD], leader)?;
    }
}

fn lead(socket: &UdpSocket, followers: [SocketAddr; 2]) -> Result<()> {
    let mut file = tempfile::tempfile().context("cannot create a temporary file")?;
    let (mut message, mut answer) = (vec![0; MOST], [0; HEAD]);
    loop {
        let (length, client) = socket.recv_from(&mut message)?;
        if length == 0 {
            return Ok(());
        }
        if followers.contains(&client) {
            // The slower follower's response to the previous put.
            continue;
        }
        for follower in followers {
            socket.send_to(&message[..length], follower)?;
        }
        keep(&mut file, &message[..length])?;
        while answer != message[..HEAD] {
            socket
                .recv_from(&mut answer)
                .context("no reply from a follower")?;
        }
        socket.send_to(&answer, client)?;
    }
}

fn keep(file: &mut File, message: &[u8]) -> Result<()> {
    file.write_all(message)?;
    file.sync_data().context("fdatasync")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_put_is_answered_and_what_fits_no_datagram_is_refused() {
        assert_eq!(measure(256).unwrap().total(), PUTS);
        assert!(measure(MOST).is_err());
    }
}
