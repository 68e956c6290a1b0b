//! The connections of the HTTP port. Only HTTP/1 is served.

mod head_timer;
mod requests;

use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::serving::{Edge, Threads, accept_clients};
use requests::HttpConnection;

/// How often the state views kept for abandoned paged listings are released.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// Serves HTTP on `threads` until `stop`, then lets running requests finish and returns.
///
/// Returns at the latest [`HttpOptions::stop_grace`](crate::serving::HttpOptions::stop_grace) after `stop`. Dropping the future stops
/// accepting, but leaves open connections running until they close.
pub async fn serve(
    listener: TcpListener,
    edge: Edge,
    threads: Arc<Threads>,
    stop: CancellationToken,
) {
    let sweep = async {
        loop {
            tokio::time::sleep(SWEEP_INTERVAL).await;
            let edge = edge.clone();
            drop(tokio::task::spawn_blocking(move || edge.sweep()));
        }
    };
    let serve = |edge, stop, socket| HttpConnection { edge, stop }.serve(socket);
    tokio::select! {
        () = accept_clients(listener, edge.clone(), threads, stop, serve) => {}
        () = sweep => {}
    }
}
