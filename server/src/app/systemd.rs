//! Messages to systemd for services of `Type=notify`: see `sd_notify(3)`. Without systemd nothing
//! is sent.

use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::UnixDatagram;
use std::time::Duration;

use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::gateway::Gateway;
use crate::platform;

/// The environment variable with the socket's path; a leading `@` means an abstract socket.
const SOCKET: &str = "NOTIFY_SOCKET";
/// Interval between status checks.
const POLL: Duration = Duration::from_secs(1);

/// Notifies the service manager, if any, of readiness, status and shutdown. The node is ready once
/// it serves HTTP, even without a cluster: otherwise the first of three nodes would block its
/// machine's boot.
pub(super) fn tell(gateway: Gateway, stop: CancellationToken) -> Option<AbortOnDropHandle<()>> {
    let socket = manager()?;
    let send = move |state: &str| {
        if let Err(error) = socket.send(state.as_bytes()) {
            tracing::debug!(%error, "cannot send {state} to the service manager");
        }
    };
    send("READY=1");
    let tell = async move {
        let mut last = String::new();
        while !stop.is_cancelled() {
            let state = gateway.waits_for().unwrap_or_else(|| "running".to_owned());
            if state != last {
                // systemd would parse text after a newline as a separate assignment.
                send(&format!("STATUS={}", state.replace('\n', " ")));
                last = state;
            }
            drop(timeout(POLL, stop.cancelled()).await);
        }
        send("STOPPING=1");
    };
    Some(AbortOnDropHandle::new(tokio::spawn(tell)))
}

/// Returns a socket to the service manager given by `NOTIFY_SOCKET`.
fn manager() -> Option<UnixDatagram> {
    #[expect(clippy::disallowed_methods, reason = "systemd's own variable")]
    let name = std::env::var_os(SOCKET).filter(|name| !name.is_empty())?;
    let socket = connect(name.as_bytes());
    socket
        .inspect_err(|error| {
            tracing::warn!(%error, "cannot reach the service manager at {SOCKET}: {error}");
        })
        .ok()
}

fn connect(name: &[u8]) -> io::Result<UnixDatagram> {
    let socket = UnixDatagram::unbound()?;
    match name.strip_prefix(b"@") {
        Some(name) => socket.connect_addr(&platform::abstract_socket(name)?)?,
        None => socket.connect(std::ffi::OsStr::from_bytes(name))?,
    }
    socket.set_nonblocking(true)?;
    Ok(socket)
}
