//! `conclave restore`: creates a one-node cluster with a new identity from a backup.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use clap::Parser;
use conclave_api::backup_file::{BOTH_PARTS, PADDED, PaddedReader};
use conclave_api::multi::state_file::MultiTotals;
use conclave_api::multi::{self, state_file};
use conclave_commands::tool::{Report, Status, ToolError};
use conclave_core::storage::{FullState, StateSummary};

use super::etcd_snapshot;
use super::new_directory::NewDirectory;
use super::new_node::{NewNode, SecretState, how_to_start, new_member};
use super::output::Tee;
use super::restore_input::{RestoreInput, RestoreReader, is_scheduled};
use super::restored_tokens;
use super::revisions;
use super::state_report::{say_age_and_memory, summary};
use crate::config::image::is_in_image;

/// Creates a new one-node cluster from a backup.
///
/// The node gets a new identity and the backup's keys, locks and request outcomes. Restore on one
/// node only. Start it, then join the other nodes. It never replicates with members of the original
/// cluster, and its revisions and fencing tokens are above all of that cluster. If this replaces the
/// old cluster, first stop and disable its services, also on machines that are down. Then run
/// conclave reset on each old member before it joins. A reset keeps the folder `multi`; add
/// --without-multi if old multi-master changes would undo the restore. A backup has no secret, so
/// the node of a secured cluster starts only with -secret, or with -secure=false.
#[derive(Debug, Parser)]
#[command(
    name = "conclave restore",
    bin_name = "conclave restore",
    max_term_width = 100,
    after_help = "\
Examples:
  conclave restore --in conclave-2026-01-31.snap --dry-run
  conclave restore --in conclave-2026-01-31.snap --out ./node0 --id node0
  conclave restore --in s3://acme/prod/ --out ./node0 --id node0 --tokens keep
  conclave -id node0 ./node0
  conclave -id node1 -haddr localhost:11001 -raddr localhost:12001 -join :11000 ./node1

Exit codes: 0 restored or verified, 64 invalid command line or --tokens is missing, 65 the file is
damaged or not a backup, 66 no such file, bucket or object, 69 the bucket is unavailable,
73 the directory is not empty or cannot be created, 74 disk error, 77 no valid credentials for the
bucket, 78 the clock is wrong."
)]
pub(super) struct Restore {
    /// The backup, a pipe, or `-` for standard input. Also the `s3://` URL of an object, or of a
    /// prefix for its newest backup. If FILE has no multi-master part, FILE.multi is restored too.
    #[arg(long, value_name = "FILE")]
    pub(super) r#in: PathBuf,

    /// Data directory to create. It must be empty or not exist.
    #[arg(long, value_name = "DIR", required_unless_present = "dry_run")]
    out: Option<PathBuf>,

    /// Verify the backup and print what it contains. Writes nothing, and ignores --out.
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    pub(super) node: NewNode,
}

pub(super) async fn run(options: &Restore, say: fn(&str)) -> Result<Report, ToolError> {
    // Fail on an unreadable input before creating anything.
    let mut input = RestoreInput::open(&options.r#in, say)?;
    let (path, second_file) = (input.path.as_path(), input.second_file.as_deref());
    let Some(out) = options.out.as_ref().filter(|_| !options.dry_run) else {
        return dry_run(options, &mut input.reader, (path, second_file), say);
    };
    let new = NewDirectory::at(out, &[path, second_file.unwrap_or(path)])?;
    let multi_copy = new.work.path().join("multi.state");
    let parts = read_parts(&mut input.reader, (path, second_file), |input, path| {
        copy_multi(input, path, &multi_copy)
    });
    let (mut whole, multi) = parts.map_err(|error| input.reader.blame(error))?;
    let token_lines = restored_tokens::apply(options.node.tokens, &mut whole)?;
    let (figures, member) = (whole.figures(), new_member(&options.node, None));
    let first = revisions::first(&options.node, &whole)?;
    let (secret, last_steps) = match whole.is_secured {
        true => (SecretState::Awaited, ""),
        // Versions before 0.9.0 do not record it.
        false => (
            SecretState::Unknown,
            "a backup has no secret: if the cluster was secured, add -secret FILE to both commands, and ",
        ),
    };
    let unwritable = |error| ToolError::writing(out, &error);
    let identity = whole
        .found(&new.path(), &member, 0, first)
        .await
        .map_err(unwritable)?;
    let mut multi_line = String::new();
    if let FoundMultiKeys::In(path, MultiTotals { keys, .. }) = multi {
        multi::restore_folder(&multi_copy, &new.path().join(multi::FOLDER)).map_err(unwritable)?;
        multi_line = format!("restored `{}`: multi-master keys {keys}\n", path.display());
    }
    new.publish(say)?;
    say_contents(&figures, multi, say);
    Ok(Report::new(format!(
        "restored `{}`: {}\n{multi_line}{token_lines}{}new cluster {} of node `{}` (id {}) in `{}`\n{}\n\
         {last_steps}repeat the revocations made since the backup",
        path.display(),
        summary(&figures),
        revisions::describe(first),
        identity.cluster,
        identity.name,
        identity.id,
        out.display(),
        how_to_start(&member, out, secret)
    )))
}

/// Where a backup's multi-master keys are.
#[derive(Debug, Clone, Copy)]
enum FoundMultiKeys<'a> {
    /// The file that has them, with their totals.
    In(&'a Path, MultiTotals),
    /// The part is empty, or the backup is of a kind that never has a second file.
    Absent,
    /// The cluster had none, or the backup's second file is missing.
    Unknown,
}

/// Reads and verifies a backup. `read_multi` consumes the multi-master keys, from either file.
fn read_parts<'a>(
    input: impl Read,
    (path, second_file): (&'a Path, Option<&'a Path>),
    read_multi: impl Fn(&mut dyn Read, &Path) -> Result<MultiTotals, ToolError>,
) -> Result<(FullState, FoundMultiKeys<'a>), ToolError> {
    let mut input = etcd_snapshot::refuse(input, path)?;
    let start = read_start(&mut input, path)?;
    if start.is_empty() {
        let advice = if path == Path::new("-") && is_in_image() {
            "; `docker run` passes its input on only with -i"
        } else {
            ""
        };
        let cause = io::Error::new(io::ErrorKind::UnexpectedEof, format!("it is empty{advice}"));
        return Err(unreadable(path, &cause));
    }
    refuse_compressed(&start, path)?;
    if start != PADDED {
        let (second_file, otherwise) = if is_scheduled(path) {
            (None, FoundMultiKeys::Absent)
        } else {
            (second_file, FoundMultiKeys::Unknown)
        };
        let (whole, multi) = read_unpadded(start, &mut input, (path, second_file), read_multi)?;
        return Ok((whole, multi.unwrap_or(otherwise)));
    }
    let mut backup = PaddedReader::new(input).map_err(|error| unreadable(path, &error))?;
    let start = read_start(&mut backup, path)?;
    let (whole, multi) = read_unpadded(start, &mut backup, (path, None), read_multi)?;
    backup.finish().map_err(|error| unreadable(path, &error))?;
    Ok((whole, multi.unwrap_or(FoundMultiKeys::Absent)))
}

/// Fails for a file that a backup job has compressed, which must not be called damaged.
fn refuse_compressed(start: &[u8], path: &Path) -> Result<(), ToolError> {
    // No backup begins like these: its first record would exceed the largest length.
    const FORMATS: [(&[u8], &str); 5] = [
        (b"\x1f\x8b\x08", "gzip"),
        (b"\x28\xb5\x2f\xfd", "zstd"),
        (b"\xfd7zXZ\0", "xz"),
        (b"BZh", "bzip2"),
        (b"PK\x03\x04", "zip"),
    ];
    let Some((_, format)) = FORMATS.iter().find(|(magic, _)| start.starts_with(magic)) else {
        return Ok(());
    };
    let name = path.display();
    let text = format!("`{name}` is compressed with {format}: unpack it first");
    Err(ToolError::new(Status::Data, text))
}

/// As [`read_parts`], for a backup without padding that continues after `start`.
fn read_unpadded<'a>(
    mut start: Vec<u8>,
    mut input: &mut dyn Read,
    (path, second_file): (&'a Path, Option<&'a Path>),
    read_multi: impl Fn(&mut dyn Read, &Path) -> Result<MultiTotals, ToolError>,
) -> Result<(FullState, Option<FoundMultiKeys<'a>>), ToolError> {
    let mut multi = None;
    if start == BOTH_PARTS {
        start.clear();
        multi = Some(match read_multi(&mut input, path)? {
            MultiTotals { keys: 0, .. } => FoundMultiKeys::Absent,
            totals => FoundMultiKeys::In(path, totals),
        });
    }
    let whole = FullState::of_snapshot(start.chain(input));
    let whole = whole.map_err(|error| unreadable(path, &error))?;
    if let (None, Some(path)) = (multi, second_file) {
        let mut file = File::open(path).map_err(|error| ToolError::reading(path, &error))?;
        multi = Some(FoundMultiKeys::In(path, read_multi(&mut file, path)?));
        state_file::check_end(&mut file, path).map_err(|error| ToolError::reading(path, &error))?;
    }
    Ok((whole, multi))
}

/// Makes every check of a restore that does not concern the new directory.
fn dry_run(
    options: &Restore,
    input: &mut RestoreReader,
    (path, second_file): (&Path, Option<&Path>),
    say: fn(&str),
) -> Result<Report, ToolError> {
    let parts = read_parts(&mut *input, (path, second_file), verify_multi);
    let (whole, multi) = parts.map_err(|error| input.blame(error))?;
    revisions::first(&options.node, &whole)?;
    let figures = whole.figures();
    say_contents(&figures, multi, say);
    let mut multi_line = String::new();
    if let FoundMultiKeys::In(path, MultiTotals { keys, .. }) = multi {
        multi_line = format!("verified `{}`: multi-master keys {keys}\n", path.display());
    }
    let secret_line = match whole.is_secured {
        true => "the cluster was secured: a restored node needs -secret FILE\n",
        false => "",
    };
    let token_lines = restored_tokens::describe(&whole);
    Ok(Report::new(format!(
        "verified `{}`: {}\n{multi_line}{secret_line}{token_lines}dry run: nothing was created",
        path.display(),
        summary(&figures)
    )))
}

fn say_contents(figures: &StateSummary, multi: FoundMultiKeys<'_>, say: fn(&str)) {
    let totals = match multi {
        FoundMultiKeys::In(_, totals) => totals,
        FoundMultiKeys::Absent | FoundMultiKeys::Unknown => MultiTotals::default(),
    };
    say_age_and_memory(figures, totals, say);
    if matches!(multi, FoundMultiKeys::Unknown) {
        say(
            "the backup has no multi-master part. If the cluster had such keys, \
             use --in FILE with FILE.multi beside it",
        );
    }
}

/// Reads and verifies a whole backup, and returns it without its multi-master keys.
pub(super) fn read_replicated_state(input: impl Read, path: &Path) -> Result<FullState, ToolError> {
    Ok(read_parts(input, (path, None), verify_multi)?.0)
}

/// Reads as many bytes as [`BOTH_PARTS`] has.
fn read_start(input: impl Read, path: &Path) -> Result<Vec<u8>, ToolError> {
    let mut start = Vec::new();
    let read = input.take(BOTH_PARTS.len() as u64).read_to_end(&mut start);
    read.map_err(|error| ToolError::reading(path, &error))?;
    Ok(start)
}

fn verify_multi(mut input: &mut dyn Read, path: &Path) -> Result<MultiTotals, ToolError> {
    state_file::verify(&mut input, path).map_err(|error| unreadable(path, &error))
}

/// Verifies and copies the multi-master keys.
fn copy_multi(input: &mut dyn Read, path: &Path, to: &Path) -> Result<MultiTotals, ToolError> {
    let unwritable = |error| ToolError::writing(to, &error);
    let copy = File::create_new(to).map_err(unwritable)?;
    let totals =
        state_file::verify(&mut Tee(input, &copy), path).map_err(|error| match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => unwritable(error),
            _ => ToolError::reading(path, &error),
        })?;
    copy.sync_all().map_err(unwritable)?;
    Ok(totals)
}

fn unreadable(path: &Path, error: &io::Error) -> ToolError {
    match error.kind() {
        io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
            let name = path.display();
            let text = format!("`{name}` is damaged, truncated or not a backup: {error}");
            ToolError::new(Status::Data, text)
        }
        _ => ToolError::reading(path, error),
    }
}
