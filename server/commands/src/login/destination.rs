//! Where the token of a log-in goes. A file is private, and its readers never see half a token.

use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use conclave_base::platform::files;
use conclave_shared::api::login::LoginGrant;

use crate::output_path::{is_stream, parent};
use crate::say;
use crate::stored_login;
use crate::terminal::print_line;
use crate::tool::{ToolError, cannot_make};

/// The variables that give a command other credentials than the stored token.
const CREDENTIAL_VARIABLES: [&str; 2] = ["CONCLAVE_TOKEN_FILE", "CONCLAVE_SECRET"];

pub(super) enum TokenDestination {
    File(PathBuf),
    StandardOutput,
}

impl TokenDestination {
    /// Checks the file of `--out`, or creates the folder of the stored tokens. A person should not
    /// log in only to learn that the token has no place.
    pub(super) fn prepare(out: Option<PathBuf>, addresses: &str) -> Result<Self, ToolError> {
        let path = match out {
            Some(path) if path == Path::new("-") => return Ok(Self::StandardOutput),
            Some(path) => path,
            None => prepare_store(addresses)?,
        };
        if is_stream(&path) || path.is_dir() {
            let reason = "it is not a regular file; --out - prints the token";
            return Err(cannot_make(&path, reason));
        }
        unfinished(&path).map_err(|error| cannot_make(&path, &files::explain(&path, &error)))?;
        Ok(Self::File(path))
    }

    /// Writes the token, and says whose it is.
    pub(super) fn save(&self, grant: &LoginGrant) -> Result<(), ToolError> {
        match self {
            Self::StandardOutput => print_line(&grant.token)?,
            Self::File(path) => {
                replace(path, &grant.token).map_err(|error| ToolError::writing(path, &error))?;
            }
        }
        say(&format!(
            "logged in as {} for {}, with {}",
            grant.name,
            humantime::format_duration(Duration::from_secs(grant.expires_in)),
            grant.allow.join(" ")
        ));
        Ok(())
    }
}

/// Returns the path of the stored token, whose folder then exists.
#[expect(clippy::disallowed_methods, reason = "this command has no such flags")]
fn prepare_store(addresses: &str) -> Result<PathBuf, ToolError> {
    let path = stored_login::path_for(addresses)?;
    let folder = parent(&path);
    if !folder.is_dir() {
        let created = fs::create_dir_all(folder)
            .and_then(|()| files::set_mode(folder, files::PRIVATE_FOLDER_MODE));
        created.map_err(|error| cannot_make(folder, &files::explain(folder, &error)))?;
    }
    for name in CREDENTIAL_VARIABLES {
        if std::env::var_os(name).is_some_and(|it| !it.is_empty()) {
            say(&format!(
                "warning: {name} is set, so commands will not use the stored token; unset it"
            ));
        }
    }
    Ok(path)
}

/// Creates a private file beside `path`, which is deleted when it is dropped.
fn unfinished(path: &Path) -> io::Result<tempfile::NamedTempFile> {
    tempfile::Builder::new().make_in(parent(path), |name| {
        files::create(name, files::PRIVATE_FILE_MODE)
    })
}

fn replace(path: &Path, token: &str) -> io::Result<()> {
    let mut file = unfinished(path)?;
    writeln!(file, "{token}")?;
    files::sync_shared(file.as_file(), fs::File::sync_all)?;
    files::rename(file.into_temp_path(), path)
}
