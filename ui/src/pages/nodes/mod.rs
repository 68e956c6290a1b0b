//! The Nodes screen: the members table, the details of one member, and membership changes.

mod add;
mod change;
mod detail;
mod history;
mod table;

use conclave_shared::api::access::Permission;
use leptos::prelude::*;

use crate::{
    api::{Health, HistorySignal, Live, Login, Probes, follow_topology},
    model::member::MemberView,
    model::nodes::{
        CrossCheck, MemberCommand,
        cross_check::{Sources, cross_check},
        join::quoted,
        probe::EVERY_MS,
    },
    parts::{Button, CertificateHint, Command, Line, Title, ViewState},
};

/// What the parts of this screen share.
#[derive(Debug, Clone, Copy)]
struct Nodes {
    live: Live,
    observed: HistorySignal,
    probes: Probes,
    rows: Memo<Vec<CrossCheck>>,
    /// The action that the open dialog confirms, and its member.
    ask: RwSignal<Option<(MemberCommand, String)>>,
}

impl Nodes {
    fn start() -> Self {
        let (live, observed) = (Live::from_context(), HistorySignal::from_context());
        let probes = Health::from_context().probes;
        probes.follow(EVERY_MS);
        let topology = follow_topology();
        let made = move || {
            let (status, cluster) = (live.status.get()?, live.cluster.get()?);
            let (probes, topology) = (probes.all.read(), topology.read());
            Some(observed.with(|story| {
                let sources = Sources {
                    status: &status,
                    cluster: &cluster,
                    probes: &probes,
                    story,
                    now_ms: live.now.get(),
                };
                topology
                    .nodes
                    .iter()
                    .map(|it| cross_check(sources, it))
                    .collect()
            }))
        };
        let rows = Memo::new(move |_| made().unwrap_or_default());
        Self {
            live,
            observed,
            probes,
            rows,
            ask: RwSignal::new(None),
        }
    }

    /// Returns a member, with reactive tracking.
    fn row(self, name: &str) -> Option<MemberView> {
        self.rows
            .read()
            .iter()
            .map(|row| &row.member)
            .find(|row| row.node == name)
            .cloned()
    }

    /// The names and addresses of the other members whose last probe got no status.
    fn unreachable(self) -> Vec<(String, String)> {
        let (rows, probes) = (self.rows.read(), self.probes.all.read());
        let is_silent = |row: &&MemberView| {
            !row.serving && probes.get(&row.node).is_some_and(|it| it.misses > 0)
        };
        rows.iter()
            .map(|row| &row.member)
            .filter(is_silent)
            .map(|row| (row.node.clone(), row.http.clone()))
            .collect()
    }
}

/// Returns why the token may not change members.
fn denied() -> Option<String> {
    Login::of_tab().lacks(Permission::Admin)
}

#[component]
pub(super) fn NodesPage() -> impl IntoView {
    let (nodes, route) = (Nodes::start(), ViewState::from_context());
    let (selected, adding) = (route.param("node"), route.param("add"));
    let joint = move || match nodes.live.status.get().is_some_and(|status| status.joint) {
        true => {
            "A membership change is in progress. Until it finishes, writes need a majority of both the old and the new voters."
        }
        false => "",
    };
    let backup = move || {
        let own = nodes
            .rows
            .get()
            .into_iter()
            .find(|row| row.member.serving)
            .map(|row| row.member.http);
        let secret = if Login::of_tab().name().is_some() {
            " --secret FILE"
        } else {
            ""
        };
        format!(
            "conclave backup --from {}{secret} --out conclave.backup",
            quoted(&own.unwrap_or_default())
        )
    };
    view! {
        <div class="screen nodes">
            <Title text="Nodes">
                <Button label="Add a node" icon="plus" testid="member-add" on_click=move || route.set("add", "true") />
            </Title>
            <Line class="warn" text=joint />
            <table::NodeTable nodes />
            <CertificateHint unreachable=move || nodes.unreachable() />
            {move || selected.get().map(|name| view! { <detail::NodeDetail nodes name /> })}
            <section class="nodes-backup" aria-labelledby="nodes-backup">
                <h2 id="nodes-backup">"Back up the cluster"</h2>
                <Command testid="backup-command" text=backup />
            </section>
            {move || nodes.ask.get().map(|(action, node)| view! { <change::ChangeDialog nodes action node /> })}
            <Show when=move || adding.read().is_some() && nodes.live.status.read().is_some()>
                <add::AddDialog />
            </Show>
        </div>
    }
}
