//! Finds and polls the other nodes during bootstrap, from a list of HTTP addresses or through mDNS.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conclave_core::formation::{
    FormRequest, FormationState, Group, Reply, SeekerState, normalised,
};
use futures::{StreamExt, stream};

use crate::config::{Config, HostPort};
use crate::discovery::Discovery;
use crate::identity::http_client::{GetFailure, HttpFailure};
use crate::identity::peer_status::who_is_at_http;
use crate::network::ask_forming;

/// Maximum number of concurrent requests.
const MAX_OPEN_REQUESTS: usize = 16;

/// Longest wait for one node's answer, which takes up to four round trips with the handshakes. The
/// minimum lets founders with the default `-round-trip` hear a listed read replica 300 ms away.
fn answer_limit(config: &Config) -> Duration {
    Duration::from_millis(1_500).max(5 * config.raft_options.round_trip)
}

/// The source of the nodes to poll: the `-cluster` list, or mDNS.
pub(super) enum Candidates<'a> {
    List {
        others: Vec<HostPort>,
        /// Raft addresses by HTTP address.
        learnt: BTreeMap<String, String>,
    },
    Found(&'a Discovery),
}

/// The result of polling every node once.
#[derive(Debug, Default)]
pub(super) struct PollRound {
    pub(super) replies: Vec<Reply>,
    /// Messages for the operator about unreachable or misconfigured nodes.
    pub(super) problems: Vec<String>,
}

impl PollRound {
    /// Returns true if a member of any cluster has replied.
    pub(super) fn has_member(&self) -> bool {
        self.replies.iter().any(|it| it.cluster().is_some())
    }
}

impl Candidates<'_> {
    /// Polls every candidate once, and also the node that this node is pledged to (see
    /// `formation`).
    pub(crate) async fn ask(
        &mut self,
        question: &FormRequest,
        kept: &SeekerState,
        config: &Config,
    ) -> PollRound {
        let (limit, security) = (answer_limit(config), config.security.as_ref());
        let mut round = PollRound::default();
        // Display names by Raft address.
        let mut targets: BTreeMap<String, String> = BTreeMap::new();
        match self {
            Self::Found(discovery) => {
                let found = discovery.found();
                targets.extend(found.into_iter().map(|a| (a.raddr, a.id)));
            }
            Self::List { others, learnt } => {
                let is_unknown = |other: &&HostPort| !learnt.contains_key(&other.to_string());
                let unknown = others.iter().filter(is_unknown);
                let learn = unknown.map(|other| async move { (other, learn(other, config).await) });
                let learn = stream::iter(learn).buffer_unordered(MAX_OPEN_REQUESTS);
                let results: Vec<_> = learn.collect().await;
                for (other, result) in results {
                    match result {
                        Ok(raft) => drop(learnt.insert(other.to_string(), raft)),
                        Err(problem) => round.problems.push(problem),
                    }
                }
                targets.extend(
                    learnt
                        .iter()
                        .map(|(http, raft)| (raft.clone(), http.clone())),
                );
            }
        }
        if !kept.leads() {
            let name = kept.pledge.name.clone();
            targets.entry(kept.pledge.raft.clone()).or_insert(name);
        }
        let asks = targets.into_iter().map(|(raft, name)| async move {
            let reply = ask_forming(&raft, question, limit, security).await;
            (raft, name, reply)
        });
        let asks = stream::iter(asks).buffer_unordered(MAX_OPEN_REQUESTS);
        let results: Vec<_> = asks.collect().await;
        for (raft, name, result) in results {
            match result {
                Ok(reply) => self.take(question, &name, reply, &mut round),
                Err(error) => {
                    round
                        .problems
                        .push(format!("{name} is unreachable at {raft} ({error})"));
                    self.forget(&raft);
                }
            }
        }
        round.problems.extend(several_clusters(&round.replies));
        round.problems.sort_unstable();
        put_largest_cluster_first(&mut round.replies);
        round
    }

    /// Drops a cached Raft address: the node may have restarted with a different one.
    fn forget(&mut self, raft: &str) {
        if let Self::List { learnt, .. } = self {
            learnt.retain(|_, known| known != raft);
        }
    }

    fn take(&self, question: &FormRequest, name: &str, reply: Reply, round: &mut PollRound) {
        if reply.from == Some(question.from) {
            return; // this node under another name
        }
        let Reply { member, .. } = &reply;
        let problem = match &reply.state {
            FormationState::Elsewhere(what) => Some(format!("`{}` at {name}: {what}", member.name)),
            FormationState::Seeking { group, .. } => differs(question, &reply, group),
            FormationState::Member { .. } | FormationState::NonVoter => None,
        };
        let is_listed = !matches!(self, Self::List { .. })
            || [normalised(name), name.to_owned()].contains(&normalised(&member.http))
            || member.raft == name;
        let problem = problem.or_else(|| {
            let http = &member.http;
            (!is_listed)
                .then(|| format!("the node at {name} advertises {http}: use that in -cluster"))
        });
        round.problems.extend(problem);
        round.replies.push(reply);
    }
}

/// Orders the replies so that all empty nodes try the same cluster first. Otherwise each could join
/// another restored node, and end that node's suspension.
fn put_largest_cluster_first(replies: &mut [Reply]) {
    let clusters: Vec<_> = replies.iter().map(Reply::cluster).collect();
    replies.sort_by_cached_key(|reply| {
        let cluster = reply.cluster();
        let size = clusters.iter().filter(|it| **it == cluster).count();
        (Reverse(size), cluster)
    });
}

/// Returns a message if the replies come from more than one cluster.
fn several_clusters(replies: &[Reply]) -> Option<String> {
    let member = |reply: &Reply| Some((reply.cluster()?.to_string(), reply.member.name.clone()));
    let clusters: BTreeMap<String, String> = replies.iter().filter_map(member).collect();
    let names: Vec<_> = clusters
        .iter()
        .map(|(cluster, name)| format!("`{name}` in {cluster}"))
        .collect();
    let text = format!("the nodes belong to several clusters: {}", names.join(", "));
    (names.len() > 1).then_some(text)
}

/// Describes how another node's bootstrap flags differ from this node's; `None` if they match.
fn differs(question: &FormRequest, reply: &Reply, theirs: &Group) -> Option<String> {
    let name = &reply.member.name;
    match (question.group.as_ref()?, theirs) {
        (ours, theirs) if ours == theirs => None,
        (Group::List(ours), Group::List(theirs)) => {
            let [ours, theirs] = [ours, theirs].map(|list| list.iter().collect::<BTreeSet<_>>());
            let text = |list: Vec<&&String>| {
                let words: Vec<&str> = list.iter().map(|word| word.as_str()).collect();
                words.join(", ")
            };
            let more = text(theirs.difference(&ours).collect());
            let less = text(ours.difference(&theirs).collect());
            Some(format!(
                "`{name}` has a different -cluster list (only there: [{more}]; only here: [{less}])"
            ))
        }
        (Group::Environment { name: env, .. }, Group::Environment { expect, .. }) => Some(format!(
            "`{name}` expects {expect} nodes in environment `{env}`: -expect must be the same"
        )),
        _ => Some(format!(
            "`{name}` uses a different bootstrap method (-cluster or -discover)"
        )),
    }
}

/// Asks a node for its Raft address.
async fn learn(other: &HostPort, config: &Config) -> Result<String, String> {
    let problem = match who_is_at_http(config, other, answer_limit(config)).await {
        Ok(here) => return Ok(here.raft),
        Err(GetFailure::TimedOut) => "is unreachable (timed out)".to_owned(),
        Err(GetFailure::Http(HttpFailure::Connect(error))) => format!("is unreachable ({error})"),
        Err(GetFailure::Http(HttpFailure::NoHttp | HttpFailure::RaftPort(_))) => {
            "does not speak HTTP".to_owned()
        }
        Err(GetFailure::Http(HttpFailure::Secret(why))) => format!("refuses this node: {why}"),
        Err(GetFailure::OtherBody(status)) => {
            format!("returned {status}: not a Conclave node, or a different version")
        }
    };
    Err(format!("{other} {problem}"))
}
