//! The command line of `conclave reset`.

use std::path::PathBuf;

use clap::{Command, CommandFactory as _, Parser};

use crate::config::image::is_in_image;

/// Resets a stopped node, so that it joins a cluster as a new member.
///
/// The Raft files move to a folder left-N in the data directory, which recover and backup can read.
/// The secret and the folder `multi` are kept. The node then only joins a cluster, and never founds
/// one. Use this for a node that was removed, is a copy, or belongs to a cluster that was restored
/// or recovered. The node replaces the member of its name once that member is unreachable, so a
/// clone or a retired machine needs a new name: give it --id.
#[derive(Debug, Parser)]
#[command(
    name = "conclave reset",
    bin_name = "conclave reset",
    max_term_width = 100,
    after_help = "\
Examples:
  conclave reset --data-dir ./node2
  conclave -id node2 -haddr localhost:11002 -raddr localhost:12002 -join :11000 ./node2
  conclave reset --data-dir ./node2 --delete left-1
  conclave reset --data-dir ./copy-of-node2 --id node3

Exit codes: 0 done, 64 invalid command line, 65 not a data directory, a newer format, or a copy that
needs --id or --original-gone, 66 no such directory or folder, 74 disk error, 75 the directory is in
use by a node, or the folder may still be needed, 77 root must not change another user's directory."
)]
pub(in crate::cli) struct Reset {
    /// Data directory of the node. In the container image, the default is the node's.
    #[arg(long, value_name = "DIR")]
    pub(super) data_dir: PathBuf,

    /// Name under which the node joins [default: as before]. A copy or clone needs a new name.
    #[arg(long, value_name = "NAME")]
    pub(in crate::cli) id: Option<String>,

    /// The directory is a copy, and its original is stopped and disabled for good. The copy may keep the name,
    /// and replaces the original from any address.
    #[arg(long)]
    pub(super) original_gone: bool,

    /// With --original-gone: only clear the mark of a copy, so that it starts as the member again.
    /// If its data is older than what the original has acknowledged, it must still heal.
    #[arg(long, requires = "original_gone", conflicts_with_all = ["id", "without_multi"])]
    pub(super) keep_data: bool,

    /// Move the folder `multi` to left-N too. Use this if the node's old multi-master changes would
    /// undo a deliberate restore.
    #[arg(long)]
    pub(super) without_multi: bool,

    /// Only delete this left-N folder, given by its name or path. The node may be running.
    #[arg(long, value_name = "FOLDER",
          conflicts_with_all = ["id", "original_gone", "keep_data", "without_multi"])]
    pub(super) delete: Option<PathBuf>,
}

impl Reset {
    /// Returns the command line. Outside the image, a variable that was set for another purpose must
    /// not choose the directory.
    pub(in crate::cli) fn command_here() -> Command {
        if is_in_image() {
            return Self::command().mut_arg("data_dir", |it| it.env("CONCLAVE_DATA_DIR"));
        }
        Self::command()
    }
}
