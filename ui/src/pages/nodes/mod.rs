//! The Nodes screen: the members table, the details of one member, and membership changes.

mod change;
mod detail;
mod table;

use std::collections::BTreeMap;

use leptos::prelude::{Get, GetUntracked, Memo, RwSignal, Update, With, document};

use crate::{
    api::{HistorySignal, Live, members},
    dom::{View, el, icon, monotonic_ms, pause, switch},
    model::nodes::{
        MemberCommand, NodeRow, Probe, ProbeResult,
        probe::EVERY_MS,
        row::{Sources, rows},
    },
    parts::{certificate_hint, title, writing_button},
    route::Route,
};

/// How often a row checks whether a probe is due, milliseconds.
const LOOK_MS: u32 = 250;

/// What the parts of this screen share.
#[derive(Debug, Clone, Copy)]
struct Nodes {
    live: Live,
    observed: HistorySignal,
    probes: RwSignal<BTreeMap<String, Probe>>,
    rows: Memo<Vec<NodeRow>>,
    /// The action that the open dialog confirms.
    ask: RwSignal<Option<MemberDialog>>,
}

/// A membership action and its target member.
#[derive(Debug, Clone, PartialEq, Eq)]
struct MemberDialog {
    action: MemberCommand,
    node: String,
}

impl Nodes {
    fn start() -> Self {
        let (live, observed) = (Live::from_context(), HistorySignal::from_context());
        let probes = RwSignal::new(BTreeMap::new());
        let made = move |status: &conclave_shared::NodeStatus| {
            live.cluster.with(|cluster| {
                probes.with(|probes| {
                    observed.with(|story| {
                        rows(Sources {
                            status,
                            cluster: cluster.as_deref(),
                            probes,
                            story,
                            now_ms: live.now.get(),
                        })
                    })
                })
            })
        };
        Self {
            live,
            observed,
            probes,
            rows: Memo::new(move |_| {
                let status = live.status.get();
                status.map_or_else(Vec::new, |status| made(&status))
            }),
            ask: RwSignal::new(None),
        }
    }

    /// Returns reactive text derived from a member's row.
    fn text(self, name: &str, of: fn(&NodeRow) -> String) -> impl Fn() -> String + Clone + 'static {
        let name = name.to_owned();
        move || self.row(&name, of).unwrap_or_default()
    }

    /// Applies `of` to a member's row, with reactive tracking; `None` for an unknown member.
    fn row<T>(self, name: &str, of: impl FnOnce(&NodeRow) -> T) -> Option<T> {
        self.rows
            .with(|rows| rows.iter().find(|row| row.name == name).map(of))
    }

    /// The address to probe: `Some(None)` for the serving node, `None` for an unknown member.
    fn address(self, name: &str) -> Option<Option<String>> {
        self.row(name, |row| (!row.serving).then(|| row.http.clone()))
    }

    /// The names and addresses of the other members whose last probe got no status.
    fn unreachable(self) -> Vec<(String, String)> {
        self.probes.with(|probes| {
            let silent = probes.iter().filter(|(_, probe)| probe.misses > 0);
            silent
                .filter_map(|(name, _)| Some((name.clone(), self.address(name)??)))
                .collect()
        })
    }

    /// Probes a member periodically while the page is visible, until its row is removed.
    async fn keep_asking(self, name: String) {
        let mut requested_at = None::<f64>;
        loop {
            #[expect(clippy::cast_precision_loss, reason = "five seconds")]
            let is_due = requested_at.is_none_or(|at| monotonic_ms() - at >= EVERY_MS as f64);
            if is_due && !document().hidden() {
                requested_at = Some(monotonic_ms());
                let address = leptos::prelude::untrack(|| self.address(&name));
                if let Some(address) = address {
                    self.ask(&name, address).await;
                }
            }
            pause(LOOK_MS).await;
        }
    }

    async fn ask(self, name: &str, address: Option<String>) {
        let page_ms = move || self.live.now.get_untracked();
        let is_known = address
            .as_ref()
            .is_none_or(|address| self.observed.may_ask(address));
        let probe = if is_known {
            members::probe(name, address.as_deref(), page_ms).await
        } else {
            Probe {
                word: ProbeResult::NotAllowed,
                misses: 0,
                at_ms: page_ms(),
                took_us: 0,
                offset_ms: 0,
                raw: "".into(),
            }
        };
        self.observed.take(&probe, self.live);
        self.probes.update(|probes| {
            let probe = probe.after(probes.get(name));
            probes.insert(name.to_owned(), probe);
        });
    }
}

/// Shows the screen.
pub(crate) fn page() -> View {
    let nodes = Nodes::start();
    let selected = Route::from_context().query("node");
    let add = move || {
        nodes.ask.update(|ask| {
            *ask = Some(MemberDialog {
                action: MemberCommand::Add,
                node: String::new(),
            });
        });
    };
    let head = el("div").class("screen-head").child(title("Nodes")).child(
        writing_button("")
            .testid("member-add")
            .child(icon("plus"))
            .text("Add a node")
            .on_click(add),
    );
    let is_joint = move || {
        let status = nodes.live.status;
        status.with(|status| status.as_ref().is_some_and(|status| status.joint))
    };
    let detail = switch(
        move || selected.get(),
        move |node| node.map_or_else(View::none, |node| detail::panel(nodes, &node)),
    );
    el("div")
        .class("screen nodes")
        .child(head)
        .child(el("p").class("warn").shown_if(is_joint).text(
            "A membership change is in progress. Until it finishes, writes need a majority of both \
             the old and the new voters.",
        ))
        .child(table::table(nodes))
        .child(certificate_hint(Box::new(move || nodes.unreachable())))
        .child(detail)
        .child(change::dialogs(nodes))
        .into()
}
