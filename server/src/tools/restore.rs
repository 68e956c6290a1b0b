//! `conclave restore`: creates a one-node cluster with a new identity from a snapshot file.

use std::io;
use std::path::Path;

use super::backup::multi_file;
use super::output::NewDirectory;
use super::{Report, Status, ToolError, how_to_start, new_member, summary};
use crate::config::Restore;
use crate::multi::{self, state_file};
use crate::storage::{FullState, SnapshotFile};

pub(super) async fn run(options: &Restore, say: fn(&str)) -> Result<Report, ToolError> {
    let from_stdin = options.r#in == Path::new("-");
    // Fail on an unreadable file before creating anything.
    if !from_stdin {
        open(&options.r#in)?;
    }
    let new = NewDirectory::at(&options.out)?;
    let file = if from_stdin {
        let spool = new.scratch().join("stdin");
        let mut out =
            std::fs::File::create_new(&spool).map_err(|e| ToolError::writing(&spool, &e))?;
        io::copy(&mut io::stdin().lock(), &mut out).map_err(|e| ToolError::writing(&spool, &e))?;
        open(&spool)?
    } else {
        open(&options.r#in)?
    };
    say(&format!("reading {} bytes", file.bytes));
    let whole = FullState::of_snapshot(&file).map_err(|error| match error.kind() {
        io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
            let name = options.r#in.display();
            // Strip the file name from the inner error: the message below already has it.
            let error = error.to_string();
            let reason = error
                .rsplit_once("`: ")
                .map_or(&*error, |(_, reason)| reason);
            let text = format!("`{name}` is damaged, truncated or not a backup: {reason}");
            ToolError::new(Status::Data, text)
        }
        _ => ToolError::reading(&options.r#in, &error),
    })?;
    let figures = whole.figures();
    let member = new_member(&options.node, None);
    let identity = whole
        .found(&new.path(), &member, 0)
        .await
        .map_err(|error| ToolError::writing(&options.out, &error))?;
    let multi = match from_stdin {
        true => "multi-master keys are not read from standard input; use --in FILE\n".to_owned(),
        false => restore_multi(&multi_file(&options.r#in), &new.path())?,
    };
    new.publish()?;
    Ok(Report::new(format!(
        "restored `{}`: {}\n{multi}new cluster {} of node `{}` (id {}) in `{}`\n{}\n\
         a backup has no secret: if the cluster was secured, add -secret FILE to both commands, \
         and repeat the revocations made since the backup",
        options.r#in.display(),
        summary(&figures),
        identity.cluster,
        identity.name,
        identity.id,
        options.out.display(),
        how_to_start(&member, &options.out)
    )))
}

/// Restores the multi-master keys, if the backup has any. Returns a line for the report.
fn restore_multi(file: &Path, directory: &Path) -> Result<String, ToolError> {
    let keys = match state_file::verify(file) {
        Ok(keys) => keys,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(String::new()),
        Err(error) => return Err(ToolError::reading(file, &error)),
    };
    let restored = multi::restore_folder(file, &directory.join(multi::FOLDER));
    restored.map_err(|error| ToolError::writing(directory, &error))?;
    Ok(format!(
        "restored `{}`: multi-master keys {keys}\n",
        file.display()
    ))
}

fn open(path: &Path) -> Result<SnapshotFile, ToolError> {
    SnapshotFile::open(path).map_err(|error| ToolError::reading(path, &error))
}
