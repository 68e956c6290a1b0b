//! The verdict that every part of the page shows, and the age of the data.

use conclave_shared::{
    MemberAddress, NodeStatus, Role,
    verdict::{HealthVerdict, is_confirmed_leader, is_cut_off},
};
use leptos::prelude::*;

use super::{Live, Probes};
use crate::{
    browser::monotonic_ms,
    model::{
        access::is_loopback,
        connection::StreamStatus,
        live::{
            recovery::{HealthSample, Recovery},
            trouble::{MAX_ELECTION_MS, PageView, caught_up, copy_age_ms, is_lost},
        },
    },
};

/// Interval between probes of a member during trouble, milliseconds.
const PROBE_INTERVAL_MS: u64 = 1_000;

/// The health of the cluster as this page sees it. Cheap to copy.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Health {
    /// `None` until the node has reported its cluster, or why it serves no data.
    pub(crate) verdict: Memo<Option<HealthVerdict>>,
    /// The page's data is no longer updated: its node is unreachable, cut off or removed.
    pub(crate) is_stale: Memo<bool>,
    /// The node has lost its leader so recently that this may be an ordinary election.
    pub(crate) is_electing: Memo<bool>,
    /// Time since the page's data was last known to be current, milliseconds.
    pub(crate) age_ms: Memo<Option<u64>>,
    /// Another member on which the user can go on.
    pub(crate) alternative: Memo<Option<MemberAddress>>,
    /// The leader that another member has confirmed, while the page's own data is stale.
    pub(crate) other_leader: Memo<Option<String>>,
    /// The notice of the latest recovery.
    pub(crate) recovered: RwSignal<String>,
    pub(crate) probes: Probes,
}

impl Health {
    /// Provides the health as context; called once, by the shell.
    pub(crate) fn start(live: Live) {
        let probes = Probes::new(live);
        // When the node has lost its majority, and when its data was last current, on its clock.
        let times = Memo::new(move |last: Option<&(Option<u64>, Option<u64>)>| {
            let (since, current) = last.copied().unwrap_or_default();
            match live.status.get() {
                Some(status) if is_cut_off(&status) || status.role == Role::Removed => {
                    let known = copy_age_ms(&status).map(|old| status.now_ms.saturating_sub(old));
                    (since.or(Some(status.now_ms)), known.or(current))
                }
                status => (None, status.map(|status| status.now_ms)),
            }
        });
        let is_in_doubt = Memo::new(move |_| {
            times.get().0.is_some()
                || is_lost(live.connection.get(), live.refused.get())
                || live.diagnosis.read().is_some()
        });
        let is_electing = Memo::new(move |_| {
            let is_recent = |since| live.now.get() < since + MAX_ELECTION_MS;
            times.get().0.is_some_and(is_recent) && live.connection.get() == StreamStatus::Live
        });
        let health = Self {
            verdict: Memo::new(move |_| {
                let of_view = || with_view(live, probes, |view| view.verdict());
                live.diagnosis.get().or_else(of_view)
            }),
            is_stale: Memo::new(move |_| is_in_doubt.get() && !is_electing.get()),
            is_electing,
            age_ms: Memo::new(move |_| Some(live.now.get().saturating_sub(times.get().1?))),
            alternative: Memo::new(move |_| {
                let member = with_view(live, probes, |view| view.way_out().cloned());
                member.filter(|it| probes.can_link(&it.node))
            }),
            other_leader: Memo::new(move |_| {
                let leader = with_view(live, probes, |view| {
                    let leader = view.alternative().filter(|it| is_confirmed_leader(it))?;
                    Some(leader.node.clone())
                });
                leader.filter(|_| is_in_doubt.get())
            }),
            recovered: RwSignal::default(),
            probes,
        };
        provide_context(health);
        Effect::new(move || {
            if is_in_doubt.get() {
                // Earlier responses may name a leader that has failed since.
                probes
                    .all
                    .update(|all| all.retain(|_, probe| probe.status().is_none()));
                probes.follow(PROBE_INTERVAL_MS, health.is_stale);
            }
        });
        Effect::new(move |last: Option<Recovery>| {
            health.follow_recovery(live, last.unwrap_or_default())
        });
    }

    /// Returns the shared health.
    pub(crate) fn from_context() -> Self {
        expect_context()
    }

    /// Returns the verdict while it needs the panel: it has advice, and is no ordinary election.
    pub(crate) fn trouble(self) -> Option<HealthVerdict> {
        self.verdict
            .get()
            .filter(|it| !it.steps.is_empty() && !self.is_electing.get())
    }

    fn follow_recovery(self, live: Live, mut recovery: Recovery) -> Recovery {
        let (is_ill, connection) = (self.is_stale.get(), live.connection.get());
        if let Some(status) = live.status.get() {
            let recovered = recovery.look(HealthSample {
                at_ms: monotonic_ms(),
                is_ill,
                is_connected: connection == StreamStatus::Live,
                reported_ms: status.now_ms,
                applied: status.applied_index,
                goal: leader_commit(live, &status),
            });
            if let Some(recovered) = recovered {
                self.recovered.set(caught_up(&status.node, recovered));
            }
        }
        recovery
    }
}

fn with_view<T>(live: Live, probes: Probes, read: fn(PageView<'_>) -> Option<T>) -> Option<T> {
    let (status, cluster) = (live.status.get()?, live.cluster.get());
    let is_local = is_loopback(&window().location().host().unwrap_or_default());
    read(PageView {
        status: &status,
        cluster: cluster.as_deref(),
        connection: live.connection.get(),
        is_online: is_local || window().navigator().on_line(),
        refused: live.refused.get(),
        responds: live.responds.get(),
        probes: &probes.all.read(),
    })
}

/// The leader's last reported commit index.
fn leader_commit(live: Live, status: &NodeStatus) -> Option<u64> {
    let cluster = live.cluster.get_untracked()?;
    let mut members = cluster.members.iter();
    let leader = members.find(|member| Some(&member.address.node) == status.leader.as_ref())?;
    Some(leader.status.as_ref()?.commit_index)
}
