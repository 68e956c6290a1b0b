//! The member history that this page has observed since it was opened, across all screens.

use conclave_shared::{ClusterStatus, NodeStatus};
use leptos::prelude::*;

use super::Live;
use crate::model::{
    news::LiveEvent,
    nodes::{ClusterHistory, Probe},
};

/// The member history as a signal.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HistorySignal(RwSignal<ClusterHistory>);

impl HistorySignal {
    /// Starts recording member history; called once, by the shell.
    pub(crate) fn start(live: Live) {
        let observed = Self(RwSignal::new(ClusterHistory::default()));
        provide_context(observed);
        Effect::new(move || {
            live.cluster.with(|cluster| {
                live.status.with(|status| {
                    if let Some(status) = status {
                        observed.see(status, cluster.as_deref());
                    }
                });
            });
        });
        live.on_news(move |batch| {
            let members = batch.iter().filter_map(|news| match news {
                LiveEvent::Member(change) => Some(change),
                _ => None,
            });
            for change in members {
                observed.0.update(|story| story.observe(change));
            }
        });
    }

    /// Returns the shared member history.
    ///
    /// # Panics
    ///
    /// If called outside the reactive scope that provides this context.
    pub(crate) fn from_context() -> Self {
        use_context().expect("the shell starts the member history")
    }

    /// Reads the history with reactive tracking.
    pub(crate) fn with<T>(self, read: impl FnOnce(&ClusterHistory) -> T) -> T {
        self.0.with(read)
    }

    /// Returns whether the content security policy allows requests to this address. Untracked.
    pub(crate) fn may_ask(self, http: &str) -> bool {
        self.0.with_untracked(|story| story.may_ask(http))
    }

    /// Records the result of a probe.
    pub(crate) fn take(self, probe: &Probe, live: Live) {
        if let Some(own) = probe.status() {
            let now_ms = live.now.get_untracked();
            self.0.update(|story| story.see_own(own, now_ms));
        }
    }

    fn see(self, status: &NodeStatus, cluster: Option<&ClusterStatus>) {
        self.0.update(|story| story.see(status, cluster));
    }
}
