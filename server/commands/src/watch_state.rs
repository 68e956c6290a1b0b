//! The state file of `conclave watch`. It holds one revision. `FILE.cluster` beside it holds the id of
//! the cluster that the revision is from.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use conclave_base::platform::files;
use conclave_shared::text::decode;

use crate::tool::{Status, ToolError};

/// The point after which a watch continues.
#[derive(Debug)]
pub(crate) struct SavedPoint {
    pub(crate) revision: u64,
    pub(crate) cluster: Option<String>,
}

impl SavedPoint {
    pub(crate) fn read(path: &Path) -> Result<Option<Self>, ToolError> {
        let Some(text) = read_line(path)? else {
            return Ok(None);
        };
        let revision = text.parse().map_err(|_no_number| {
            let text = format!(
                "`{}` is not a state file: it must hold one revision",
                path.display()
            );
            ToolError::new(Status::Data, text)
        })?;
        let cluster = read_line(&path.with_added_extension("cluster"))?;
        Ok(Some(Self { revision, cluster }))
    }

    /// Writes the revision first: a crash between the two files then causes a reset, and no gap.
    pub(crate) fn save(&self, path: &Path) -> Result<(), ToolError> {
        write_line(path, &self.revision.to_string())?;
        let path = path.with_added_extension("cluster");
        match &self.cluster {
            Some(id) if read_line(&path)? != self.cluster => write_line(&path, id),
            _ => Ok(()),
        }
    }
}

/// Returns `None` for a missing or empty file.
fn read_line(path: &Path) -> Result<Option<String>, ToolError> {
    let bytes = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read.map_err(|error| ToolError::reading(path, &error))?,
    };
    let text = decode(&bytes).map_err(|error| {
        let text = format!("`{}` is not a state file: {}", path.display(), error.fault);
        ToolError::new(
            Status::Data,
            text + "; name another file, or delete this one",
        )
    })?;
    Ok(Some(text.trim().to_owned()).filter(|it| !it.is_empty()))
}

fn write_line(path: &Path, text: &str) -> Result<(), ToolError> {
    let unfinished = path.with_added_extension("unfinished");
    let saved = File::create(&unfinished).and_then(|mut file| {
        writeln!(file, "{text}")?;
        file.sync_data()?;
        files::rename(&unfinished, path)
    });
    saved.map_err(|error| ToolError::writing(path, &error))
}
