//! The listener: accepts connections, limits them, and shuts them down gracefully.
//!
//! This accept loop replaces `axum::serve`, which has no header timeout: a client that sends half a
//! header would hold its connection forever.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use std::time::Instant;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::threads::Threads;
use crate::serving::Edge;

/// Pause after an accept error that affects the whole process, such as too many open files.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// Minimum interval between warnings of the same kind.
const WARN_INTERVAL: Duration = Duration::from_secs(10);

/// Runs `serve` on one of `threads` for each connection, until `stop`. Then waits for them to end.
pub(crate) async fn accept_clients<Served: Future<Output = ()> + Send + 'static>(
    listener: TcpListener,
    edge: Edge,
    threads: Arc<Threads>,
    stop: CancellationToken,
    serve: fn(Edge, CancellationToken, TcpStream) -> Served,
) {
    let server = HttpServer {
        edge,
        connections: TaskTracker::new(),
        threads,
        stop,
    };
    let mut warnings = Warnings::default();
    while let Some(accepted) = server
        .stop
        .run_until_cancelled(server.accept(&listener, &mut warnings))
        .await
    {
        if let Some((stream, slot)) = accepted {
            server.start(stream, slot, serve);
        }
    }
    drop(listener);
    server.connections.close();
    server.connections.wait().await;
}

struct HttpServer {
    edge: Edge,
    connections: TaskTracker,
    threads: Arc<Threads>,
    stop: CancellationToken,
}

impl HttpServer {
    /// Waits for a free connection slot, then accepts a connection. Cancel safe.
    async fn accept(
        &self,
        listener: &TcpListener,
        warnings: &mut Warnings,
    ) -> Option<(TcpStream, OwnedSemaphorePermit)> {
        let slots = self.edge.connection_slots();
        if slots.available_permits() == 0 && warnings.may_warn_of_limit() {
            let limit = self.edge.options().max_connections;
            tracing::warn!(
                limit,
                "the limit of {limit} connections is reached; new connections must wait"
            );
        }
        let slot = slots.clone().acquire_owned().await.ok()?;
        match listener.accept().await {
            Ok((stream, _)) => Some((stream, slot)),
            Err(error) if concerns_one_connection(&error) => None,
            Err(error) => {
                if warnings.may_warn_of_accept() {
                    tracing::warn!(%error, "cannot accept connections: {error}");
                }
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                None
            }
        }
    }

    fn start<Served: Future<Output = ()> + Send + 'static>(
        &self,
        stream: TcpStream,
        slot: OwnedSemaphorePermit,
        serve: fn(Edge, CancellationToken, TcpStream) -> Served,
    ) {
        // Without TCP_NODELAY, a small response could wait for the client's delayed
        // acknowledgement.
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%error, "cannot set TCP_NODELAY");
        }
        let thread = self.threads.next();
        // The thread's clone counts this connection towards its load.
        let (edge, stop, held) = (self.edge.clone(), self.stop.clone(), (thread.clone(), slot));
        let serve = async move {
            let _held = held;
            match stream.into_std().and_then(TcpStream::from_std) {
                Ok(stream) => serve(edge, stop, stream).await,
                Err(error) => tracing::warn!(%error, "a connection cannot be served: {error}"),
            }
        };
        self.connections
            .spawn_on(super::with_account(None, serve), thread.handle());
    }
}

fn concerns_one_connection(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionRefused
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::Interrupted
    )
}

/// Rate-limits warnings, so that a persistent problem does not flood the log.
#[derive(Debug, Default)]
struct Warnings {
    accept: Option<Instant>,
    limit: Option<Instant>,
}

impl Warnings {
    fn may_warn_of_accept(&mut self) -> bool {
        is_due(&mut self.accept)
    }

    fn may_warn_of_limit(&mut self) -> bool {
        is_due(&mut self.limit)
    }
}

pub(crate) fn is_due(last: &mut Option<Instant>) -> bool {
    let now = conclave_base::runtime::clock::now();
    let due = last.is_none_or(|last| now.duration_since(last) >= WARN_INTERVAL);
    if due {
        *last = Some(now);
    }
    due
}
