//! The state of the screen, and its reads from every member at every level.

use conclave_shared::ReadLevel;
use leptos::prelude::*;
use web_sys::AbortController;

use crate::{
    api::{Health, Live, Probes, replicas::Replica},
    browser::{LocalTask, all},
    model::{
        lab::{Cell, MemberReads},
        order::sort,
    },
    parts::ViewState,
};

/// What the parts of this screen share.
#[derive(Debug, Clone, Copy)]
pub(super) struct Lab {
    pub(super) live: Live,
    probes: Probes,
    pub(super) key: Memo<Option<String>>,
    pub(super) lines: RwSignal<Vec<MemberReads>>,
    /// Number of the current round of reads. Responses from earlier rounds are ignored.
    round: RwSignal<u32>,
    /// When the last round of reads began, on the node's clock.
    pub(super) read_ms: RwSignal<Option<u64>>,
    /// The last action's result.
    pub(super) message: RwSignal<String>,
    pub(super) is_busy: RwSignal<bool>,
}

impl Lab {
    pub(super) fn start() -> Self {
        Self {
            live: Live::from_context(),
            probes: Health::from_context().probes,
            key: ViewState::from_context().param("key"),
            lines: RwSignal::new(Vec::new()),
            round: RwSignal::new(0),
            read_ms: RwSignal::new(None),
            message: RwSignal::new(String::new()),
            is_busy: RwSignal::new(false),
        }
    }

    /// The members' names and HTTP addresses in order; the serving node has no address.
    pub(super) fn members(self) -> Vec<(String, String)> {
        self.live.status.with(|status| {
            let Some(status) = status else {
                return Vec::new();
            };
            let http = |node: &str, http: &str| match node == status.node {
                true => String::new(),
                false => http.to_owned(),
            };
            let mut members: Vec<_> = status
                .members
                .iter()
                .map(|member| (member.node.clone(), http(&member.node, &member.http)))
                .collect();
            sort(&mut members, Ord::cmp);
            members.dedup_by(|one, other| one.0 == other.0);
            members
        })
    }

    /// The names and addresses of the other members that did not respond.
    pub(super) fn unreachable(self) -> Vec<(String, String)> {
        let is_silent = |line: &&MemberReads| {
            !line.http.is_empty()
                && matches!(
                    line.cells[level_index(ReadLevel::Stale)],
                    Cell::OutOfReach { .. }
                )
        };
        self.lines.with(|lines| {
            lines
                .iter()
                .filter(is_silent)
                .map(|line| (line.node.clone(), line.http.clone()))
                .collect()
        })
    }

    fn replica(key: &str, line: &MemberReads) -> Replica {
        Replica {
            address: Some(line.http.clone()).filter(|http| !http.is_empty()),
            key: key.to_owned(),
        }
    }

    /// Repeats all reads of the selected key.
    pub(super) async fn read_again(self) {
        if let Some(key) = self.key.get_untracked() {
            self.read_all(key).await;
        }
    }

    /// Reads the key from every member at every level, concurrently.
    pub(super) async fn read_all(self, key: String) {
        let round = self.round.get_untracked() + 1;
        self.round.set(round);
        self.read_ms.set(Some(self.live.now.get_untracked()));
        let members = untrack(|| self.members());
        let line = |(node, http)| MemberReads {
            node,
            http,
            cells: [Cell::Asking, Cell::Asking, Cell::Asking],
        };
        self.lines.set(members.into_iter().map(line).collect());
        let lines = self.lines.get_untracked();
        let tasks = lines.iter().map(|line| self.read_line(round, &key, line));
        all(tasks.collect()).await;
    }

    fn read_line(self, round: u32, key: &str, line: &MemberReads) -> LocalTask {
        let (node, http) = (line.node.clone(), line.http.clone());
        let replica = Self::replica(key, line);
        Box::pin(async move {
            if !http.is_empty() && !self.probes.may_ask(&http) {
                let reason =
                    "This node joined after the page was opened: reload the page.".to_owned();
                for level in ReadLevel::ALL {
                    let reason = reason.clone();
                    self.put(round, &node, level, Cell::OutOfReach { reason });
                }
                return;
            }
            let Ok(reach) = AbortController::new() else {
                return;
            };
            let one = |level: ReadLevel| -> LocalTask {
                let (node, replica, reach) = (node.clone(), replica.clone(), reach.clone());
                Box::pin(async move {
                    let cell = match level {
                        ReadLevel::Stale => replica.stale().await,
                        _ => replica.at(level, &reach).await,
                    };
                    // A node that is unreachable for stale reads is unreachable at every level.
                    if level == ReadLevel::Stale && matches!(cell, Cell::OutOfReach { .. }) {
                        reach.abort();
                    }
                    self.put(round, &node, level, cell);
                })
            };
            all(ReadLevel::ALL.map(one).into()).await;
        })
    }

    fn put(self, round: u32, node: &str, level: ReadLevel, cell: Cell) {
        if self.round.get_untracked() != round {
            return;
        }
        self.lines.update(|lines| {
            if let Some(line) = lines.iter_mut().find(|line| line.node == node) {
                line.cells[level_index(level)] = cell;
            }
        });
    }
}

pub(super) const fn level_index(level: ReadLevel) -> usize {
    match level {
        ReadLevel::Stale => 0,
        ReadLevel::Default => 1,
        ReadLevel::Consistent => 2,
    }
}
