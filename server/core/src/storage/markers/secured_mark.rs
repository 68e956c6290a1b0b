//! The mark of a folder that has a secured cluster's data, but not its secret.
//!
//! The mark takes the place of the node's certificate, which already records that a directory was
//! secured. So every version refuses to start open there, and a start with a secret replaces the mark.

use std::fs;
use std::io::{self, Write as _};
use std::path::Path;

use conclave_base::platform::files;

pub const FILE: &str = "certificate";
const TEXT: &str = "# the data of a secured cluster\n";

/// Marks a new folder durably.
pub(in crate::storage) fn write(folder: &Path) -> io::Result<()> {
    let mut file = files::create(&folder.join(FILE), files::PRIVATE_FILE_MODE)?;
    file.write_all(TEXT.as_bytes())?;
    file.sync_all()?;
    files::sync_directory(folder)
}

/// Returns true if a folder has the mark, and no secret yet.
#[must_use]
pub fn awaits_secret(folder: &Path) -> bool {
    let is_marked = fs::read(folder.join(FILE)).is_ok_and(|text| text == TEXT.as_bytes());
    is_marked && !folder.join("secret").exists()
}
