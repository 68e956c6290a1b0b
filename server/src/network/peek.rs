//! Names the caller of a connection that a relay passes on.

use tokio::net::TcpStream;

use super::wire::{HANDSHAKE_TIMEOUT, Handshake, USUAL_BYTES};

/// Returns the name of the node that has opened a loopback connection without TLS, and consumes nothing.
/// The first frame is one small write, so it arrives whole.
pub(crate) async fn peek_caller(stream: &TcpStream) -> Option<String> {
    let mut start = [0; USUAL_BYTES];
    let length = tokio::time::timeout(HANDSHAKE_TIMEOUT, stream.peek(&mut start))
        .await
        .ok()?
        .ok()?;
    let first: Handshake = postcard::from_bytes(start.get(size_of::<u32>()..length)?).ok()?;
    first.has_magic().then_some(first.from_name)
}
