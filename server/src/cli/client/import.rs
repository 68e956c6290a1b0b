//! `conclave import`: checks the whole input while it turns it into transactions in a temporary file,
//! and then sends them.

use std::collections::{BTreeMap, HashSet};
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Seek as _, Write as _};
use std::path::PathBuf;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use clap::Args;
use conclave_client::Conclave;
use conclave_shared::api::txn::Operation;
use conclave_shared::limits;
use xxhash_rust::xxh3::xxh3_64;

use super::connection::{ClusterFlags, GuardFlags};
use super::import_formats::{self, ExportFormat, ImportedKey};
use super::keys::open_input;
use super::terminal::{print_line, progress};
use super::{CommandResult, data_format, say};
use crate::cli::tool::{Status, ToolError};
use crate::platform;

pub(super) const HELP: &str = "\
The whole input is checked first. Then keys are written in transactions of up to 128, and replace
existing keys. Prints the number of keys. Keys that start with / need data format 4: see
conclave format.

Examples:
  conclave export app/ | conclave import - --under copy/
  etcdctl get \"\" --prefix -w json | conclave import -
  consul kv export | conclave import -

Exit codes: 0 done, 64 invalid command line, 65 invalid input (nothing was written), 66 no such file,
69 no node or no leader, 74 no space, 75 the outcome is unknown, 77 refused.";

/// Size of a transaction's JSON at which it is complete. One more key still fits in a request.
const TRANSACTION_BYTES: usize = 1 << 20;

#[derive(Debug, Args)]
pub(in crate::cli) struct ImportFlags {
    /// The export, or - for standard input.
    file: PathBuf,
    /// The program that wrote the export [default: recognised from its content].
    #[arg(long, value_name = "PROGRAM")]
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
    /// Only check the input.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    guard: GuardFlags,
    #[command(flatten)]
    connection: ClusterFlags,
}

/// The checked keys. Each line of the file has a number of keys, a space, and their transaction.
struct ImportPlan<'a> {
    flags: &'a ImportFlags,
    file: BufWriter<File>,
    failure: Option<io::Error>,
    /// The operations of the next line, and their size.
    operations: (Vec<String>, usize),
    /// Hashes of all keys. The keys themselves could fill the memory.
    seen: HashSet<u64>,
    losses: BTreeMap<&'static str, u64>,
    /// The first key that starts with `/`.
    with_slash: Option<String>,
}

impl ImportPlan<'_> {
    fn name(&mut self, original: &str) -> Result<String, String> {
        let ImportFlags {
            under,
            strip_prefix,
            ..
        } = self.flags;
        let key = format!(
            "{under}{}",
            original.strip_prefix(strip_prefix).unwrap_or(original)
        );
        let problem = if key.is_empty() {
            "would be empty; add a name with --under"
        } else if key.len() > limits::KEY_BYTES {
            "is longer than 1,024 bytes; shorten it with --strip-prefix"
        } else if !self.seen.insert(xxh3_64(key.as_bytes())) {
            "would replace an earlier entry of this input"
        } else {
            if key.starts_with('/') {
                self.with_slash.get_or_insert_with(|| key.clone());
            }
            return Ok(key);
        };
        Err(format!("the key `{original}` {problem}"))
    }

    fn add(&mut self, entry: ImportedKey) -> Result<(), String> {
        let key = self.name(&entry.key)?;
        let is_type = |text: &String| {
            (1..=limits::CONTENT_TYPE_BYTES).contains(&text.len())
                && text.bytes().all(|it| (32..127).contains(&it))
        };
        if entry.value.len() > limits::VALUE_BYTES {
            return Err(format!(
                "the value of `{}` has {} bytes; the limit is 1 MiB, and only the etcd API stores larger values",
                entry.key,
                entry.value.len()
            ));
        }
        if !entry.content_type.iter().all(is_type) || entry.ttl_ms > Some(*limits::KEY_TTL_MS.end())
        {
            return Err(format!(
                "the content type or the TTL of `{}` is not valid",
                entry.key
            ));
        }
        if let Some(loss) = entry.loses {
            *self.losses.entry(loss).or_default() += 1;
        }
        let (value, value_base64) = match String::from_utf8(entry.value) {
            Ok(text) => (Some(text), None),
            Err(binary) => (None, Some(BASE64_STANDARD.encode(binary.as_bytes()))),
        };
        let put = Operation::Put {
            key,
            value,
            value_base64,
            content_type: entry.content_type,
            ttl_ms: entry.ttl_ms.map(|ttl| ttl.max(*limits::KEY_TTL_MS.start())),
            lease: None,
            prev: false,
        };
        let json = serde_json::to_string(&put).map_err(|error| error.to_string())?;
        self.operations.1 += json.len();
        self.operations.0.push(json);
        if self.operations.0.len() == limits::OPS_PER_REQUEST
            || self.operations.1 >= TRANSACTION_BYTES
        {
            self.end_line()
                .map_err(|error| self.failure.insert(error).to_string())?;
        }
        Ok(())
    }

    fn end_line(&mut self) -> io::Result<()> {
        match std::mem::take(&mut self.operations).0 {
            operations if operations.is_empty() => Ok(()),
            operations => writeln!(
                self.file,
                "{} {{\"then\":[{}]}}",
                operations.len(),
                operations.join(",")
            ),
        }
    }

    fn into_file(mut self) -> io::Result<File> {
        self.end_line()?;
        let mut file = self.file.into_inner()?;
        file.rewind().map(|()| file)
    }
}

fn no_space(error: &io::Error) -> ToolError {
    ToolError::new(
        Status::Disk,
        format!("cannot use a temporary file; set TMPDIR: {error}"),
    )
}

/// Fails unless the cluster can store `key`, which starts with `/`. The switch is left to the user,
/// because it is final.
async fn check_data_format(cluster: &Conclave, key: &str) -> Result<(), ToolError> {
    let format = data_format::current(cluster).await?;
    if format >= data_format::WITH_LEADING_SLASHES {
        return Ok(());
    }
    let text = format!(
        "nothing was imported: the key `{key}` starts with `/`, which needs data format 4, and the \
         cluster has format {format}; switch with `conclave format 4`, which cannot be undone, or \
         remove the slash with --strip-prefix /"
    );
    Err(ToolError::new(Status::Data, text))
}

/// Returns the file of transactions, and the number of keys.
async fn check(flags: &ImportFlags, cluster: &Conclave) -> Result<(File, u64), ToolError> {
    let input = open_input(&flags.file)?;
    let file = tempfile::tempfile().or_else(|_no_folder| platform::memory_file());
    let mut plan = ImportPlan {
        flags,
        file: BufWriter::new(file.map_err(|error| no_space(&error))?),
        failure: None,
        operations: (Vec::new(), 0),
        seen: HashSet::new(),
        losses: BTreeMap::new(),
        with_slash: None,
    };
    if let Err(reason) = import_formats::read(input, flags.from, &mut |entry| plan.add(entry)) {
        let invalid = ToolError::new(Status::Data, format!("nothing was imported: {reason}"));
        return Err(plan.failure.as_ref().map_or(invalid, no_space));
    }
    if let Some(key) = &plan.with_slash {
        check_data_format(cluster, key).await?;
    }
    for (loss, count) in &plan.losses {
        say(&format!("warning: {count} of the keys lose {loss}"));
    }
    let keys = plan.seen.len() as u64;
    Ok((plan.into_file().map_err(|error| no_space(&error))?, keys))
}

pub(super) async fn run(flags: ImportFlags) -> CommandResult {
    let cluster = flags.guard.apply(flags.connection.open()?);
    let (file, keys) = check(&flags, &cluster).await?;
    if !flags.dry_run {
        let (bar, mut done) = (progress(keys), 0);
        for line in BufReader::new(file).lines() {
            let line = line.map_err(|error| no_space(&error))?;
            let (count, transaction) = line.split_once(' ').unwrap_or_default();
            if let Err(error) = cluster.transaction(transaction.to_owned()).send().await {
                let text = format!(
                    "the import ended after {done} of {keys} keys, and can be run again: {error}"
                );
                // Only the first transaction can fail with nothing changed.
                return Err(match ToolError::from(error).status {
                    Status::Unavailable if done > 0 => ToolError::new(Status::Busy, text),
                    status => ToolError::new(status, text),
                });
            }
            done += count.parse().unwrap_or(0);
            bar.set_position(done);
        }
    }
    print_line(&keys.to_string())?;
    Ok(0)
}
