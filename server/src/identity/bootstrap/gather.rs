//! Bootstrap with `-cluster` or `-discover`: an empty node polls the other nodes until it becomes a
//! member.

use std::time::Duration;

use anyhow::Context as _;
use conclave_base::runtime::clock;
use conclave_core::formation::{Founding, Group, SeekerState, SeekerStep, normalised};
use conclave_core::node::Reason;
use conclave_core::raft::Member;
use conclave_core::storage::{Formation, Identity, Storage};
use conclave_shared::api::cause::Cause;
use conclave_state::CLUSTER_FORMAT;

use super::candidates::{Candidates, PollRound};
use super::identity::save_identity;
use super::invitation::{self, NotJoined};
use super::join::JoinOptions;
use super::presence::FoundingRole;
use crate::config::{AddressOrigin, FormationMode, HostPort};
use crate::discovery::Advert;
use crate::identity::parts::NodeParts;
use crate::running::RunningNode;

/// Pause between polling rounds.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a node with `-discover` listens for an existing cluster before it may form one.
const DISCOVERY_WAIT: Duration = Duration::from_secs(2);
/// The same with `-expect 1`, while a discovered node is starting or does not answer.
const LONG_DISCOVERY_WAIT: Duration = Duration::from_secs(10);
/// Timeout of one join attempt, after which polling resumes.
const JOIN_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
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
    role: FoundingRole,
    storage: Storage,
) -> anyhow::Result<Option<RunningNode>> {
    let path = parts.directory.map(|directory| directory.path().to_owned());
    let sought = parts.presence.seek((group, role), kept, path).await;
    sought.context("cannot write to the data directory")?;
    parts.peers.wait(Reason::new(Cause::Joining, NOT_JOINABLE));
    let mut candidates = candidates(parts);
    let mut last = String::new();
    let mut listening_since = clock::now();
    loop {
        let Some((question, kept)) = parts.presence.question() else {
            anyhow::bail!("this node unexpectedly became a member during bootstrap");
        };
        let round = candidates.ask(&question, &kept, parts.config).await;
        if round.has_member() {
            listening_since = clock::now();
        } else if let Some(text) = reason_to_listen(parts, &round, clock::since(listening_since)) {
            report_waiting(parts, &mut last, &text, &round.problems);
            tokio::time::sleep(POLL_INTERVAL).await;
            continue;
        }
        let PollRound { replies, problems } = round;
        let step = parts.presence.decide(replies).await;
        match step.context("cannot write to the data directory")? {
            SeekerStep::Again => continue,
            SeekerStep::Wait(text) => report_waiting(parts, &mut last, &text, &problems),
            SeekerStep::Found(founding) | SeekerStep::Adopt(founding) => {
                return found(parts, storage, &kept, founding).await.map(Some);
            }
            SeekerStep::Join(members) => {
                let own = Some(kept.directory);
                let targets = targets(&members);
                let through = JoinOptions::new(&targets, JOIN_ATTEMPT_TIMEOUT);
                match invitation::join(parts, &storage, through, own).await {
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
                parts.peers.wait(Reason::new(Cause::Joining, NOT_JOINABLE));
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns why a node with `-discover` must not form a cluster yet, after `silence` without a member's answer.
fn reason_to_listen(parts: &NodeParts<'_>, round: &PollRound, silence: Duration) -> Option<String> {
    let adverts = parts.discovery?.found();
    let founds_alone = parts.config.forming == FormationMode::Discover { expect: 1 };
    // Clusters on the loopback of two machines do not concern each other.
    let is_unrelated = |it: &Advert| {
        parts.config.raft.is_loopback()
            && it.raddr.parse().is_ok_and(|it: HostPort| it.is_loopback())
    };
    let member = adverts
        .iter()
        .find(|it| it.cluster.is_some() && !is_unrelated(it));
    if let Some(Advert { id, raddr, .. }) = member.filter(|_| founds_alone) {
        return Some(format!(
            "`{id}` advertises a cluster at {raddr}, but does not answer as a member. To form a separate cluster, use another -env"
        ));
    }
    let limit = if founds_alone && !round.problems.is_empty() {
        LONG_DISCOVERY_WAIT
    } else {
        DISCOVERY_WAIT
    };
    (silence < limit).then(|| "listening for an existing cluster".to_owned())
}

/// Starts this node as a founding member.
async fn found(
    parts: &NodeParts<'_>,
    storage: Storage,
    kept: &SeekerState,
    founding: Founding,
) -> anyhow::Result<RunningNode> {
    let identity = identity(parts, kept, founding)?;
    save_identity(parts.directory, &identity)?;
    parts.presence.member(&identity);
    parts.start(storage, identity).await
}

/// Reports what this node is waiting for in the log and over HTTP, if it has changed.
fn report_waiting(parts: &NodeParts<'_>, last: &mut String, text: &str, problems: &[String]) {
    let mut text = match problems {
        [] => text.to_owned(),
        problems => format!("{text}; waiting for: {}", problems.join("; ")),
    };
    if let AddressOrigin::Undecided(undecided) = &parts.config.address_origin {
        text = format!("{text}; {undecided}");
    }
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
        format: CLUSTER_FORMAT,
        cluster: founding.cluster,
        id,
        name: parts.config.name.clone(),
        formation: Formation::Formed,
        directory: Some(kept.directory),
        founding: Some(founding),
        unconfirmed: false,
    })
}
