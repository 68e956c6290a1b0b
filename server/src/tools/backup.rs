//! `conclave backup`: a node's state as a snapshot file, and its multi-master keys in a second
//! file.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use sha2::{Digest, Sha256};

use super::output::{NewDirectory, NewFile};
use super::{Report, Status, ToolError, secret, summary};
use crate::client::{HttpFailure, NodeResponse, ToolClient};
use crate::clock;
use crate::config::{BackupFlags, BackupOrigin, HostPort};
use crate::multi::{self, state_file};
use crate::storage::{DataDirectory, FullState, SnapshotFile};

/// Timeout for the response headers. It is long because the node first builds a snapshot.
const BUILD: Duration = Duration::from_secs(90);
/// Interval between progress messages.
const PROGRESS: Duration = Duration::from_secs(2);

pub(super) async fn run(options: &BackupFlags, say: fn(&str)) -> Result<Report, ToolError> {
    let client = &match options.source() {
        BackupOrigin::Node(_) => secret::client(&options.credentials)?,
        BackupOrigin::Directory(_) => ToolClient(None),
    };
    if options.out == Path::new("-") {
        return to_stdout(options, client, say).await;
    }
    let multi_out = multi_file(&options.out);
    let mut new = NewFile::at(&options.out)?;
    // FILE.multi must not exist, even if there are no multi-master keys to save: `restore` would
    // mistake an old file for part of this backup.
    let mut new_multi = NewFile::at(&multi_out)?;
    let summary = save_snapshot(options, client, &mut new, say).await?;
    let mut text = format!("saved `{}`: {summary}", options.out.display());
    match save_multi(options, client, &mut new_multi, say).await {
        Ok(0) => {}
        Ok(keys) => {
            let digest = digest(&mut new_multi.file);
            let digest = digest.map_err(|error| ToolError::reading(&multi_out, &error))?;
            new_multi.publish()?;
            let name = multi_out.display();
            text += &format!("\nsaved `{name}`: multi-master keys {keys}\n  sha256 {digest}");
        }
        // Keep the backup of the Raft state even if the multi-master keys cannot be saved.
        Err(failure) => {
            new.publish()?;
            say(&text);
            let text = format!("the multi-master keys were not saved: {failure}");
            return Err(ToolError::new(failure.status, text));
        }
    }
    new.publish()?;
    Ok(Report::new(text))
}

/// Returns the name of the file that holds a backup's multi-master keys.
pub(super) fn multi_file(backup: &Path) -> PathBuf {
    backup.with_added_extension("multi")
}

async fn to_stdout(
    options: &BackupFlags,
    client: &ToolClient,
    say: fn(&str),
) -> Result<Report, ToolError> {
    let mut new = NewFile::temporary()?;
    let summary = save_snapshot(options, client, &mut new, say).await?;
    copy_out(&mut new.file).map_err(|error| ToolError::writing(&options.out, &error))?;
    Ok(Report {
        is_aside: true,
        ..Report::new(format!(
            "saved the backup: {summary}\n\
             multi-master keys are not written to standard output; use --out FILE to save them"
        ))
    })
}

/// Saves and verifies the replicated state. Returns a summary of it.
async fn save_snapshot(
    options: &BackupFlags,
    client: &ToolClient,
    new: &mut NewFile,
    say: fn(&str),
) -> Result<String, ToolError> {
    match options.source() {
        BackupOrigin::Node(node) => {
            let path = format!("/api/cluster/snapshot?level={}", options.level);
            download(node, request(client, node, &path).await?, new, say).await?;
        }
        BackupOrigin::Directory(directory) => save(directory, new).await?,
    }
    let file = SnapshotFile::open(new.path()).map_err(|e| ToolError::reading(new.path(), &e))?;
    let figures = file.figures().map_err(|error| {
        let text = format!("the snapshot is incomplete and was discarded: {error}");
        ToolError::new(Status::Data, text)
    })?;
    let digest = digest(&mut new.file).map_err(|error| ToolError::reading(new.path(), &error))?;
    let (bytes, summary) = (file.bytes, summary(&figures));
    Ok(format!("{bytes} bytes\n  {summary}\n  sha256 {digest}"))
}

/// Saves and verifies the multi-master keys. Returns their number.
async fn save_multi(
    options: &BackupFlags,
    client: &ToolClient,
    new: &mut NewFile,
    say: fn(&str),
) -> Result<u64, ToolError> {
    match options.source() {
        BackupOrigin::Node(node) => {
            let answer = request(client, node, "/api/multi/snapshot").await?;
            // Version 0.1.0 has neither the route nor multi-master keys.
            if answer.status == 404 && request(client, node, "/api/multi").await?.status == 404 {
                return Ok(0);
            }
            download(node, answer, new, say).await?;
        }
        BackupOrigin::Directory(directory) => {
            let _locked = DataDirectory::open_stopped(directory)?;
            let scratch = NewDirectory::at(&new.path().with_added_extension("log"))?;
            let state = multi::copy_folder(&directory.join(multi::FOLDER), &scratch.path());
            let state = state.map_err(|error| ToolError::reading(directory, &error))?;
            let written = state_file::write(&new.file, &state);
            written.map_err(|error| ToolError::writing(new.path(), &error))?;
        }
    }
    state_file::verify(new.path()).map_err(|error| ToolError::reading(new.path(), &error))
}

fn no_backup(node: &HostPort, reason: &str) -> ToolError {
    ToolError::new(
        Status::Unavailable,
        format!("cannot back up {node}: {reason}"),
    )
}

async fn request(
    client: &ToolClient,
    node: &HostPort,
    path: &str,
) -> Result<NodeResponse, ToolError> {
    let answer = client.send(node, path, None, BUILD).await;
    answer.map_err(|failure| match failure {
        HttpFailure::Secret(reason) if client.0.is_none() => {
            no_backup(node, &format!("{reason}: {}", secret::HOW_TO_LOG_IN))
        }
        failure => no_backup(node, &failure.to_string()),
    })
}

async fn download(
    node: &HostPort,
    mut answer: NodeResponse,
    new: &mut NewFile,
    say: fn(&str),
) -> Result<(), ToolError> {
    let unavailable = |reason: String| no_backup(node, &reason);
    if answer.status != 200 {
        return Err(unavailable(answer.refusal().await));
    }
    let (mut bytes, mut reported_at) = (0, clock::now());
    let wanted = answer
        .length
        .map_or_else(String::new, |length| format!(" of {length}"));
    while let Some(piece) = answer.next().await.map_err(|error| {
        unavailable(format!(
            "the connection ended after {bytes}{wanted} bytes: {error}"
        ))
    })? {
        new.file
            .write_all(&piece)
            .map_err(|error| ToolError::writing(new.path(), &error))?;
        bytes += piece.len() as u64;
        if clock::since(reported_at) > PROGRESS {
            reported_at = clock::now();
            say(&format!("{bytes}{wanted} bytes"));
        }
    }
    match answer.length {
        Some(length) if length != bytes => Err(unavailable(format!(
            "received {bytes} bytes, expected {length}"
        ))),
        _ => Ok(()),
    }
}

/// Saves the state of a stopped node.
async fn save(directory: &Path, new: &NewFile) -> Result<(), ToolError> {
    let data = DataDirectory::open_stopped(directory)?;
    data.identity(None)?;
    let scratch = NewDirectory::at(&new.path().with_added_extension("log"))?;
    let whole = FullState::of_directory(&data, &scratch.scratch()).await;
    let (whole, _) = whole.map_err(|error| ToolError::reading(directory, &error))?;
    let written = whole.write(&new.file);
    written.map_err(|error| ToolError::writing(new.path(), &error))
}

fn digest(file: &mut File) -> io::Result<String> {
    let mut buffer = vec![0; 1 << 20];
    let mut hasher = Sha256::new();
    file.seek(SeekFrom::Start(0))?;
    loop {
        let read = file.read(&mut buffer)?;
        if read == 0 {
            let bytes = hasher.finalize();
            return Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect());
        }
        hasher.update(&buffer[..read]);
    }
}

fn copy_out(file: &mut File) -> io::Result<()> {
    let mut out = io::stdout().lock();
    file.seek(SeekFrom::Start(0))?;
    io::copy(file, &mut out)?;
    out.flush()
}
