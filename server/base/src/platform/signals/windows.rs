//! Console events.

use std::io;

use tokio::signal::windows::{ctrl_break, ctrl_c, ctrl_close, ctrl_shutdown};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// Cancels `stop` on Ctrl-C, Ctrl-Break, a closed console or a shutdown. After the last two, Windows
/// ends the process within about 5 s.
pub fn watch(stop: CancellationToken) -> io::Result<JoinHandle<()>> {
    let (mut interrupt, mut break_key) = (ctrl_c()?, ctrl_break()?);
    let (mut close, mut shutdown) = (ctrl_close()?, ctrl_shutdown()?);
    Ok(tokio::spawn(async move {
        let name = tokio::select! {
            _ = interrupt.recv() => "Ctrl-C",
            _ = break_key.recv() => "Ctrl-Break",
            _ = close.recv() => "closed console",
            _ = shutdown.recv() => "shutdown",
        };
        tracing::info!("{name}: stopping");
        stop.cancel();
        // Without listeners, a second event would end the process at once.
        std::future::pending().await
    }))
}
