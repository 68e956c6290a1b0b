//! `conclave-contender`: a client that competes for a lock. It is a separate process so that tests
//! can pause it with `SIGSTOP`.
//!
//! It prints one line per action and exits when its standard input is closed.

use std::io::{Read as _, Write as _, stdin, stdout};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use conclave_tests::load::lock_contenders::{Contender, ContenderEntry, Contest, LockLoss};

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let args: Vec<_> = std::env::args().skip(1).collect();
    let Some((contest, number)) = Contest::of_args(&args) else {
        return ExitCode::FAILURE;
    };
    let stopped = Arc::new(AtomicBool::new(false));
    let stop = Arc::clone(&stopped);
    std::thread::spawn(move || {
        let mut nothing = [0; 64];
        while matches!(stdin().read(&mut nothing), Ok(1..)) {}
        stop.store(true, Ordering::Relaxed);
    });
    let tell = |entry: ContenderEntry| {
        let mut stdout = stdout().lock();
        let told = writeln!(stdout, "{}", entry.line()).and_then(|()| stdout.flush());
        if told.is_err() {
            // The test has closed the output pipe.
            stopped.store(true, Ordering::Relaxed);
        }
    };
    let contender = Contender::new(&contest, number, LockLoss::FromOutside);
    contender
        .run(|| stopped.load(Ordering::Relaxed), tell)
        .await;
    ExitCode::SUCCESS
}
