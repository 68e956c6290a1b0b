//! Runs a future on one thread and on tokio's paused clock, so that it depends only on a seed.

use std::time::Duration;

use conclave_base::runtime::{self, Runtime};
// `RngSeed` needs `--cfg tokio_unstable`, which `cargo xtask test --only simulation` sets.
use tokio::runtime::{Builder, RngSeed};

/// Virtual time after which a run counts as stuck. The longest runs take about two minutes.
const RUN_TIMEOUT: Duration = Duration::from_mins(10);

/// The seed fixes all random numbers, and the order in which `select!` and watch channels wake.
pub(crate) fn run<T>(seed: u64, future: impl Future<Output = T>) -> T {
    let tokio = Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .rng_seed(RngSeed::from_bytes(&seed.to_le_bytes()))
        .build()
        .expect("a runtime without I/O");
    tokio.block_on(Runtime::scope(seed, async {
        tokio::select! {
            biased;
            result = future => result,
            () = runtime::sleep(RUN_TIMEOUT) => panic!("the run has not ended in {RUN_TIMEOUT:?}"),
        }
    }))
}
