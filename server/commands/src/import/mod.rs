//! `conclave import`: checks the whole input while it turns it into operations in a temporary file,
//! and then sends them in transactions.

mod formats;
mod quotas;
mod transactions;
mod unchanged;

use std::collections::HashSet;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read as _, Seek as _, SeekFrom, Write as _};
use std::iter;
use std::path::PathBuf;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use conclave_base::platform;
use conclave_client::{Conclave, ErrorKind};
use conclave_shared::api::access::RECORD_KEYS;
use conclave_shared::limits;
use conclave_shared::plan::export::{ExportFormat, ImportedKey};
use conclave_shared::plan::source::is_content_type;
use xxhash_rust::xxh3::xxh3_64;

use self::quotas::LineSpan;
use self::transactions::{ImportTransactions, json_of};
use super::connection::{ClusterFlags, GuardFlags};
use super::folders::part_room;
use super::keys::open_input;
use super::terminal::{print_line, progress};
use super::{CommandResult, key_name, say};
use crate::tool::{Status, ToolError};

pub(crate) use self::formats::{USE_APPLY, read, shorten};

pub(crate) const HELP: &str = "\
The whole input is checked first. Then keys are written in transactions of up to 10,000, and
replace existing keys. Keys with a lease and the records of tokens are skipped. Prints the number
of keys.

Examples:
  conclave export app/ | conclave import - --under copy/
  etcdctl get \"\" --prefix -w json | conclave import -
  consul kv export | conclave import -

Exit codes: 0 done, 64 invalid command line, 65 invalid input (nothing was written),
66 no such file, 69 no node or no leader, 74 no space, 75 the outcome is unknown, 77 refused,
78 invalid -c file.";

fn format_parser() -> impl TypedValueParser<Value = ExportFormat> {
    let programs = PossibleValuesParser::new([
        PossibleValue::new("conclave").help("conclave export"),
        PossibleValue::new("etcd").help("etcdctl get \"\" --prefix -w json"),
        PossibleValue::new("consul").help("consul kv export"),
    ]);
    programs.map(|name| match name.as_str() {
        "etcd" => ExportFormat::Etcd,
        "consul" => ExportFormat::Consul,
        _ => ExportFormat::Conclave,
    })
}

#[derive(Debug, Args)]
pub struct ImportFlags {
    /// The export, or - for standard input.
    file: PathBuf,
    /// The program that wrote the export [default: recognised from its content].
    #[arg(long, value_name = "PROGRAM", value_parser = format_parser())]
    from: Option<ExportFormat>,
    /// Put this before every key.
    #[arg(
        long,
        value_name = "PREFIX",
        default_value = "",
        hide_default_value = true
    )]
    under: String,
    /// Remove this from the keys that start with it, such as etcd's leading /.
    #[arg(
        long,
        value_name = "PREFIX",
        default_value = "",
        hide_default_value = true
    )]
    strip_prefix: String,
    /// Accept an input without keys or without values, which is what a failed export leaves.
    #[arg(long)]
    allow_empty: bool,
    /// Do not write the keys that already have this value and type, and no TTL or lease.
    #[arg(long)]
    skip_unchanged: bool,
    /// Only check the input, the token's permissions and the quotas.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    guard: GuardFlags,
    #[command(flatten)]
    connection: ClusterFlags,
}

/// The checked keys. Each line of the file is the operation that stores one.
struct ImportPlan<'a> {
    flags: &'a ImportFlags,
    file: BufWriter<File>,
    failure: Option<io::Error>,
    /// Hashes of all keys. The keys themselves could fill the memory.
    seen: HashSet<u64>,
    /// The first key with a lease, and the number of such keys.
    leased: Option<(String, u64)>,
    /// The number of keys that would be records of tokens.
    token_records: u64,
}

impl ImportPlan<'_> {
    fn name(&mut self, original: &[u8]) -> Result<Vec<u8>, String> {
        let ImportFlags {
            under,
            strip_prefix,
            ..
        } = self.flags;
        let rest = original.strip_prefix(strip_prefix.as_bytes());
        let key = [under.as_bytes(), rest.unwrap_or(original)].concat();
        let problem = if key.is_empty() {
            "would be empty; add a name with --under"
        } else if key.len() > limits::LONG_KEY_BYTES {
            "is longer than 4,096 bytes; shorten it with --strip-prefix"
        } else if self.seen.try_reserve(1).is_err() {
            "is one too many for the memory; split the input"
        } else if !self.seen.insert(xxh3_64(&key)) {
            "would replace an earlier entry of this input"
        } else {
            return Ok(key);
        };
        Err(format!("the key `{}` {problem}", key_name::shown(original)))
    }

    fn add(&mut self, entry: ImportedKey) -> Result<(), String> {
        // The copy would have no holder, and so would stay for ever as a lock or a registered service.
        if entry.has_lease {
            let first = || (key_name::shown(&entry.key), 0);
            self.leased.get_or_insert_with(first).1 += 1;
            return Ok(());
        }
        let key = self.name(&entry.key)?;
        // An export of all keys has them, and a cluster would refuse the whole transaction.
        if key.starts_with(RECORD_KEYS.as_bytes()) {
            self.token_records += 1;
            return Ok(());
        }
        if entry.value.len() > limits::VALUE_BYTES {
            return Err(format!(
                "the value of `{}` has {} bytes; the limit is 1 MiB, and only the etcd API stores larger values",
                key_name::shown(&entry.key),
                entry.value.len()
            ));
        }
        if !entry.content_type.as_deref().is_none_or(is_content_type)
            || entry.ttl_ms > Some(*limits::KEY_TTL_MS.end())
        {
            return Err(format!(
                "the content type or the TTL of `{}` is not valid",
                key_name::shown(&entry.key)
            ));
        }
        let mut put = key_name::operation("put", &key);
        match String::from_utf8(entry.value) {
            Ok(text) => put["value"] = text.into(),
            Err(binary) => put["value_base64"] = BASE64_STANDARD.encode(binary.as_bytes()).into(),
        }
        if let Some(content_type) = entry.content_type {
            put["content_type"] = content_type.into();
        }
        if let Some(ttl) = entry.ttl_ms {
            put["ttl_ms"] = ttl.max(*limits::KEY_TTL_MS.start()).into();
        }
        writeln!(self.file, "{put}").map_err(|error| self.failure.insert(error).to_string())
    }
}

fn no_space(error: &io::Error) -> ToolError {
    ToolError::new(
        Status::Disk,
        format!("cannot use a temporary file; set TMPDIR: {error}"),
    )
}

/// Returns the file of operations, and the number of keys.
fn check(flags: &ImportFlags) -> Result<(File, u64), ToolError> {
    let input = open_input(&flags.file)?;
    let file = tempfile::tempfile().or_else(|_no_folder| platform::memory_file());
    let mut plan = ImportPlan {
        flags,
        file: BufWriter::new(file.map_err(|error| no_space(&error))?),
        failure: None,
        seen: HashSet::new(),
        leased: None,
        token_records: 0,
    };
    let totals = read(input, flags.from, &mut |entry| plan.add(entry));
    let invalid =
        |reason: String| ToolError::new(Status::Data, format!("nothing was imported: {reason}"));
    let totals =
        totals.map_err(|reason| plan.failure.as_ref().map_or(invalid(reason), no_space))?;
    if !flags.allow_empty {
        let empty = |reason: &str| invalid(format!("{reason}, or add --allow-empty"));
        if totals.entries == 0 {
            return Err(empty("the input has no keys; check that the export worked"));
        }
        totals.check_values().map_err(|reason| empty(&reason))?;
    }
    for warning in totals.warnings() {
        say(&format!("warning: {warning}"));
    }
    if let Some((first, count)) = &plan.leased {
        say(&format!(
            "skipped {count} of the keys, such as `{first}`, because they have a lease; for a permanent copy, use `conclave get` and `conclave put`"
        ));
    }
    if plan.token_records > 0 {
        say(&format!(
            "skipped {} of the keys, because only `conclave token` changes the records below `{RECORD_KEYS}`",
            plan.token_records
        ));
    }
    let keys = plan.seen.len() as u64 - plan.token_records;
    let file = plan.file.into_inner();
    Ok((file.map_err(|error| no_space(error.error()))?, keys))
}

/// Reads the operations from their start, in a list for each transaction.
fn transactions(
    mut file: &File,
) -> Result<impl Iterator<Item = Result<Vec<String>, ToolError>>, ToolError> {
    file.rewind().map_err(|error| no_space(&error))?;
    let mut transactions = ImportTransactions::new(BufReader::new(file));
    let lists = iter::repeat_with(move || transactions.take_next().map_err(|it| no_space(&it)));
    Ok(lists.take_while(|list| !list.as_ref().is_ok_and(Vec::is_empty)))
}

fn read_lines(mut file: &File, lines: Vec<LineSpan>) -> Result<Vec<String>, ToolError> {
    let read = |(offset, length): LineSpan| {
        file.seek(SeekFrom::Start(offset))?;
        io::read_to_string(file.take(length as u64))
    };
    let operations: io::Result<_> = lines.into_iter().map(read).collect();
    operations.map_err(|error| no_space(&error))
}

fn nothing_imported(error: impl Into<ToolError>) -> ToolError {
    let failure = error.into();
    ToolError::new(failure.status, format!("nothing was imported: {failure}"))
}

/// Fails if the token may not write every key. The import would stop halfway otherwise.
async fn check_permissions(
    flags: &ImportFlags,
    cluster: &Conclave,
    file: &File,
) -> Result<(), ToolError> {
    for operations in transactions(file)? {
        let transaction = cluster.transaction(json_of(&operations?));
        let Err(error) = transaction.dry_run().send().await else {
            continue;
        };
        // The quotas are judged for the whole import.
        if error.code() == Some("quota_exceeded") {
            continue;
        }
        if flags.dry_run && error.kind() != ErrorKind::Denied {
            say(&format!(
                "warning: the token's permissions were not checked: {error}"
            ));
            break;
        }
        return Err(nothing_imported(error));
    }
    Ok(())
}

async fn write(
    flags: &ImportFlags,
    cluster: &Conclave,
    mut operations: Vec<String>,
) -> conclave_client::Result<()> {
    if flags.skip_unchanged {
        operations = unchanged::leave_out(cluster, &operations).await?;
    }
    if !operations.is_empty() {
        cluster.transaction(json_of(&operations)).send().await?;
    }
    Ok(())
}

pub(crate) async fn run(flags: ImportFlags) -> CommandResult {
    let cluster = flags.guard.apply(flags.connection.open()?);
    let (file, keys) = check(&flags)?;
    if flags.connection.credentials.token.is_some() {
        check_permissions(&flags, &cluster, &file).await?;
    }
    let quotas = match quotas::read(&cluster, keys).await {
        // A dry run also checks an input before its cluster exists.
        Err(error) if flags.dry_run => {
            say(&format!("warning: the quotas were not checked: {error}"));
            Vec::new()
        }
        quotas => quotas.map_err(nothing_imported)?,
    };
    let fitted = quotas::fit(&cluster, quotas, (&file, part_room(&flags.guard)));
    let parts = Box::pin(fitted).await.map_err(nothing_imported)?;
    if !flags.dry_run {
        let lists: Box<dyn Iterator<Item = _> + Send> = match parts {
            Some(parts) => Box::new(parts.into_iter().map(|lines| read_lines(&file, lines))),
            None => Box::new(transactions(&file)?),
        };
        let (bar, mut done) = (progress(keys), 0);
        for operations in lists {
            let operations = operations?;
            let count = operations.len() as u64;
            write(&flags, &cluster, operations).await.map_err(|error| {
                ToolError::after_parts(
                    error,
                    done,
                    &format!("the import ended after {done} of {keys} keys"),
                )
            })?;
            done += count;
            bar.set_position(done);
        }
    }
    print_line(&keys.to_string())?;
    Ok(0)
}
