//! The tokens that `conclave login` stores for later commands: one private file for each `--addr`.
//!
//! A stored token goes only to the addresses that gave it, and to the members that they name.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use clap::ArgMatches;
use conclave_base::platform::IS_WINDOWS;
use sha2::{Digest as _, Sha256};

use super::tool::{Status, ToolError};

/// The ids of the flag that names a command's nodes. A command may use a later id for something else.
const ADDRESS_FLAGS: [&str; 3] = ["addr", "at", "from"];
/// The ids of the flags that give other credentials.
const CREDENTIAL_FLAGS: [&str; 3] = ["token", "secret", "config"];

/// True once this process has read a stored token.
static IS_IN_USE: AtomicBool = AtomicBool::new(false);

/// Returns the folder of the stored tokens, in the user's configuration directory.
#[expect(clippy::disallowed_methods, reason = "these variables are no flags")]
fn folder() -> Option<PathBuf> {
    let variable = if IS_WINDOWS {
        "LOCALAPPDATA"
    } else {
        "XDG_CONFIG_HOME"
    };
    let named = std::env::var_os(variable).map(PathBuf::from);
    let usual = std::env::home_dir().map(|home| home.join(".config"));
    let directory = named.into_iter().chain(usual).find(|it| it.is_absolute())?;
    Some(directory.join("conclave").join("tokens"))
}

/// Returns a file name that depends neither on the order of the addresses, nor on final slashes.
fn file_name(addresses: &str) -> String {
    let words = addresses.split(|c: char| c == ',' || c.is_whitespace());
    let mut words: Vec<_> = words.map(|it| it.trim_end_matches('/')).collect();
    words.retain(|it| !it.is_empty());
    words.sort_unstable();
    format!("{:x}", Sha256::digest(words.join(",")))
}

/// Returns the path of the token for these addresses. The file may be missing.
pub(crate) fn path_for(addresses: &str) -> Result<PathBuf, ToolError> {
    let folder = folder().ok_or_else(|| {
        let text = "this user has no configuration directory: set HOME, or log in with --out FILE";
        ToolError::new(Status::CannotCreate, text)
    })?;
    Ok(folder.join(file_name(addresses)))
}

/// Returns the stored token that a command with these flags uses, if any.
pub fn for_command(flags: &ArgMatches) -> Option<PathBuf> {
    let is_given = |id| flags.try_contains_id(id).unwrap_or_default();
    if CREDENTIAL_FLAGS.into_iter().any(is_given) {
        return None;
    }
    let value = |id| flags.try_get_one::<String>(id).unwrap_or_default();
    let addresses = ADDRESS_FLAGS.into_iter().find_map(value)?;
    path_for(addresses).ok().filter(|path| path.is_file())
}

/// Takes note that a command logs in with the token at `path`.
pub(crate) fn note_use(path: &Path) {
    if folder().is_some_and(|folder| path.starts_with(folder)) {
        IS_IN_USE.store(true, Ordering::Relaxed);
    }
}

/// Returns true if this process logs in with a stored token. Its user has not named that token, so
/// a refusal must.
pub(crate) fn is_in_use() -> bool {
    IS_IN_USE.load(Ordering::Relaxed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_addresses_share_a_file() {
        assert_eq!(file_name("a:1,b:1"), file_name(" b:1, a:1,\r\n"));
        assert_eq!(file_name("https://a/kv/"), file_name("https://a/kv"));
        for other in ["a:1", "a:1,b:2", "a:1,b:1,c:1", "a:1,b:1/kv"] {
            assert_ne!(file_name("a:1,b:1"), file_name(other), "{other}");
        }
    }
}
