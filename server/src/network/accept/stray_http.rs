//! HTTP requests that reach the Raft port by mistake get an error that names the HTTP port.

use std::io;

use conclave_shared::{ErrorCode, Problem, limits};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

const HEAD_BYTES: usize = 64 << 10;
const MAX_HEADERS: usize = 100;
/// Paths that a node requests, without a `User-Agent`, from an address that may be an HTTP or a
/// Raft port. These requests must get no HTTP response: nodes of every version switch to the peer
/// protocol only if the connection closes without one.
const NODE_PROBES: [&str; 3] = ["/api/cluster/members", "/api/cluster/here", "/api/status"];

/// Returns true if the first byte is an upper-case letter, as in an HTTP method. A peer frame
/// starts with the most significant byte of its length, which is 0 or 1.
pub(super) async fn looks_like_http(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    stream.peek(&mut first).await?;
    Ok(first[0].is_ascii_uppercase())
}

/// Reads the request line and headers, and returns the method. Returns `None` for a node's request
/// to one of `NODE_PROBES`, and for incomplete or oversized headers.
pub(super) async fn read_method(stream: &mut TcpStream) -> io::Result<Option<String>> {
    let mut head = Vec::with_capacity(1 << 10);
    while head.len() < HEAD_BYTES && stream.read_buf(&mut head).await? > 0 {
        let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
        let mut request = httparse::Request::new(&mut headers);
        if request
            .parse(&head)
            .map_err(io::Error::other)?
            .is_complete()
        {
            let path = request.path.and_then(|target| target.split('?').next());
            let has_agent = request
                .headers
                .iter()
                .any(|header| header.name.eq_ignore_ascii_case("user-agent"));
            let is_probe = !has_agent && path.is_some_and(|path| NODE_PROBES.contains(&path));
            return Ok(request.method.filter(|_| !is_probe).map(str::to_owned));
        }
    }
    Ok(None)
}

/// Sends the error and closes the connection.
pub(in crate::network) async fn refuse(
    mut stream: TcpStream,
    method: &str,
    http_url: &str,
) -> io::Result<()> {
    let detail =
        format!("this is the Raft port, which only nodes use; send HTTP requests to {http_url}");
    let problem = Problem::new(ErrorCode::WrongPort, "Misdirected Request", detail);
    let body = serde_json::to_string(&problem)?;
    let response = format!(
        "HTTP/1.1 {} {}\r\ncontent-type: application/problem+json\r\ncontent-length: {}\r\n\
         connection: close\r\n\r\n{}",
        problem.status,
        problem.title,
        body.len(),
        if method == "HEAD" { "" } else { &body },
    );
    stream.write_all(response.as_bytes()).await?;
    stream.shutdown().await?;
    // Closing with an unread body would reset the connection, and the client could lose the answer.
    let mut rest = stream.take(limits::BODY_BYTES as u64);
    tokio::io::copy(&mut rest, &mut tokio::io::sink())
        .await
        .map(drop)
}
