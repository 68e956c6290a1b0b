//! Messages to systemd for services of `Type=notify`: see `sd_notify(3)`. Without systemd nothing
//! is sent.
//!
//! A node is ready once it has read its own data, so `systemctl start` fails on damaged data. It
//! must not wait for a leader: the first of three nodes would then block its machine's boot.

use std::fs::File;
use std::io::Write as _;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use conclave_api::gateway::Gateway;
use conclave_base::platform;
use conclave_base::runtime::clock;
use futures::FutureExt as _;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::identity::bootstrap::StartPlan;

/// The environment variable with the socket's path; a leading `@` means an abstract socket.
const SOCKET: &str = "NOTIFY_SOCKET";
/// Interval between status checks.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between checks whether the data has been read.
const READY_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// A starting node asks systemd for this much more time, once per [`POLL_INTERVAL`].
const TIMEOUT_EXTENSION: Duration = Duration::from_secs(90);
/// The extensions end after this time, so that a start on a hung disk fails.
const MAX_START_TIME: Duration = Duration::from_secs(3_600);

/// Notifies the service manager, if any, of readiness, status and shutdown, until it is dropped.
pub(super) struct ServiceManager {
    node: Arc<OnceLock<ListeningNode>>,
    _task: Option<AbortOnDropHandle<()>>,
}

/// A node that has bound its ports.
struct ListeningNode {
    gateway: Gateway,
    has_data: bool,
}

impl ListeningNode {
    /// A member is attached to the gateway once its state is recovered. An empty node has nothing
    /// to read, and is attached only when other nodes respond.
    fn is_ready(&self) -> bool {
        !self.has_data || self.gateway.status().is_ok()
    }
}

impl ServiceManager {
    /// Starts extending the start timeout. Call it before the data directory is opened.
    pub(super) fn connect(stop: &CancellationToken) -> Self {
        let node = Arc::new(OnceLock::new());
        let task = manager().map(|socket| {
            let notifier = ServiceNotifier {
                socket,
                node: node.clone(),
                status: String::new(),
            };
            AbortOnDropHandle::new(tokio::spawn(notifier.run(stop.clone()).boxed()))
        });
        Self { node, _task: task }
    }

    /// Reports the state of `gateway` from now on. Call it once the ports are bound.
    pub(super) fn follow(&self, gateway: &Gateway, plan: &StartPlan) {
        self.node.get_or_init(|| ListeningNode {
            gateway: gateway.clone(),
            has_data: plan.depends_on_data(),
        });
    }
}

struct ServiceNotifier {
    socket: File,
    node: Arc<OnceLock<ListeningNode>>,
    /// The last status that was sent.
    status: String,
}

impl ServiceNotifier {
    async fn run(mut self, stop: CancellationToken) {
        let report = async {
            self.report_start().await;
            loop {
                self.report_status();
                sleep(POLL_INTERVAL).await;
            }
        };
        stop.run_until_cancelled(report).await;
        self.send("STOPPING=1");
    }

    async fn report_start(&mut self) {
        let last_extension = clock::now() + MAX_START_TIME;
        loop {
            if clock::now() < last_extension {
                self.send(&format!(
                    "EXTEND_TIMEOUT_USEC={}",
                    TIMEOUT_EXTENSION.as_micros()
                ));
            }
            self.report_status();
            let ready = async {
                // The socket's queue may be full while the machine boots, so a failed send is repeated.
                while !(self.node.get().is_some_and(ListeningNode::is_ready)
                    && self.send("READY=1"))
                {
                    sleep(READY_POLL_INTERVAL).await;
                }
            };
            if timeout(POLL_INTERVAL, ready).await.is_ok() {
                return;
            }
        }
    }

    fn report_status(&mut self) {
        let status = match self.node.get() {
            Some(node) => node
                .gateway
                .waits_for()
                .unwrap_or_else(|| "running".to_owned()),
            None => "opening the data directory and the ports".to_owned(),
        };
        // systemd would parse text after a newline as a separate assignment.
        if status != self.status && self.send(&format!("STATUS={}", status.replace('\n', " "))) {
            self.status = status;
        }
    }

    /// Returns true if the message was sent.
    fn send(&self, message: &str) -> bool {
        let sent = (&self.socket).write_all(message.as_bytes());
        if let Err(error) = &sent {
            tracing::debug!(%error, "cannot send {message} to the service manager");
        }
        sent.is_ok()
    }
}

/// Returns a socket to the service manager given by `NOTIFY_SOCKET`.
fn manager() -> Option<File> {
    #[expect(clippy::disallowed_methods, reason = "systemd's own variable")]
    let name = std::env::var_os(SOCKET).filter(|name| !name.is_empty())?;
    let socket = platform::service_socket(&name);
    socket
        .inspect_err(|error| {
            tracing::warn!(%error, "cannot reach the service manager at {SOCKET}: {error}");
        })
        .ok()
}
