//! `conclave-contender`: a client that competes for a lock. It is a separate process so that tests
//! can pause it with `SIGSTOP`.
//!
//! It prints one line per action and exits when its standard input is closed.

use std::process::ExitCode;

#[cfg(not(target_os = "linux"))]
#[expect(clippy::print_stderr, reason = "a command-line tool")]
fn main() -> ExitCode {
    eprintln!("conclave-contender needs Linux");
    ExitCode::FAILURE
}

#[cfg(target_os = "linux")]
#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    use std::io::{Read as _, Write as _, stdin, stdout};
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use conclave_tests::load::lock_contenders::{Contender, ContenderEntry, Contest, LockLoss};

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
