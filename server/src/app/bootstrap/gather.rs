//! Bootstrap with `-cluster` or `-discover`: an empty node polls the other nodes until it becomes a
//! member.

use std::time::Duration;

use anyhow::Context as _;

use super::candidates::{Candidates, PollRound};
use super::identity::save_identity;
use super::invitation::{self, NotJoined};
use super::join::JoinOptions;
use crate::app::parts::NodeParts;
use crate::app::running::{RunningNode, start};
use crate::config::{FormationMode, HostPort};
use crate::formation::{Founding, Group, SeekerState, SeekerStep, normalised};
use crate::raft::Member;
use crate::runtime;
use crate::state::{FIRST_FORMAT, HIGHEST_FORMAT};
use crate::storage::{Formation, Identity, Storage};

/// Pause between polling rounds.
const PAUSE: Duration = Duration::from_millis(250);
/// Timeout of one join attempt, after which polling resumes.
const TRY: Duration = Duration::from_secs(5);
/// The reason given to peers that connect, or try to add this node, during bootstrap.
const NOT_JOINABLE: &str = "it was started with -cluster or -discover and has no cluster yet; \
                            to add it by hand, start it with -join instead";

fn candidates<'a>(parts: &'a NodeParts<'_>) -> Candidates<'a> {
    match (&parts.config.forming, parts.discovery) {
        (FormationMode::List(list), _) => {
            let own = normalised(&parts.config.http.to_string());
            let others = list
                .iter()
                .filter(|one| normalised(&one.to_string()) != own);
            Candidates::List {
                others: others.cloned().collect(),
                learnt: std::collections::BTreeMap::new(),
            }
        }
        (_, Some(discovery)) => Candidates::Found(discovery),
        // Multicast DNS is unavailable, which was logged at the start.
        (_, None) => Candidates::List {
            others: Vec::new(),
            learnt: std::collections::BTreeMap::new(),
        },
    }
}

/// Polls the other nodes until this node is a member. Returns `None` if a join has failed after its
/// invitation, which consumes the storage.
///
/// # Errors
///
/// The disk fails, or the node cannot start.
pub(super) async fn gather(
    parts: &NodeParts<'_>,
    group: Group,
    kept: Option<SeekerState>,
    storage: Storage,
) -> anyhow::Result<Option<RunningNode>> {
    let path = parts.directory.map(|directory| directory.path().to_owned());
    // Founders before 0.4.0 name no format. After a restart of this node their cluster may be weeks
    // old, and must keep its format.
    let fallback_format = if kept.is_some() {
        FIRST_FORMAT
    } else {
        parts.config.initial_format
    };
    let sought = parts
        .presence
        .seek(group, parts.config.initial_format, kept, path)
        .await;
    sought.context("cannot write to the data directory")?;
    parts.peers.wait(NOT_JOINABLE);
    let mut candidates = candidates(parts);
    let mut last = String::new();
    loop {
        let Some((question, kept)) = parts.presence.question() else {
            anyhow::bail!("this node unexpectedly became a member during bootstrap");
        };
        let PollRound { replies, problems } = candidates
            .ask(&question, &kept, parts.config.security.as_ref())
            .await;
        let step = parts.presence.decide(replies).await;
        match step.context("cannot write to the data directory")? {
            SeekerStep::Again => continue,
            SeekerStep::Wait(text) => report_waiting(parts, &mut last, &text, &problems),
            SeekerStep::Found(founding) | SeekerStep::Adopt(founding) => {
                let format = founding.format.unwrap_or(fallback_format);
                return found(parts, storage, &kept, founding, format)
                    .await
                    .map(Some);
            }
            SeekerStep::Join(members) => {
                let own = Some(kept.directory);
                match invitation::join(
                    parts,
                    &storage,
                    JoinOptions::new(&targets(&members), TRY),
                    own,
                )
                .await
                {
                    Ok(started) => return Ok(Some(started)),
                    Err(failed) => {
                        let text = format!("cannot join yet: {failed}");
                        report_waiting(parts, &mut last, &text, &problems);
                        if !matches!(failed, NotJoined::Uninvited(_)) {
                            return Ok(None);
                        }
                    }
                }
                parts.presence.seek_again();
                parts.peers.wait(NOT_JOINABLE);
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Starts this node as a founding member of a cluster that is to have `format`.
async fn found(
    parts: &NodeParts<'_>,
    storage: Storage,
    kept: &SeekerState,
    founding: Founding,
    format: u8,
) -> anyhow::Result<RunningNode> {
    let identity = identity(parts, kept, founding)?;
    save_identity(parts.directory, &identity)?;
    parts.presence.member(&identity);
    let mut started = start(parts, storage, identity).await?;
    if format > FIRST_FORMAT {
        let raising = started.node.clone().raise_format_after_founding();
        started.tasks.push(runtime::spawn(raising));
    }
    Ok(started)
}

/// Reports what this node is waiting for in the log and over HTTP, if it has changed.
fn report_waiting(parts: &NodeParts<'_>, last: &mut String, text: &str, problems: &[String]) {
    let text = match problems {
        [] => text.to_owned(),
        problems => format!("{text}; waiting for: {}", problems.join("; ")),
    };
    if text != *last {
        tracing::info!("no cluster yet: {text}");
        parts.gateway.set_starting(text.clone());
        *last = text;
    }
}

fn targets(members: &[Member]) -> Vec<HostPort> {
    let targets = members.iter().filter_map(|member| member.http.parse().ok());
    targets.collect()
}

fn identity(
    parts: &NodeParts<'_>,
    kept: &SeekerState,
    founding: Founding,
) -> anyhow::Result<Identity> {
    let founder = founding.founder(kept.directory);
    let id = founder.context("this node is not a founding member")?.id;
    let names: Vec<_> = founding
        .founders
        .iter()
        .map(|f| f.member.name.as_str())
        .collect();
    tracing::info!(
        cluster = %founding.cluster,
        "forming cluster {} with members {}", founding.cluster, names.join(", ")
    );
    Ok(Identity {
        format: founding
            .format
            .unwrap_or(FIRST_FORMAT)
            .clamp(FIRST_FORMAT, HIGHEST_FORMAT),
        cluster: founding.cluster,
        id,
        name: parts.config.name.clone(),
        formation: Formation::Formed,
        directory: Some(kept.directory),
        founding: Some(founding),
        unconfirmed: false,
    })
}
