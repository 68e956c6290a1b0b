//! One request and its response on an open connection.

use std::error::Error;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::task::Poll;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use http::Request;
use http::response::Parts;
use http_body::Body;
use http_body_util::BodyDataStream;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

/// The body of a response. It owns the connection.
pub(crate) type ResponseChunks<E> = BoxStream<'static, Result<Bytes, E>>;

/// Why an open connection gave no whole response.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct ExchangeError(#[from] hyper::Error);

impl ExchangeError {
    /// Returns true if the server has sent something else than HTTP.
    pub(super) fn is_no_http(&self) -> bool {
        self.0.is_parse()
    }

    /// Returns the kind of the socket's error, if there was one.
    pub(super) fn socket_error(&self) -> Option<io::ErrorKind> {
        let of_socket = causes(&self.0).find_map(|cause| cause.downcast_ref::<io::Error>());
        of_socket.map(io::Error::kind)
    }
}

/// Returns an error and its sources.
pub(crate) fn causes<'a>(
    error: &'a (dyn Error + 'static),
) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&cause| cause.source())
}

/// Sends a request as it is, and returns once the response's headers have arrived. The socket or
/// the caller must limit the wait.
pub async fn exchange<S, B>(
    socket: S,
    request: Request<B>,
) -> Result<(Parts, ResponseChunks<ExchangeError>), ExchangeError>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    B: Body<Data = Bytes> + Send + 'static,
    B::Error: Error + Send + Sync + 'static,
{
    let (mut sender, connection) = http1::handshake::<_, B>(TokioIo::new(socket)).await?;
    // hyper passes the connection's error on to the response or its body.
    let mut connection = connection.map(drop).boxed().fuse();
    let mut response = pin!(sender.send_request(request));
    let response = poll_fn(|cx| {
        let (Poll::Ready(()) | Poll::Pending) = connection.poll_unpin(cx);
        response.as_mut().poll(cx)
    })
    .await?;

    let (head, body) = response.into_parts();
    let mut body = BodyDataStream::new(body);
    let chunks = stream::poll_fn(move |cx| {
        let (Poll::Ready(()) | Poll::Pending) = connection.poll_unpin(cx);
        body.poll_next_unpin(cx)
    });
    Ok((head, chunks.map_err(ExchangeError).boxed()))
}

/// Returns a whole body, or `None` if it has more than `limit` bytes.
pub async fn read_at_most<E>(
    mut chunks: ResponseChunks<E>,
    limit: usize,
) -> Result<Option<Vec<u8>>, E> {
    let mut bytes = Vec::new();
    while let Some(chunk) = chunks.try_next().await? {
        if bytes.len() + chunk.len() > limit {
            return Ok(None);
        }
        bytes.extend_from_slice(&chunk);
    }
    Ok(Some(bytes))
}

#[cfg(test)]
mod tests {
    use http_body_util::Empty;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;

    /// Returns at most four bytes of body from a server that sends `response` and closes.
    async fn body_of(response: &str) -> Result<Option<Vec<u8>>, ExchangeError> {
        let (near, mut far) = duplex(1 << 10);
        let serve = async move {
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                request.push(far.read_u8().await.unwrap());
            }
            far.write_all(response.as_bytes()).await.unwrap();
        };
        let call = async {
            let (_, chunks) = exchange(near, Request::new(Empty::<Bytes>::new())).await?;
            read_at_most(chunks, 4).await
        };
        tokio::join!(serve, call).1
    }

    #[tokio::test]
    async fn a_body_is_whole_and_within_its_limit() {
        let whole = body_of("HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nabcd").await;
        assert_eq!(whole.unwrap(), Some(b"abcd".to_vec()));
        let long = body_of("HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nabcde").await;
        assert_eq!(long.unwrap(), None);
        let cut = body_of("HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nab").await;
        assert!(!cut.unwrap_err().is_no_http());
    }

    #[tokio::test]
    async fn another_protocol_differs_from_a_closed_connection() {
        assert!(body_of("SSH-2.0-x\r\n").await.unwrap_err().is_no_http());
        assert!(!body_of("").await.unwrap_err().is_no_http());
    }
}
