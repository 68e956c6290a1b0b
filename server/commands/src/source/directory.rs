//! A directory as a source: one key per file, byte for byte.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use conclave_base::platform::files;
use conclave_shared::limits;
use walkdir::{DirEntry, WalkDir};

use super::collector::{KeyCollector, MAX_SOURCE_KEYS, too_large};
use super::ignored::{GIT, IgnoredPaths};
use super::{SourceValue, invalid};
use crate::tool::{Status, ToolError};

/// In a Kubernetes volume, the visible names lead through this link into a directory `..DATE`.
const VOLUME_LINK: &str = "..data";

pub(super) fn read(path: &Path, keys: &mut KeyCollector<'_>) -> Result<(), ToolError> {
    let link_targets = || [path, &path.join(VOLUME_LINK)].map(|it| it.canonicalize().ok());
    let targets_before = link_targets();
    let root = path
        .canonicalize()
        .map_err(|error| ToolError::reading(path, &error))?;
    let mut ignored = IgnoredPaths::of_source(&root, keys);
    let walk = WalkDir::new(path)
        .follow_links(true)
        .min_depth(1)
        .sort_by_file_name();
    let mut walk = walk.into_iter().filter_entry(|it| !is_left_out(it));
    for count in 0.. {
        let Some(entry) = walk.next() else {
            break;
        };
        if count == MAX_SOURCE_KEYS {
            return Err(invalid(path, &too_large()));
        }
        let entry = match entry {
            // An ignored link may lead nowhere, as an editor's lock does.
            Err(error) if error.path().is_some_and(|it| ignored.has(it)) => continue,
            entry => entry.map_err(|error| walk_error(path, &error))?,
        };
        let file = entry.path();
        let parts = file.strip_prefix(path).unwrap_or(file).iter();
        let name = Vec::from_iter(parts.map(|it| it.as_encoded_bytes())).join(&b'/');
        let is_env = is_env_name(&entry);
        if is_env || (ignored.has(file) && !keys.is_source_folder_in(&name)) {
            if entry.file_type().is_dir() {
                walk.skip_current_dir();
            }
            if is_env {
                keys.spare(&name);
            } else {
                keys.ignore(&name, file);
            }
            continue;
        }
        if entry.path_is_symlink() {
            check_link(file, &root)?;
        }
        if entry.file_type().is_file() {
            let bytes = read_value(file).map_err(|error| ToolError::reading(file, &error))?;
            keys.add(&name, SourceValue::plain(bytes))
                .map_err(|error| invalid(file, &error.into_message()))?;
        } else if !entry.file_type().is_dir() {
            return Err(invalid(
                file,
                "a pipe, socket or device cannot be a key; move it out of the directory",
            ));
        } else if file.join(GIT).exists() {
            ignored.add_below(file, keys);
        }
    }
    // Kubernetes and `mirror` swap a link. The keys could then be a mix of two versions.
    if link_targets() != targets_before {
        let text = format!(
            "`{}` was replaced while it was read; try again",
            path.display()
        );
        return Err(ToolError::new(Status::Busy, text));
    }
    Ok(())
}

fn is_left_out(entry: &DirEntry) -> bool {
    let name = entry.file_name();
    name == GIT
        || files::is_added_by_system(name)
        || (name.as_encoded_bytes().starts_with(b"..")
            && entry.path().with_file_name(VOLUME_LINK).is_symlink())
}

/// Returns true for `.env` and `.env.*`, which a checkout often has beside the files that git tracks.
fn is_env_name(entry: &DirEntry) -> bool {
    let rest = entry.file_name().as_encoded_bytes().strip_prefix(b".env");
    matches!(rest, Some([] | [b'.', ..]))
}

fn check_link(link: &Path, root: &Path) -> Result<(), ToolError> {
    let target = link
        .canonicalize()
        .map_err(|error| ToolError::reading(link, &error))?;
    let problem = match target.strip_prefix(root) {
        Err(_) => "leaves the directory",
        Ok(inside) if inside.iter().any(|part| part == GIT) => "leads into .git",
        Ok(_) => return Ok(()),
    };
    Err(invalid(
        link,
        &format!(
            "the link to `{}` {problem}; remove it, or replace it with a copy",
            target.display()
        ),
    ))
}

/// Reads enough of a file to see whether it is too large.
fn read_value(file: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(file)?
        .take(limits::VALUE_BYTES as u64 + 1)
        .read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn walk_error(source: &Path, error: &walkdir::Error) -> ToolError {
    let path = error.path().unwrap_or(source);
    match error.io_error() {
        None => invalid(path, "the link makes a loop; remove it"),
        Some(cause) if path.is_symlink() => {
            invalid(path, &format!("the link cannot be followed: {cause}"))
        }
        Some(cause) => ToolError::reading(path, cause),
    }
}
