//! Command lines of the subcommands: `conclave config`, `doctor`, `backup`, `restore`, `recover`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, CommandFactory, FromArgMatches, Parser};
use conclave_shared::ReadLevel;

use super::cli::{Flags, listen, node_name};
use super::layers::{EarlyExit, without_empty_variable};
use super::values::refuse_secret_text;
use super::{Config, ConfigError, CredentialFlags, HostPort, SecretCommand, TokenCommand};

/// First arguments that select a subcommand instead of a data directory.
pub(super) const COMMANDS: [&str; 5] = ["config", "doctor", "backup", "restore", "recover"];

/// Commands that need a subcommand, as in `secret create`. Without one, the word is taken as a data
/// directory, for compatibility with version 0.1.0.
pub(super) const GROUPS: [&str; 2] = ["secret", "token"];

/// What to do instead of running a node.
#[derive(Debug)]
pub enum Tool {
    Doctor { config: Box<Config>, json: bool },
    Backup(BackupFlags),
    Restore(Restore),
    Recover(Recover),
    Secret(SecretCommand),
    Token(TokenCommand),
}

/// Prints the effective configuration from flags, environment and file, in the format that -c
/// reads.
///
/// A comment after each value shows its source. Takes the same flags as a node. Nothing is started
/// or written.
#[derive(Debug, Parser)]
#[command(
    name = "conclave config",
    override_usage = "conclave config [FLAGS] [DATA_DIR]",
    max_term_width = 100,
    after_help = "\
Examples:
  conclave config -c node1.toml
  conclave config -id node1 -join n0:11000 > node1.toml && conclave -c node1.toml

Exit codes: 0 printed, 64 invalid command line, 78 invalid configuration file."
)]
pub(super) struct ConfigFlags {
    #[command(flatten)]
    pub(super) flags: Flags,
}

/// Checks this machine and the configuration for problems that would affect a node.
///
/// Prints one line per check: `ok`, `warn` or `FAIL`, the result, and what to do. Pass the same
/// flags as to the node. Safe to run while the node is running: nothing is changed, and the disk
/// test uses an unnamed temporary file.
#[derive(Debug, Parser)]
#[command(
    name = "conclave doctor",
    override_usage = "conclave doctor [--json] [FLAGS] [DATA_DIR]",
    max_term_width = 100,
    after_help = "\
Examples:
  conclave doctor -c node1.toml
  conclave doctor -id node1 -haddr n1:11000 -raddr n1:12000 -join n0:11000 /var/lib/conclave
  conclave doctor --json ./data | jq '.checks[] | select(.verdict != \"ok\")'

Exit codes: 0 no check failed, 1 a check failed, 64 invalid command line,
78 invalid configuration file."
)]
pub(super) struct DoctorFlags {
    #[command(flatten)]
    pub(super) flags: Flags,

    /// Print one JSON object instead of lines.
    #[arg(long)]
    pub(super) json: bool,
}

/// Saves all keys, locks and request outcomes of a cluster at one revision in a file.
///
/// Reads from a running node over HTTP without interrupting it, or from the data directory of a
/// stopped node. A backup of a running node contains every write acknowledged before it began. The
/// file is verified before it gets its final name, and never overwrites an existing file. Any
/// multi-master keys are saved in FILE.multi; standard output and pipes get everything in one stream.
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

A backup includes only the newest changes of the history. Use conclave restore to restore it.

Exit codes: 0 saved, 64 invalid command line, 65 the data is damaged,
66 no such directory, 69 the node cannot be reached or refuses, 73 the file already exists or
cannot be created, 74 disk error, 75 the directory is in use by a node."
)]
pub struct BackupFlags {
    #[command(flatten)]
    source: BackupSource,

    /// The file to create, a pipe, or `-` for standard output.
    #[arg(long, value_name = "FILE")]
    pub out: PathBuf,

    /// Read level: `consistent`, `default`, or `stale` for the node's local state.
    #[arg(long, value_name = "LEVEL", default_value = "consistent")]
    pub level: ReadLevel,
    #[command(flatten)]
    pub credentials: CredentialFlags,
}

/// Where a backup is taken from.
#[derive(Debug)]
pub enum BackupOrigin<'a> {
    Node(&'a HostPort),
    Directory(&'a PathBuf),
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct BackupSource {
    /// HTTP address of a running node.
    #[arg(long, value_name = "HOST:PORT")]
    from: Option<HostPort>,

    /// Data directory of a stopped node.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
}

impl BackupFlags {
    /// Returns the source of the backup.
    ///
    /// # Panics
    ///
    /// Neither source is set, which the command-line parser rejects.
    #[must_use]
    pub fn source(&self) -> BackupOrigin<'_> {
        match (&self.source.from, &self.source.data_dir) {
            (Some(node), _) => BackupOrigin::Node(node),
            (None, Some(directory)) => BackupOrigin::Directory(directory),
            (None, None) => unreachable!("clap requires --from or --data-dir"),
        }
    }
}

/// Creates a new one-node cluster from a backup.
///
/// The node gets a new identity and the backup's keys, locks and request outcomes. Start it, then
/// join other nodes with empty data directories. It never contacts members of the original cluster,
/// and its revisions and fencing tokens are above all of that cluster.
#[derive(Debug, Parser)]
#[command(
    name = "conclave restore",
    bin_name = "conclave restore",
    max_term_width = 100,
    after_help = "\
Examples:
  conclave restore --in conclave-2026-01-31.snap --out ./node0 --id node0
  conclave -id node0 ./node0
  conclave -id node1 -haddr localhost:11001 -raddr localhost:12001 -join :11000 ./node1

Exit codes: 0 restored, 64 invalid command line, 65 the file is damaged or not a backup,
66 no such file, 73 the directory is not empty or cannot be created, 74 disk error,
78 the clock is wrong."
)]
pub struct Restore {
    /// The backup, a pipe, or `-` for standard input. FILE.multi is restored too, if it exists.
    #[arg(long, value_name = "FILE")]
    pub r#in: PathBuf,

    /// Data directory to create. It must be empty or not exist.
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,

    #[command(flatten)]
    pub node: NewNode,
}

/// Creates a new one-node cluster from the data directory of a dead member.
///
/// Use this when a majority of the disks is lost. The member's directory is read in full and never
/// modified. Its last log entries are included even if they may not have been committed. Run
/// --dry-run on every surviving directory first, and pick the one with the highest last entry
/// (term, then index). The new cluster refuses members of the old one: restart them with empty
/// directories and -join.
#[derive(Debug, Parser)]
#[command(
    name = "conclave recover",
    bin_name = "conclave recover",
    max_term_width = 100,
    after_help = "\
Examples:
  conclave recover --data-dir ./node2 --dry-run
  conclave recover --data-dir ./node2 --out ./node2-new
  conclave -id node2 -haddr localhost:11002 -raddr localhost:12002 ./node2-new

Exit codes: 0 recovered, 64 invalid command line, 65 the directory is damaged or holds nothing,
66 no such directory, 73 the new directory is not empty or cannot be created, 74 disk error,
75 the directory is in use by a node, 78 the clock is wrong."
)]
pub struct Recover {
    /// Data directory of the dead member. It is only read.
    #[arg(long, value_name = "DIR")]
    pub data_dir: PathBuf,

    /// Data directory to create. It must be empty or not exist.
    #[arg(long, value_name = "DIR", required_unless_present = "dry_run")]
    pub out: Option<PathBuf>,

    /// Only print what would be recovered.
    #[arg(long)]
    pub dry_run: bool,

    #[command(flatten)]
    pub node: NewNode,
}

/// The settings of the new cluster and its only node.
#[derive(Debug, Clone, Default, Args)]
pub struct NewNode {
    /// Name of the new node [default: as before, or else its Raft address].
    #[arg(long, value_name = "NAME")]
    pub id: Option<String>,

    /// HTTP address of the new node [default: as before, or else localhost:11000].
    #[arg(long, value_name = "HOST:PORT")]
    pub haddr: Option<HostPort>,

    /// Raft address of the new node [default: as before, or else localhost:12000].
    #[arg(long, value_name = "HOST:PORT")]
    pub raddr: Option<HostPort>,

    /// Continue after the last saved revision, and keep the sessions and tokens of locks. Revisions
    /// and fencing tokens of the lost cluster may then be used a second time.
    #[arg(long)]
    pub keep_revisions: bool,
}

impl NewNode {
    fn check(&self) -> Result<(), ConfigError> {
        if let Some(name) = &self.id {
            node_name(name.clone())?;
        }
        for (flag, bind, address) in [
            ("-haddr", "-hlisten", &self.haddr),
            ("-raddr", "-rlisten", &self.raddr),
        ] {
            if let Some(address) = address {
                listen(flag, bind, address, None)?;
            }
        }
        Ok(())
    }
}

/// Parses the arguments of the subcommand `command`.
pub(super) fn parse(command: &str, arguments: &[OsString]) -> Result<Tool, EarlyExit> {
    let tool = match command {
        "backup" => Tool::Backup(parsed(arguments)?),
        "restore" => Tool::Restore(parsed(arguments)?),
        "secret" => Tool::Secret(parsed(arguments)?),
        "token" => Tool::Token(parsed(arguments)?),
        _ => Tool::Recover(parsed(arguments)?),
    };
    match &tool {
        Tool::Restore(Restore { node, .. }) | Tool::Recover(Recover { node, .. }) => {
            node.check()?
        }
        Tool::Doctor { .. } | Tool::Backup(_) | Tool::Secret(_) | Tool::Token(_) => {}
    }
    Ok(tool)
}

fn parsed<T: CommandFactory + FromArgMatches>(arguments: &[OsString]) -> Result<T, EarlyExit> {
    let command = T::command()
        .mut_args(without_empty_variable)
        .mut_subcommands(|inner| inner.mut_args(without_empty_variable));
    let matches = command.try_get_matches_from(arguments)?;
    let flags = matches.subcommand().map_or(&matches, |(_, inner)| inner);
    refuse_secret_text(flags.try_get_one::<PathBuf>("secret").unwrap_or_default())?;
    Ok(T::from_arg_matches(&matches)?)
}
