//! Reports which voters are missing while the node has no leader.

use std::time::{Duration, Instant};

use futures::future::join_all;

use crate::clock;
use crate::config::Config;
use crate::formation::{FormRequest, FormationState};
use crate::gateway::Gateway;
use crate::network::ask_forming;
use crate::node::Node;

/// Delay before the first report, so that an ordinary election is not logged.
const PATIENCE: Duration = Duration::from_secs(4);
/// Polling interval.
const PAUSE: Duration = Duration::from_secs(1);
/// Longest wait for one member's answer.
const ANSWER: Duration = Duration::from_secs(1);

/// Reports the missing voters in the log and over HTTP. Runs until dropped.
pub(super) async fn watch(node: Node, gateway: Gateway, config: Config) {
    let mut since: Option<Instant> = None;
    let mut last = String::new();
    loop {
        tokio::time::sleep(PAUSE).await;
        let status = node.status();
        if status.leader.is_some() {
            since = None;
            last.clear();
            gateway.set_waiting(None);
            continue;
        }
        if clock::since(*since.get_or_insert_with(clock::now)) < PATIENCE {
            continue;
        }
        let others: Vec<_> = status
            .members
            .iter()
            .filter(|member| member.id != status.id && member.voter)
            .map(|member| ask(&config, &member.node, &member.raft, &status.cluster_id))
            .collect();
        let voters = status.members.iter().filter(|member| member.voter).count();
        let away: Vec<String> = join_all(others).await.into_iter().flatten().collect();
        if away.is_empty() {
            gateway.set_waiting(None);
            continue;
        }
        let text = format!(
            "{} of {voters} voters are reachable, {} are needed; waiting for {}",
            voters - away.len(),
            voters / 2 + 1,
            away.join("; ")
        );
        if text != last {
            tracing::warn!("no leader: {text}");
            last.clone_from(&text);
        }
        gateway.set_waiting(Some(text));
    }
}

/// Returns why a member is unavailable, or `None` if it is available.
async fn ask(config: &Config, name: &str, raft: &str, cluster: &str) -> Option<String> {
    let question = FormRequest::who(crate::app::parts::member(config));
    match ask_forming(raft, &question, ANSWER, config.security.as_ref()).await {
        Err(error) => Some(format!("`{name}` at {raft} (unreachable: {error})")),
        Ok(reply) => match reply.state {
            FormationState::Member { cluster: other, .. } if other.to_string() == cluster => None,
            FormationState::Member { cluster: other, .. } => {
                Some(format!("`{name}` at {raft} (it is in cluster {other} now)"))
            }
            FormationState::Seeking { .. } => Some(format!(
                "`{name}` at {raft} (its directory is empty: it can only join again once there is \
                 a leader)"
            )),
            FormationState::Elsewhere(what) => Some(format!("`{name}` at {raft} ({what})")),
        },
    }
}
