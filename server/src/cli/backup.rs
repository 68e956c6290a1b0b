//! `conclave backup`: a node's state as a snapshot, and its multi-master keys as a state file.
//!
//! They are one stream, in a file as in a pipe: [`conclave_api::backup_file::BOTH_PARTS`], the state file, then the
//! snapshot. In that order, a stream that is cut off anywhere is not a valid backup.

use std::path::{Path, PathBuf};

use clap::{Args, Parser};
use conclave_api::multi::MultiState;
use conclave_api::multi::state_file::MultiTotals;
use conclave_commands::credentials::CredentialFlags;
use conclave_commands::output_path::{is_stream, parent};
use conclave_commands::tool::{Report, ToolError, cannot_make};
use conclave_core::storage::StateSummary;
use conclave_security::bucket::BucketUrl;
use conclave_shared::ReadLevel;

use super::backup_source::{BackupOrigin, BackupReader, MultiPart};
use super::damaged_directory::DamageFlags;
use super::from_etcd::EtcdLoginFlags;
use super::output::BackupOutput;
use super::state_report::{say_age_and_memory, summary};

/// Saves all keys, locks and request outcomes of a cluster at one revision in a file.
///
/// Reads from a running node over HTTP without interrupting it, or from the data directory of a
/// stopped node. A backup of a running node contains every write acknowledged before it began. The
/// file is verified before it gets its final name, and never overwrites an existing file. It also
/// has the multi-master keys, and only its owner can read it.
#[derive(Debug, Parser)]
#[command(
    name = "conclave backup",
    bin_name = "conclave backup",
    max_term_width = 100,
    after_help = "\
Examples:
  conclave backup --from localhost:11000 --out conclave-$(date +%F).snap
  conclave backup --from localhost:11000 --level stale --out rescue.snap   (no quorum is left)
  conclave backup --from n0:11000 -token t -cacert ca.pem --out n0.snap    (a secured cluster)
  conclave backup --data-dir ./node0 --out node0.snap                      (the node is stopped)
  conclave backup --from localhost:11000 --out - | ssh vault 'cat > conclave.snap'
  conclave backup --from-etcd e0:2379,e1:2379 --cacert ca.crt --cert c.crt --key c.key --out e.snap

A backup includes only the newest changes of the history. Use conclave restore to restore it.
A node with -backup-dir or -backup-url saves backups by itself.

Exit codes: 0 saved, 64 invalid command line, 65 the data is damaged or beyond a limit,
66 no such directory, 69 the node cannot be reached or refuses, 73 the file already exists or
cannot be created, 74 disk error, 75 the directory is in use by a node,
78 invalid configuration file."
)]
pub(super) struct BackupFlags {
    #[command(flatten)]
    source: BackupSource,

    /// The file to create, a pipe, or `-` for standard output. A terminal is refused.
    #[arg(long, value_name = "FILE")]
    pub(super) out: PathBuf,

    /// Read level: `consistent`, `default`, or `stale` for the node's local state.
    #[arg(long, value_name = "LEVEL", default_value = "consistent")]
    pub(super) level: ReadLevel,
    #[command(flatten)]
    pub(super) damage: DamageFlags,
    #[command(flatten)]
    pub(super) credentials: CredentialFlags,
    #[command(flatten)]
    pub(super) etcd_login: EtcdLoginFlags,
}

#[derive(Debug, Args)]
struct BackupSource {
    /// HTTP address of a running node. Of several, the first that responds is used.
    #[arg(
        long,
        visible_alias = "addr",
        short = 'a',
        env = "CONCLAVE_ADDR",
        value_name = "HOST:PORT",
        required_unless_present_any = ["config", "data_dir", "from_etcd"]
    )]
    from: Option<String>,

    /// Take the address and the secret from a running node's configuration file.
    #[arg(short, long, value_name = "FILE", conflicts_with_all = ["data_dir", "from_etcd"])]
    config: Option<PathBuf>,

    /// Data directory of a stopped node, or a left-N folder of any node.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,

    /// Read the keys and leases of a running etcd, to move them to Conclave. Endpoints, --cacert,
    /// --cert, --key, --user and --password are those of etcdctl, as are these flags' variables.
    #[arg(long, value_name = "ENDPOINTS",
          conflicts_with_all = ["from", "data_dir", "level", "secret", "token"])]
    from_etcd: Option<String>,
}

impl BackupFlags {
    /// Returns the source of the backup.
    ///
    /// # Panics
    ///
    /// No source is set, which the command-line parser rejects.
    #[must_use]
    pub(super) fn source(&self) -> BackupOrigin<'_> {
        if let Some(endpoints) = &self.source.from_etcd {
            return BackupOrigin::Etcd(endpoints);
        }
        match (&self.source.from, &self.source.data_dir) {
            (_, Some(directory)) => BackupOrigin::Directory(directory),
            (Some(node), None) => BackupOrigin::Node(node),
            (None, None) => unreachable!("clap requires a source"),
        }
    }
}

pub(super) async fn run(options: &BackupFlags, say: fn(&str)) -> Result<Report, ToolError> {
    if options.out.to_str().is_some_and(BucketUrl::has_scheme) {
        let reason =
            "this command writes files and pipes; a node saves in a bucket with -backup-url";
        return Err(cannot_make(&options.out, reason));
    }
    let source = BackupReader::open(options, say).await?;
    let path = options.out.as_path();
    let is_aside = is_stream(path);
    let (mut out, beside, name) = if is_aside {
        (BackupOutput::stream(path)?, None, "the backup".to_owned())
    } else {
        let name = format!("`{}`", path.display());
        (BackupOutput::file(path)?, Some(parent(path)), name)
    };
    let (multi, snapshot) = match source.multi(beside).await {
        Ok(Some(part)) => (Ok(part.copy_to(&mut out)?), source.snapshot(beside).await?),
        Ok(None) => {
            // A node that refuses leaves the output empty.
            let snapshot = source.snapshot(beside).await?;
            let empty = MultiPart::Loaded(MultiState::default());
            (Ok(empty.copy_to(&mut out)?), snapshot)
        }
        // Keep the backup of the Raft state even if the multi-master keys cannot be saved.
        Err(failure) => {
            let snapshot = source.snapshot(beside).await?;
            refuse_second_file(path)?;
            (Err(without_multi(&failure)), snapshot)
        }
    };
    let figures = snapshot.copy_to(&mut out)?;
    let mut text = format!("saved {name}: {}", describe(&figures, &out));
    out.publish()?;
    let totals: MultiTotals = multi.as_ref().copied().unwrap_or_default();
    say_age_and_memory(&figures, totals, say);
    if totals.keys > 0 {
        text += &format!("\n  multi-master keys {}", totals.keys);
    }
    multi.inspect_err(|_| say(&text))?;
    Ok(Report {
        is_aside,
        ..Report::new(text)
    })
}

/// Returns the file in which `restore` looks for the keys of a backup without a multi-master part.
pub(super) fn multi_file(backup: &Path) -> PathBuf {
    backup.with_added_extension("multi")
}

/// Fails if `restore` would mistake an old file for the missing part of this backup.
fn refuse_second_file(backup: &Path) -> Result<(), ToolError> {
    let second = multi_file(backup);
    if is_stream(backup) || second.symlink_metadata().is_err() {
        return Ok(());
    }
    let reason = format!(
        "the multi-master keys cannot be saved, and a restore would take the older ones in `{}`; \
         choose another file name",
        second.display()
    );
    Err(cannot_make(backup, &reason))
}

/// Summarises the replicated state and the whole output.
fn describe(figures: &StateSummary, out: &BackupOutput) -> String {
    let (bytes, summary, digest) = (out.bytes, summary(figures), out.digest());
    format!("{bytes} bytes\n  {summary}\n  sha256 {digest}")
}

fn without_multi(failure: &ToolError) -> ToolError {
    let text = format!("the multi-master keys were not saved: {failure}");
    ToolError::new(failure.status, text)
}
