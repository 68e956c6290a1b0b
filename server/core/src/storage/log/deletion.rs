//! Deletes purged files on a thread of its own, so that no write waits for that.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use conclave_base::runtime::clock;

use super::files::{self, LogFolder};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How long a closing log goes on deleting. The next start deletes the rest.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Deletes a file durably. It must be the oldest, so that no crash leaves a gap between the files.
pub(super) fn delete(folder: &LogFolder, path: &Path) -> io::Result<()> {
    files::remove(path)?;
    folder.sync()
}

/// Deletes the received files in order, until the sender is dropped. A refusal holds up all later files.
pub(super) fn run(folder: &LogFolder, purged: &Receiver<PathBuf>) {
    let (mut waiting, mut is_refused) = (VecDeque::new(), false);
    loop {
        let wait = match (waiting.is_empty(), is_refused) {
            (true, _) => Duration::MAX,
            (false, true) => RETRY_INTERVAL,
            (false, false) => Duration::ZERO,
        };
        match purged.recv_timeout(wait) {
            Ok(path) => waiting.push_back(path),
            Err(RecvTimeoutError::Disconnected) => break,
            Err(RecvTimeoutError::Timeout) => {
                let deleted = waiting.front().map_or(Ok(()), |path| delete(folder, path));
                match &deleted {
                    Ok(()) => drop(waiting.pop_front()),
                    Err(_) if is_refused => {}
                    Err(error) => tracing::warn!(
                        "cannot delete an old log file; trying again every second: {error}"
                    ),
                }
                is_refused = deleted.is_err();
            }
        }
    }
    let deadline = clock::now() + CLOSE_TIMEOUT;
    for path in waiting {
        if clock::now() > deadline || delete(folder, &path).is_err() {
            break;
        }
    }
}
