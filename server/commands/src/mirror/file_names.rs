//! Decides which keys can be files. No accepted name leads out of its directory.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};

use conclave_base::platform::IS_WINDOWS;
use conclave_base::util::text::escape_controls;

use super::MirrorFiles;
use crate::key_name;

const PART_BYTES: usize = 255;
const PATH_BYTES: usize = 1_024;

/// Returns the keys that can be files, and a description of each key that cannot.
pub(super) fn split_usable(keys: &MirrorFiles) -> (MirrorFiles, Vec<String>) {
    let valid = keys.keys().filter(|name| obstacle(name).is_none());
    let directories: BTreeSet<_> = valid.flat_map(|name| parents(name)).collect();
    let (mut files, mut unusable) = (keys.clone(), Vec::new());
    for (name, value) in keys {
        let clash = directories
            .contains(&name[..])
            .then_some("other keys need a directory of this name");
        if let Some(reason) = obstacle(name).or(clash) {
            files.remove(name);
            // Consul marks a folder with an empty key that ends in a slash. No data is missing without it.
            let is_marker = value.is_empty() && matches!(name[..], [] | [.., b'/']);
            if !is_marker {
                unusable.push(describe_unusable(name, reason));
            }
        }
    }
    (files, unusable)
}

fn obstacle(name: &[u8]) -> Option<&'static str> {
    if name.len() > PATH_BYTES {
        return Some("its name is longer than 1,024 bytes");
    }
    name.split(|byte| *byte == b'/')
        .find_map(|part| match part {
            b"" => Some("a part of its name is empty"),
            b"." | b".." => Some("a part of its name is `.` or `..`"),
            _ if part.len() > PART_BYTES => Some("a part of its name is longer than 255 bytes"),
            _ if IS_WINDOWS && is_special_on_windows(part) => {
                Some("Windows does not allow its name")
            }
            _ => part.contains(&0).then_some("its name has a zero byte"),
        })
}

/// Windows reads `\` and `:` as parts of a path, and drops a final dot or space.
fn is_special_on_windows(part: &[u8]) -> bool {
    part.iter().any(|it| br"\:".contains(it))
        || matches!(part, [.., b'.' | b' '])
        || is_windows_device(part)
}

/// A device's name counts in any case, and with any ending.
fn is_windows_device(part: &[u8]) -> bool {
    let stem = part.split(|byte| *byte == b'.').next().unwrap_or(part);
    let stem = stem.trim_ascii_end().to_ascii_uppercase();
    matches!(
        stem.as_slice(),
        b"CON"
            | b"PRN"
            | b"AUX"
            | b"NUL"
            | [b'C', b'O', b'M', b'1'..=b'9']
            | [b'L', b'P', b'T', b'1'..=b'9']
    )
}

/// Returns the directories above a file, the outermost first.
pub(super) fn parents(name: &[u8]) -> impl Iterator<Item = &[u8]> {
    (0..name.len())
        .filter(|at| name[*at] == b'/')
        .map(|at| &name[..at])
}

pub(super) fn describe_unusable(name: &[u8], reason: &str) -> String {
    if name.is_empty() {
        return format!("the key with the folder's own name ({reason})");
    }
    let name = escape_controls(&key_name::shown(name));
    format!("`{name:.200}` ({reason})")
}

/// Returns the error for a key whose name the file system has refused.
pub(super) fn refused_name(name: &[u8], cause: &io::Error) -> io::Error {
    io::Error::new(
        ErrorKind::InvalidFilename,
        describe_unusable(name, &cause.to_string()),
    )
}

/// Returns true for an error of [`refused_name`]. The system's own errors have no inner error.
pub(super) fn is_refused_name(error: &io::Error) -> bool {
    error.kind() == ErrorKind::InvalidFilename && error.get_ref().is_some()
}

#[cfg(test)]
mod tests {
    use super::is_special_on_windows;

    #[test]
    fn a_device_of_windows_is_no_file() {
        for name in ["CON", "prn", "Aux.c", "nul .tar.gz", "com1", "LPT9.txt"] {
            assert!(is_special_on_windows(name.as_bytes()), "{name}");
        }
        for name in ["conf", "a.con", ".nul", "com", "com10", "lpt.1"] {
            assert!(!is_special_on_windows(name.as_bytes()), "{name}");
        }
    }
}
