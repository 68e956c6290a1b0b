//! `conclave recover`: creates a one-node cluster with a new identity from a dead member's data
//! directory.

use std::io;
use std::path::{Path, PathBuf};

use clap::Parser;
use conclave_commands::tool::{Report, Status, ToolError};
use conclave_commands::work_folder::WorkFolder;
use conclave_core::storage::{
    DataDirectory, IDENTITY_FILE, Identity, LowerBound, StoppedNode, secured_mark,
};
use conclave_security::security::Secret;

use super::damaged_directory::{self, DamageFlags};
use super::left_source;
use super::new_directory::NewDirectory;
use super::new_node::{NewNode, SecretState, how_to_start, new_member};
use super::restored_tokens;
use super::revisions;
use super::state_report::{directory_error, summary};

/// Creates a new one-node cluster from the data directory of a dead member.
///
/// Use this when a majority of the disks is lost. The member's directory is read in full and never
/// modified. Its last log entries are included even if they may not have been committed. Run
/// --dry-run on every surviving directory first, and pick the one with the highest last entry
/// (term, then index). If this replaces the old cluster, first stop and disable its services, also
/// on machines that are down. Then run conclave reset on each old member, and start it with -join. A
/// reset keeps the folder `multi`; add --without-multi if old multi-master changes must not reach
/// the new cluster.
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

Exit codes: 0 recovered, 64 invalid command line or --tokens is missing, 65 the directory is damaged
or holds nothing, 66 no such directory, 73 the new directory is not empty or cannot be created,
74 disk error, 75 the directory is in use by a node, 78 the clock is wrong."
)]
pub(super) struct Recover {
    /// Data directory of the dead member, or a left-N folder of any node. It is only read.
    #[arg(long, value_name = "DIR")]
    pub(super) data_dir: PathBuf,

    /// Data directory to create. It must be empty or not exist.
    #[arg(long, value_name = "DIR", required_unless_present = "dry_run")]
    pub(super) out: Option<PathBuf>,

    /// Only print what would be recovered, also of a damaged directory.
    #[arg(long)]
    pub(super) dry_run: bool,

    #[command(flatten)]
    damage: DamageFlags,

    #[command(flatten)]
    pub(super) node: NewNode,
}

pub(super) async fn run(options: &Recover, say: fn(&str)) -> Result<Report, ToolError> {
    let dead = DataDirectory::open_stopped(&options.data_dir).map_err(directory_error)?;
    damaged_directory::refuse_reset(&dead)?;
    if ![IDENTITY_FILE, "raft"]
        .iter()
        .any(|it| dead.path().join(it).exists())
    {
        let path = options.data_dir.display();
        let text = format!("`{path}` is not a data directory: it has no node.json");
        return Err(ToolError::new(Status::Data, text));
    }
    let Some(out) = options.out.as_ref().filter(|_| !options.dry_run) else {
        return dry_run(options, &dead, say).await;
    };
    refuse_inside(out, &options.data_dir)?;
    let new = NewDirectory::at(out, &[])?;
    let (mut node, identity) = read(&dead, &new.work, say).await?;
    let is_secured = left_source::is_secured(dead.path());
    node.state.is_secured = is_secured;
    options.damage.check(&node, say)?;
    let token_lines = restored_tokens::apply(options.node.tokens, &mut node.state)?;
    let figures = node.state.figures();
    let found = describe(identity.as_ref(), &node);
    let first = revisions::first(&options.node, &node.state)?;
    let id = identity.as_ref().map(|identity| identity.id);
    let id = id.or_else(|| Some(LowerBound::read(dead.path())?.node_id));
    let before = id
        .and_then(|id| figures.members.get(&id))
        .map(|(member, _)| member);
    let mut requested = options.node.clone();
    requested.id = requested.id.or(identity.map(|identity| identity.name));
    let member = new_member(&requested, before);
    let made = node
        .state
        .found(&new.path(), &member, node.end.voted, first)
        .await
        .map_err(|error| ToolError::writing(out, &error))?;
    let multi = copy_multi(dead.path(), &new.path(), say)?;
    let kept = copy_secret(&left_source::secret_directory(dead.path()), &new.path())?;
    let secret = match kept {
        Some(_) => SecretState::Stored,
        None if is_secured => SecretState::Awaited,
        None => SecretState::Unknown,
    };
    let secured = kept.unwrap_or_default();
    new.publish(say)?;
    Ok(Report::new(format!(
        "{found}{multi}{secured}\n{token_lines}{}new cluster {} of node `{}` (id {}) in `{}`; `{}` is unchanged\n{}",
        revisions::describe(first),
        made.cluster,
        made.name,
        made.id,
        out.display(),
        options.data_dir.display(),
        how_to_start(&member, out, secret)
    )))
}

async fn dry_run(
    options: &Recover,
    dead: &DataDirectory,
    say: fn(&str),
) -> Result<Report, ToolError> {
    let work = WorkFolder::anywhere(dead.path())?;
    let (node, identity) = read(dead, &work, say).await?;
    let found = describe(identity.as_ref(), &node);
    let multi = copy_multi(dead.path(), work.path(), say)?;
    let token_lines = restored_tokens::describe(&node.state);
    let text = format!("{found}{multi}\n{token_lines}nothing was created: --dry-run");
    if let Err(damaged) = options.damage.check(&node, say) {
        // The report ranks this directory among the others.
        super::print(&text);
        return Err(damaged);
    }
    Ok(Report::new(text))
}

async fn read(
    dead: &DataDirectory,
    work: &WorkFolder,
    say: fn(&str),
) -> Result<(StoppedNode, Option<Identity>), ToolError> {
    say(&format!("reading `{}`", dead.path().display()));
    let (mut node, identity) = damaged_directory::read(dead, work).await?;
    if !dead.path().join(IDENTITY_FILE).exists() {
        node.damage.push(format!(
            "`{}` has no {IDENTITY_FILE}",
            dead.path().display()
        ));
    }
    Ok((node, identity))
}

/// Copies the secret, if there is one. Returns a line for the report.
fn copy_secret(from: &Path, to: &Path) -> Result<Option<String>, ToolError> {
    if secured_mark::awaits_secret(from) {
        return Ok(None);
    }
    let damaged = |reason| {
        ToolError::new(
            Status::Data,
            format!("{reason}; replace it with another member's secret"),
        )
    };
    let Some(secret) = Secret::find(None, Some(from), &mut Vec::new()).map_err(damaged)? else {
        return Ok(None);
    };
    secret
        .store_in(to)
        .map_err(|error| ToolError::writing(to, &error))?;
    Ok(Some(format!(
        "\n  secret {} is kept: offline tokens stay valid, and joining nodes need -secret",
        secret.id()
    )))
}

/// Copies the multi-master keys from one data directory to another. Returns a line for the report.
fn copy_multi(from: &Path, to: &Path, say: fn(&str)) -> Result<String, ToolError> {
    match left_source::copy_multi(from, to, say) {
        Ok(state) if state.keys() == 0 => Ok(String::new()),
        Ok(state) => Ok(format!("\n  multi-master keys {}", state.keys())),
        // Damaged multi-master keys must not prevent the recovery of the Raft state.
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Ok(format!(
            "\n  the multi-master keys cannot be read: {error}\n  \
             replace the folder `multi` in the new directory with another member's"
        )),
        Err(error) => Err(ToolError::reading(from, &error)),
    }
}

/// Refuses an output path inside the old directory, which must stay unchanged.
fn refuse_inside(out: &Path, dead: &Path) -> Result<(), ToolError> {
    let absolute = |path: &Path| {
        // The nearest existing ancestor, with symlinks resolved.
        let path = std::path::absolute(path).unwrap_or_else(|_unknown| path.to_owned());
        let there = path.ancestors().find_map(|part| part.canonicalize().ok());
        there.unwrap_or(path)
    };
    match absolute(out).starts_with(absolute(dead)) {
        true => Err(ToolError::new(
            Status::Usage,
            format!(
                "--out `{}` must not be inside --data-dir, which is never modified",
                out.display()
            ),
        )),
        false => Ok(()),
    }
}

fn describe(identity: Option<&Identity>, node: &StoppedNode) -> String {
    let who = identity.map_or_else(
        || "a node without its identity".to_owned(),
        |it| {
            format!(
                "node `{}` (id {}) of cluster {}",
                it.name, it.id, it.cluster
            )
        },
    );
    let figures = &node.state.figures();
    let end = node.end;
    let last = figures.last;
    let from = match end.snapshot {
        0 => "no snapshot".to_owned(),
        index => format!("snapshot up to entry {index}"),
    };
    let known = end.committed.max(end.snapshot).min(last.index);
    let above = last.index - known;
    let suffix = match above {
        0 => "every entry is known to be committed".to_owned(),
        _ => format!(
            "entries {}..={} ({above}) are included, but only entries up to {known} are known to \
             be committed:\n  later ones may never have been acknowledged, or may differ on other \
             members",
            known + 1,
            last.index
        ),
    };
    format!(
        "found {who}: {}\n  {from}, log up to entry {} of \
         term {}, last vote in term {}\n  {suffix}\n  any writes that other members acknowledged \
         after entry {} are missing",
        summary(figures),
        last.index,
        last.term,
        end.voted,
        last.index
    )
}
