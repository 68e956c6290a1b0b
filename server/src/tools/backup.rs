//! `conclave backup`: a node's state as a snapshot, and its multi-master keys as a state file.
//!
//! They are two files, or one stream: [`BOTH_PARTS`], the state file, then the snapshot. In that
//! order, a stream that is cut off anywhere is not a valid backup. Without multi-master keys, the
//! stream is only the snapshot.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use super::backup_source::BackupReader;
use super::output::{BackupOutput, is_stream, parent};
use super::{Report, ToolError, summary};
use crate::config::BackupFlags;

/// The first bytes of a backup with both key spaces. No snapshot begins with them: they would be a
/// record length far above the limit.
pub(super) const BOTH_PARTS: &[u8] = b"conclave backup 1\n";

pub(super) async fn run(options: &BackupFlags, say: fn(&str)) -> Result<Report, ToolError> {
    let source = BackupReader::open(options, say)?;
    match is_stream(&options.out) {
        true => to_stream(&source, &options.out, say).await,
        false => to_files(&source, &options.out, say).await,
    }
}

/// Returns the name of the file that holds a backup's multi-master keys.
pub(super) fn multi_file(backup: &Path) -> PathBuf {
    backup.with_added_extension("multi")
}

async fn to_files(
    source: &BackupReader<'_>,
    path: &Path,
    say: fn(&str),
) -> Result<Report, ToolError> {
    let multi_path = multi_file(path);
    let mut out = BackupOutput::file(path, source.is_secured())?;
    // FILE.multi must not exist, even if there are no multi-master keys to save: `restore` would
    // mistake an old file for part of this backup.
    let mut multi_out = BackupOutput::file(&multi_path, source.is_secured())?;
    let beside = Some(parent(path));
    let mut text = format!("saved `{}`: ", path.display());
    text += &save_snapshot(source, &mut out, beside).await?;
    let saved = match source.multi(beside).await {
        Ok(Some(part)) => part.copy_to(&mut multi_out),
        Ok(None) => Ok(0),
        Err(failure) => Err(failure),
    };
    match saved {
        Ok(0) => {}
        Ok(keys) => {
            let (name, digest) = (multi_path.display(), multi_out.digest());
            multi_out.publish()?;
            text += &format!("\nsaved `{name}`: multi-master keys {keys}\n  sha256 {digest}");
        }
        // Keep the backup of the Raft state even if the multi-master keys cannot be saved.
        Err(failure) => {
            out.publish()?;
            say(&text);
            return Err(without_multi(&failure));
        }
    }
    out.publish()?;
    Ok(Report::new(text))
}

async fn to_stream(
    source: &BackupReader<'_>,
    path: &Path,
    say: fn(&str),
) -> Result<Report, ToolError> {
    let mut out = BackupOutput::stream(path, source.is_secured())?;
    let (mut multi_line, mut failure) = (String::new(), None);
    match source.multi(None).await {
        Ok(Some(part)) => {
            let written = out.write_all(BOTH_PARTS);
            written.map_err(|error| ToolError::writing(path, &error))?;
            multi_line = format!("\n  multi-master keys {}", part.copy_to(&mut out)?);
        }
        Ok(None) => {}
        Err(error) => failure = Some(without_multi(&error)),
    }
    let summary = save_snapshot(source, &mut out, None).await?;
    out.publish()?;
    let text = format!("saved the backup: {summary}{multi_line}");
    match failure {
        None => Ok(Report {
            is_aside: true,
            ..Report::new(text)
        }),
        Some(failure) => {
            say(&text);
            Err(failure)
        }
    }
}

/// Saves and verifies the replicated state. Returns a summary of the whole output.
async fn save_snapshot(
    source: &BackupReader<'_>,
    out: &mut BackupOutput,
    beside: Option<&Path>,
) -> Result<String, ToolError> {
    let summary = summary(&source.copy_snapshot(out, beside).await?);
    let (bytes, digest) = (out.bytes, out.digest());
    Ok(format!("{bytes} bytes\n  {summary}\n  sha256 {digest}"))
}

fn without_multi(failure: &ToolError) -> ToolError {
    let text = format!("the multi-master keys were not saved: {failure}");
    ToolError::new(failure.status, text)
}
