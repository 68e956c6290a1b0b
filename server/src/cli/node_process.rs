//! Runs a node's threads. The main thread only waits for signals and for the end, so a hung disk can
//! delay neither the start of a stop nor its deadline.

use std::num::NonZero;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use anyhow::Context as _;
use conclave_api::serving::Threads;
use conclave_base::platform::signals;
use conclave_core::raft::timeouts::STOP_TIMEOUT;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::app;
use crate::config::Config;

/// The runtime for consensus, replication and applying gets one thread per this many cores. A write
/// passes through many tasks, so fewer threads mean fewer cross-thread wake-ups.
const CORES_PER_THREAD: usize = 4;
/// The usual stack of a main thread. The futures of a start are large in unoptimised builds.
const STACK_BYTES: usize = 8 << 20;

pub(super) fn run(config: Config) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let stop = CancellationToken::new();
        let _signals = signals::watch(stop.clone())?;
        let ((sender, result), node_stop) = (oneshot::channel(), stop.clone());
        let thread = thread::Builder::new().stack_size(STACK_BYTES);
        thread.spawn(move || drop(sender.send(run_node(config, node_stop))))?;
        let deadline = async {
            stop.cancelled().await;
            tokio::time::sleep(STOP_TIMEOUT).await;
        };
        tokio::select! {
            result = result => result.context("the node has panicked")?,
            () = deadline => {
                tracing::error!(
                    "the node did not stop cleanly within {STOP_TIMEOUT:?}. No acknowledged write is lost; check its disk"
                );
                Ok(())
            }
        }
    })
}

fn run_node(config: Config, stop: CancellationToken) -> anyhow::Result<()> {
    let cores = thread::available_parallelism().map_or(1, NonZero::get);
    let clients = Arc::new(Threads::start(cores)?);
    let (workers, started) = ((cores / CORES_PER_THREAD).max(1), AtomicUsize::new(0));
    // tokio starts its workers first. Later threads do blocking work: history, snapshots, log reads.
    let name = move || match started.fetch_add(1, Ordering::Relaxed) < workers {
        true => "consensus".to_owned(),
        false => "background".to_owned(),
    };
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(workers)
        .thread_name_fn(name)
        .enable_all()
        .build()?;
    let result = runtime.block_on(Box::pin(app::run(config, clients, stop)));
    // Blocking work that is still running, such as a snapshot, must not hold the exit up.
    runtime.shutdown_background();
    result
}
