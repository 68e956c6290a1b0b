//! The request body of a call. While the handler waits for something else, the data that the client
//! has sent ahead moves to a backlog. The call's window reopens only when the handler reads.

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use conclave_core::metrics::SlowClient;
use futures::{StreamExt as _, stream};
use h2::RecvStream;
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use tonic::Status;

use crate::etcd::call::RequestStream;
use crate::etcd::connection::EtcdConnection;
use crate::etcd::error;
use crate::serving::SMALL_BYTES;

/// Shared by a call's task and its handler.
pub(super) struct IncomingBody(Arc<Mutex<IncomingState>>);

struct IncomingState {
    /// The error once the backlog has found no memory.
    stream: Result<RecvStream, Status>,
    backlog: Vec<u8>,
    /// The backlog's memory, from the connection's allowance or the node's.
    permits: Vec<OwnedSemaphorePermit>,
}

impl IncomingBody {
    pub(super) fn new(stream: RecvStream) -> Self {
        Self(Arc::new(Mutex::new(IncomingState {
            stream: Ok(stream),
            backlog: Vec::new(),
            permits: Vec::new(),
        })))
    }

    pub(super) fn chunks(&self) -> RequestStream {
        let state = self.0.clone();
        stream::poll_fn(move |cx| state.lock().poll_chunk(cx)).boxed()
    }

    /// Waits for the end of the request, or for data that no handler will read.
    pub(super) fn poll_end(&self, cx: &mut Context<'_>) -> Poll<()> {
        match &mut self.0.lock().stream {
            Ok(stream) => stream.poll_data(cx).map(drop),
            Err(_) => Poll::Ready(()),
        }
    }

    /// Moves unread data out of h2, where each small frame would keep a large buffer alive.
    pub(super) fn take_backlog(&self, connection: &EtcdConnection, cx: &mut Context<'_>) {
        let state = &mut *self.0.lock();
        let Ok(stream) = &mut state.stream else {
            return;
        };
        let (length, capacity) = (state.backlog.len(), state.backlog.capacity());
        while let Poll::Ready(Some(Ok(data))) = stream.poll_data(cx) {
            state.backlog.extend_from_slice(&data);
        }
        if state.backlog.len() > length {
            // The handler may have begun to wait for this data.
            cx.waker().wake_by_ref();
        }
        let grown = (state.backlog.capacity() - capacity) as u32;
        if grown == 0 {
            return;
        }
        let allowances = [
            &connection.backlog_bytes,
            connection.edge.budget().backlog_bytes(),
        ];
        if let Some(permit) = allowances
            .into_iter()
            .find_map(|it| it.clone().try_acquire_many_owned(grown).ok())
        {
            state.permits.push(permit);
        } else {
            connection.report(SlowClient::SentAhead);
            (state.backlog, state.permits) = Default::default();
            state.stream = Err(error::overloaded());
        }
    }
}

impl IncomingState {
    fn poll_chunk(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, Status>>> {
        let stream = self.stream.as_mut().map_err(|status| status.clone())?;
        let chunk = if self.backlog.is_empty() {
            let Some(chunk) = ready!(stream.poll_data(cx)) else {
                return Poll::Ready(None);
            };
            chunk.map_err(error::broken_body)?
        } else if self.backlog.len() > SMALL_BYTES {
            // The handler may wait with this part in hand, so the rest stays counted.
            Vec::from_iter(self.backlog.drain(..SMALL_BYTES)).into()
        } else {
            self.permits.clear();
            Bytes::copy_from_slice(&std::mem::take(&mut self.backlog))
        };
        // This fails only after a reset, which the next read reports.
        drop(stream.flow_control().release_capacity(chunk.len()));
        Poll::Ready(Some(Ok(chunk)))
    }
}
