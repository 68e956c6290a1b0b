//! Signal handling.

use std::io;

use crate::platform::processes::ignores_hangup;
use crate::platform::terminal::has_terminal;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// Cancels `stop` on SIGTERM, SIGINT or SIGQUIT.
///
/// SIGHUP stops only a node that is tied to a terminal. A service ignores it, because logrotate and
/// `systemctl reload` send it to all nodes at once.
///
/// # Errors
///
/// A signal handler cannot be installed.
pub fn watch(stop: CancellationToken) -> io::Result<JoinHandle<()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut quit = signal(SignalKind::quit())?;
    let ends_with_terminal = has_terminal() && !ignores_hangup();
    let mut hangup = signal(SignalKind::hangup())?;
    // Handle and ignore these signals, whose default action would terminate the process.
    let unused = [SignalKind::user_defined1(), SignalKind::user_defined2()];
    let unused: Vec<Signal> = unused.into_iter().map(signal).collect::<io::Result<_>>()?;
    Ok(tokio::spawn(async move {
        let _unused = unused;
        let name = loop {
            tokio::select! {
                _ = terminate.recv() => break "SIGTERM",
                _ = interrupt.recv() => break "SIGINT",
                _ = quit.recv() => break "SIGQUIT",
                _ = hangup.recv() => {
                    if ends_with_terminal {
                        break "SIGHUP";
                    }
                    tracing::info!("SIGHUP: ignored, the node is not tied to a terminal");
                }
            }
        };
        tracing::info!("{name}: stopping");
        stop.cancel();
    }))
}
