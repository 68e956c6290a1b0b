//! Joins the frames that are ready into one system call. h2 does that only for small frames: it
//! writes a larger one as two slices, and flushes at once. It flushes again after its last frame.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The size from which no further frame is gathered.
const GATHERED_BYTES: usize = 32 << 10;

pub(super) struct GatheredWrites<S> {
    stream: S,
    gathered: BytesMut,
    skips_flush: bool,
}

impl<S: AsyncWrite + Unpin> GatheredWrites<S> {
    pub(super) fn new(stream: S) -> Self {
        Self {
            stream,
            gathered: BytesMut::new(),
            skips_flush: false,
        }
    }

    fn poll_drain(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.gathered.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, &self.gathered))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.gathered.advance(written),
            }
        }
        // An idle connection keeps no buffer.
        self.gathered = BytesMut::new();
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for GatheredWrites<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for GatheredWrites<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.gathered.len() >= GATHERED_BYTES {
            ready!(self.poll_drain(cx))?;
        }
        self.skips_flush = parts.len() > 1;
        if let [only] = parts
            && self.gathered.is_empty()
        {
            return Pin::new(&mut self.stream).poll_write(cx, only);
        }
        let before = self.gathered.len();
        for part in parts {
            self.gathered.extend_from_slice(part);
        }
        Poll::Ready(Ok(self.gathered.len() - before))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if std::mem::take(&mut self.skips_flush) {
            // Each poll of the connection flushes, so no frame stays behind if this was the last flush.
            cx.waker().wake_by_ref();
            return Poll::Ready(Ok(()));
        }
        ready!(self.poll_drain(cx))?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_drain(cx))?;
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio_util::io::InspectWriter;

    use super::*;

    /// Sends 30 frames of 2 KB through a pipe of this size, and returns the number of writes.
    async fn writes(pipe_bytes: usize) -> usize {
        let (near, far) = tokio::io::duplex(pipe_bytes);
        let count = Arc::new(AtomicUsize::new(0));
        let counted = count.clone();
        let near = InspectWriter::new(near, move |_| {
            counted.fetch_add(1, Ordering::Relaxed);
        });
        tokio::spawn(async move {
            let mut server = h2::server::handshake(GatheredWrites::new(near))
                .await
                .unwrap();
            let (_, mut respond) = server.accept().await.unwrap().unwrap();
            let mut body = respond
                .send_response(http::Response::new(()), false)
                .unwrap();
            for number in 0..30 {
                body.send_data(vec![number; 2_000].into(), false).unwrap();
            }
            server.accept().await;
        });
        let (mut client, connection) = h2::client::handshake(far).await.unwrap();
        tokio::spawn(connection);
        let request = http::Request::get("http://localhost/").body(()).unwrap();
        let (response, _) = client.send_request(request, true).unwrap();
        let mut body = response.await.unwrap().into_body();
        for number in 0..30 {
            assert_eq!(body.data().await.unwrap().unwrap(), vec![number; 2_000]);
        }
        count.load(Ordering::Relaxed)
    }

    #[tokio::test]
    async fn ready_frames_share_a_write_and_arrive_whole_through_a_full_socket() {
        let few = writes(1 << 20).await;
        assert!(few <= 5, "{few}");
        assert!(writes(100).await > 600);
    }
}
