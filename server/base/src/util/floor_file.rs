//! The file `history/trimmed`: the last revision that the history has trimmed. A backup of a stopped
//! node reads this file, because opening the history would change the data directory.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

const FILE: &str = "trimmed";

/// Overwrites the file in place, without a sync. The number is written twice, so that damage shows.
pub fn write(history: &Path, floor: u64) -> io::Result<()> {
    let mut options = File::options();
    options.write(true).create(true).truncate(false);
    let text = format!("{floor:020} {floor:020}\n");
    options.open(history.join(FILE))?.write_all(text.as_bytes())
}

/// Returns `None` if the file is missing or damaged.
pub fn read(history: &Path) -> Option<u64> {
    let text = fs::read_to_string(history.join(FILE)).ok()?;
    let (floor, copy) = text.trim_end().split_once(' ')?;
    floor.parse().ok().filter(|_| floor == copy)
}
