//! Reports which voters are missing while the node has no leader.

use std::time::{Duration, Instant};

use conclave_shared::majority;
use futures::future::join_all;

use super::loopback;
use crate::config::Config;
use crate::formation::{FormRequest, FormationState};
use crate::gateway::Gateway;
use crate::network::ask_forming;
use crate::node::Node;
use crate::runtime::clock;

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
    let mut has_checked_addresses = false;
    loop {
        tokio::time::sleep(PAUSE).await;
        let status = node.status();
        if status.raft_leader.is_some() {
            since = None;
            last.clear();
            gateway.set_waiting(None);
            continue;
        }
        if clock::since(*since.get_or_insert_with(clock::now)) < PATIENCE {
            continue;
        }
        if !std::mem::replace(&mut has_checked_addresses, true) {
            loopback::check_members(&config, &status.members).await;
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
        let text = describe(voters, &away, status.joint);
        if text != last {
            tracing::warn!("no leader: {text}");
            last.clone_from(&text);
        }
        gateway.set_waiting(Some(text));
    }
}

/// Says which majority is needed, and which voters are missing. A joint configuration has two
/// majorities, so a count of all voters would mislead.
fn describe(voters: usize, away: &[String], is_joint: bool) -> String {
    let needed = if is_joint {
        "an unfinished membership change needs majorities of both the old and the new voters".into()
    } else {
        let reachable = voters - away.len();
        let majority = majority::size(voters);
        format!("{reachable} of {voters} voters are reachable, {majority} are needed")
    };
    format!("{needed}; waiting for {}", away.join("; "))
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
            FormationState::Seeking { .. } | FormationState::NonVoter => Some(format!(
                "`{name}` at {raft} (its directory is empty: it can only join again once there is \
                 a leader)"
            )),
            FormationState::Elsewhere(what) => Some(format!("`{name}` at {raft} ({what})")),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voters_are_not_counted_in_a_joint_configuration() {
        let away = ["`a`".to_owned(), "`b`".to_owned()];
        assert_eq!(
            describe(3, &away, false),
            "1 of 3 voters are reachable, 2 are needed; waiting for `a`; `b`"
        );
        assert_eq!(
            describe(6, &away, true),
            "an unfinished membership change needs majorities of both the old and the new voters; \
             waiting for `a`; `b`"
        );
    }
}
