//! The baseline ("floor") for HTTP reads: an axum handler that returns a fixed value, in one
//! process per node. Any cost above it is Conclave's overhead.

use std::net::Ipv4Addr;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result};
use axum::Router;
use axum::body::Bytes;
use axum::routing::get;
use axum::serve::ListenerExt as _;
use conclave_tests::Ports;
use tokio::net::TcpListener;

/// One handler process per node.
const PROCESSES: usize = 3;

/// The flag that makes this program run as a handler process.
pub(crate) const SERVE: &str = "--serve-floor";

/// Running handler processes, killed on drop.
#[derive(Debug)]
pub(crate) struct Handlers(Vec<Handler>);

#[derive(Debug)]
struct Handler {
    port: u16,
    child: Child,
}

impl Handlers {
    /// Spawns the handlers without waiting for them to be ready.
    ///
    /// # Errors
    ///
    /// A handler process cannot be spawned.
    pub(crate) fn start(value_bytes: usize) -> Result<Self> {
        let mut handlers = Self(Vec::new());
        for _ in 0..PROCESSES {
            let port = Ports::reserve().http;
            let child = Command::new(std::env::current_exe()?)
                .arg(SERVE)
                .args([port.to_string(), value_bytes.to_string()])
                .stdin(Stdio::null())
                .spawn()
                .context("cannot start a baseline handler process")?;
            handlers.0.push(Handler { port, child });
        }
        Ok(handlers)
    }

    /// Returns each handler's `host:port`.
    pub(crate) fn addresses(&self) -> Vec<String> {
        let ports = self.0.iter().map(|handler| handler.port);
        ports.map(|port| format!("127.0.0.1:{port}")).collect()
    }

    /// Returns each handler's name and process id.
    pub(crate) fn processes(&self) -> Vec<(String, u32)> {
        let all = (1..).zip(&self.0);
        all.map(|(number, handler)| (format!("handler{number}"), handler.child.id()))
            .collect()
    }
}

impl Drop for Handlers {
    #[expect(clippy::print_stderr, reason = "reports a leaked process")]
    fn drop(&mut self) {
        for Handler { port, child } in &mut self.0 {
            if let Err(error) = child.kill().and_then(|()| child.wait()) {
                eprintln!("kill the handler at {port}: {error}");
            }
        }
    }
}

/// Runs one handler process until it is killed. `args` are the port and the value size in bytes.
///
/// # Errors
///
/// The arguments are invalid, or the port is in use.
pub(crate) fn serve(args: &[String]) -> Result<()> {
    let [port, value_bytes] = args else {
        anyhow::bail!("{SERVE} needs a port and a number of bytes");
    };
    let (port, value_bytes) = (port.parse::<u16>()?, value_bytes.parse()?);
    let value = Bytes::from(vec![b'v'; value_bytes]);
    let answer = move || {
        let value = value.clone();
        async move { value }
    };
    // Tokio's default thread count, as in Conclave.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await?;
        let listener = listener.tap_io(|stream| {
            // A failure only adds latency.
            drop(stream.set_nodelay(true));
        });
        let router = Router::new().route("/api/keys/{*key}", get(answer));
        axum::serve(listener, router).await?;
        Ok(())
    })
}
