//! The only node of the cluster that `restore` or `recover` creates.

use std::path::Path;

use clap::Args;
use conclave_base::util::shell::{flag, quoted_path};
use conclave_core::raft::Member;

use super::parse::COMMANDS;
use super::restored_tokens::TokenChoice;
use crate::config::cli::{listen, node_name};
use crate::config::image::is_in_image;
use crate::config::{ConfigError, HostPort};

/// The settings of the new cluster and its only node.
#[derive(Debug, Clone, Default, Args)]
pub(super) struct NewNode {
    /// Name of the new node [default: as before, or else its Raft address].
    #[arg(long, value_name = "NAME")]
    pub(super) id: Option<String>,

    /// HTTP address of the new node [default: as before, or else localhost:11000].
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) haddr: Option<HostPort>,

    /// Raft address of the new node [default: as before, or else localhost:12000].
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) raddr: Option<HostPort>,

    /// Continue after the last saved revision, and keep the sessions and tokens of locks. Revisions
    /// and fencing tokens of the lost cluster may then be used a second time.
    #[arg(long)]
    pub(super) keep_revisions: bool,

    /// What becomes of recorded tokens. Required if the data has any, and accepted if it has none.
    #[arg(long, value_name = "CHOICE")]
    pub(super) tokens: Option<TokenChoice>,
}

impl NewNode {
    pub(super) fn check(&self) -> Result<(), ConfigError> {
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

/// Returns the new cluster's member. Each field comes from the flags, else the previous member,
/// else the default.
pub(super) fn new_member(requested: &NewNode, before: Option<&Member>) -> Member {
    let address = |requested: &Option<HostPort>, before: Option<&String>, usual: &str| {
        let requested = requested.as_ref().map(ToString::to_string);
        requested
            .or_else(|| before.cloned())
            .unwrap_or_else(|| usual.to_owned())
    };
    let raft = address(
        &requested.raddr,
        before.map(|before| &before.raft),
        "localhost:12000",
    );
    let name = requested.id.clone().or_else(|| Some(before?.name.clone()));
    Member {
        name: name.unwrap_or_else(|| raft.clone()),
        http: address(
            &requested.haddr,
            before.map(|before| &before.http),
            "localhost:11000",
        ),
        raft,
    }
}

/// What a new data directory has of its cluster's secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SecretState {
    /// The cluster is not known to have had one.
    Unknown,
    Stored,
    /// The cluster was secured, so the node refuses to start without a secret or `-secure=false`.
    Awaited,
}

/// Returns the instructions for starting the new cluster, and for the members of the old one. Those
/// may be healthy production, as beside a staging cluster.
pub(super) fn how_to_start(member: &Member, out: &Path, secret: SecretState) -> String {
    const MULTI: &str = "  a reset keeps the folder `multi`, so that unsent multi-master changes reach the \
         new cluster;\n  add --without-multi if such old changes would undo a deliberate restore";
    const FIRST: &str = "if this replaces the old cluster, first stop and disable its services, also on \
         machines that are down";
    const REJOIN: &str = "if this replaces the old cluster, reset each of its other members";
    const AWAITED: &str = "\n  the cluster was secured, so the node starts only with -secret FILE, or \
         with -secure=false for an open copy";
    let Member { name, http, raft } = member;
    let (own_secret, reason, joining_secret) = match secret {
        SecretState::Unknown => ("", "", ""),
        SecretState::Stored => ("", "", " -secret FILE"),
        SecretState::Awaited => (" -secret FILE", AWAITED, " -secret FILE"),
    };
    if is_in_image() {
        return format!(
            "{FIRST}\n\
             start it:   the container of `{name}`, with its usual settings and this volume{reason}\n\
             {REJOIN}, on its volume:   conclave reset\n\
             {MULTI}\n\
             then add nodes:   the other containers, with reset or new volumes"
        );
    }
    // A node refuses a bare directory that is named like a command.
    let is_command = COMMANDS.iter().any(|it| out.as_os_str() == *it);
    let prefix = if is_command { "./" } else { "" };
    format!(
        "{FIRST}\n\
         start it:   conclave {} {} {}{own_secret} {prefix}{}{reason}\n\
         {REJOIN}:   conclave reset --data-dir DIR\n\
         {MULTI}\n\
         then add nodes, with reset or new directories:   conclave -id NAME …{joining_secret} {} DIR",
        flag("-id", name),
        flag("-haddr", http),
        flag("-raddr", raft),
        quoted_path(out),
        flag("-join", http)
    )
}
