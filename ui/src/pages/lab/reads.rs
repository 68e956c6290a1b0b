//! The state of the screen, and its reads from every member at every level.

use conclave_shared::ReadLevel;
use leptos::prelude::*;
use web_sys::AbortController;

use crate::{
    api::{Health, Live, LiveResource, Loader, Probes, replicas::Replica},
    browser::{monotonic_ms, pause, spawn},
    model::{
        lab::{Cell, MemberReads, verdict::common_start},
        order::sort,
    },
    parts::ViewState,
};

/// The time between two rounds of reads, milliseconds.
const ROUND_INTERVAL_MS: u32 = 2_000;
/// Answers within this time are shown together, so that cells of different rounds are rarely compared.
const BATCH_WINDOW_MS: f64 = 700.0;
const CHECK_INTERVAL_MS: u32 = 15;

/// What the parts of this screen share.
#[derive(Debug, Clone, Copy)]
pub(super) struct Lab {
    pub(super) live: Live,
    probes: Probes,
    pub(super) key: Memo<Option<String>>,
    pub(super) lines: RwSignal<Vec<MemberReads>>,
    /// Where the values begin to differ, bytes.
    pub(super) common: Memo<usize>,
    loader: StoredValue<Option<Loader>>,
    /// The last action's result.
    pub(super) message: RwSignal<String>,
    pub(super) is_busy: RwSignal<bool>,
}

impl Lab {
    pub(super) fn start() -> Self {
        let lines = RwSignal::new(Vec::new());
        let lab = Self {
            live: Live::from_context(),
            probes: Health::from_context().probes,
            key: ViewState::from_context().param("key"),
            lines,
            common: Memo::new(move |_| common_start(&lines.read())),
            loader: StoredValue::new(None),
            message: RwSignal::new(String::new()),
            is_busy: RwSignal::new(false),
        };
        Effect::new(move || lab.key.with(|_| lab.message.set(String::new())));
        let members = Memo::new(move |_| lab.members());
        Effect::new(move || {
            if let (Some(key), members) = (lab.key.get(), members.get()) {
                lab.follow(key, members);
            }
        });
        lab
    }

    /// Reads a key in rounds, until the current owner is cleaned up.
    fn follow(self, key: String, members: Vec<(String, String)>) {
        let line = |(node, http)| MemberReads {
            node,
            http,
            cells: [Cell::Asking, Cell::Asking, Cell::Asking],
        };
        self.lines.set(members.into_iter().map(line).collect());
        let reads = KeyReads {
            lab: self,
            latest: StoredValue::new(self.lines.get_untracked()),
            waiting: StoredValue::default(),
            is_gathering: StoredValue::new(false),
        };
        let resource = LiveResource::<()>::of(key, async move |key, _| {
            reads.read(key).await;
            Ok(())
        });
        self.loader
            .set_value(Some(*resource.every(|_| ROUND_INTERVAL_MS)));
    }

    /// The members' names and HTTP addresses in order; the serving node has no address.
    fn members(self) -> Vec<(String, String)> {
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
                && self.probes.may_ask(&line.http)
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

    /// Returns true if the page's policy keeps it from asking some member.
    pub(super) fn has_later_members(self) -> bool {
        let is_later =
            |line: &MemberReads| !line.http.is_empty() && !self.probes.may_ask(&line.http);
        self.lines.read().iter().any(is_later)
    }

    /// Begins the next round at once.
    pub(super) fn read_again(self) {
        if let Some(loader) = self.loader.get_value() {
            loader.refetch();
        }
    }
}

/// The reads of one key. Each cell has one request in flight, and keeps its answer until the next.
#[derive(Clone, Copy)]
struct KeyReads {
    lab: Lab,
    latest: StoredValue<Vec<MemberReads>>,
    /// The row and the column of each cell with a request in flight.
    waiting: StoredValue<Vec<(usize, usize)>>,
    is_gathering: StoredValue<bool>,
}

impl KeyReads {
    /// Reads all cells that are not still waiting. A slow cell does not hold up the next round.
    async fn read(self, key: &str) {
        let (began_ms, mut asked) = (monotonic_ms(), Vec::new());
        self.is_gathering.set_value(true);
        for (row, line) in self.latest.get_value().into_iter().enumerate() {
            let Ok(reach) = AbortController::new() else {
                continue;
            };
            for level in ReadLevel::ALL {
                let place = (row, level_index(level));
                if self.waiting.read_value().contains(&place) {
                    // An answer that has not been renewed for a whole round may no longer hold.
                    if line.cells[place.1].read().is_some() {
                        self.latest.write_value()[row].cells[place.1] = Cell::Asking;
                    }
                } else {
                    self.waiting.write_value().push(place);
                    asked.push(place);
                    spawn(self.read_cell(row, line.clone(), level, key.to_owned(), reach.clone()));
                }
            }
        }
        let is_waiting = || {
            asked
                .iter()
                .any(|it| self.waiting.read_value().contains(it))
        };
        while is_waiting() && monotonic_ms() - began_ms < BATCH_WINDOW_MS {
            pause(CHECK_INTERVAL_MS).await;
        }
        self.is_gathering.set_value(false);
        self.lab.lines.set(self.latest.get_value());
    }

    async fn read_cell(
        self,
        row: usize,
        line: MemberReads,
        level: ReadLevel,
        key: String,
        reach: AbortController,
    ) {
        let (column, address) = (
            level_index(level),
            Some(line.http).filter(|it| !it.is_empty()),
        );
        let cell = if address
            .as_ref()
            .is_none_or(|it| self.lab.probes.may_ask(it))
        {
            Replica { address, key }
                .at(level, &reach, &line.cells[column])
                .await
        } else {
            let reason = "This node joined after the page was opened: reload the page.".to_owned();
            Cell::OutOfReach { reason }
        };
        // A node that is unreachable for stale reads is unreachable at every level.
        if level == ReadLevel::Stale && matches!(cell, Cell::OutOfReach { .. }) {
            reach.abort();
        }
        self.latest.write_value()[row].cells[column] = cell;
        self.waiting.write_value().retain(|it| *it != (row, column));
        if !self.is_gathering.get_value() {
            self.lab.lines.set(self.latest.get_value());
        }
    }
}

pub(super) const fn level_index(level: ReadLevel) -> usize {
    match level {
        ReadLevel::Stale => 0,
        ReadLevel::Default => 1,
        ReadLevel::Consistent => 2,
    }
}
