//! What the path of an output file names.

use std::path::Path;

use conclave_base::platform::files;

/// Returns true for `-`, and for the path of a pipe, a device or an open descriptor.
pub fn is_stream(path: &Path) -> bool {
    is_stdout(path) || path.starts_with("/dev/fd") || files::is_pipe_or_device(path)
}

pub fn is_stdout(path: &Path) -> bool {
    ["-", "/dev/stdout", "/dev/fd/1"]
        .iter()
        .any(|name| path == Path::new(name))
}

/// Returns the folder that contains `path`.
pub fn parent(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if parent != Path::new("") => parent,
        _ => Path::new("."),
    }
}
