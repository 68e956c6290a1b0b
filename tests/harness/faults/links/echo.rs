//! Measures the real round trip of a link. The proxies' timers add about 1 ms in each direction.

use std::io;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::{Links, ProcessId};
use crate::spread::Spread;

const ECHOES: usize = 15;

/// Returns the median time of an echo over a new link with this [distance](Links::set_distance).
///
/// # Errors
///
/// A connection on the loopback interface fails.
pub async fn measure_round_trip(distance: Duration) -> io::Result<Duration> {
    let links = Links::start();
    links.set_distance(distance);
    let own = ProcessId::default();
    own.set(std::process::id());
    links.add(0, &own);
    let ports = links.add(1, &ProcessId::default());
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, ports.listen)).await?;
    let mut near = TcpStream::connect((Ipv4Addr::LOCALHOST, ports.raft)).await?;
    let (mut far, _) = listener.accept().await?;
    let mut times = Vec::new();
    for _ in 0..ECHOES {
        let began = Instant::now();
        near.write_u8(0).await?;
        far.read_u8().await?;
        far.write_u8(0).await?;
        near.read_u8().await?;
        times.push(began.elapsed());
    }
    Ok(Spread::of(times).percentile(50))
}
