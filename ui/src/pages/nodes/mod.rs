//! The Nodes screen: the members table, the details of one member, and membership changes.

mod add;
mod change;
mod detail;
mod history;
mod table;

use conclave_shared::api::access::Permission;
use leptos::prelude::*;

use crate::{
    api::{Health, HistorySignal, Live, Login, Probes},
    model::nodes::{
        MemberCommand, NodeRow,
        join::quoted,
        probe::EVERY_MS,
        row::{Sources, rows},
    },
    parts::{Button, CertificateHint, Command, Line, Title, ViewState},
};

/// What the parts of this screen share.
#[derive(Debug, Clone, Copy)]
struct Nodes {
    live: Live,
    observed: HistorySignal,
    probes: Probes,
    rows: Memo<Vec<NodeRow>>,
    /// The action that the open dialog confirms, and its member.
    ask: RwSignal<Option<(MemberCommand, String)>>,
}

impl Nodes {
    fn start() -> Self {
        let (live, observed) = (Live::from_context(), HistorySignal::from_context());
        let probes = Health::from_context().probes;
        probes.follow(EVERY_MS);
        let made = move || {
            let (status, cluster, probes) =
                (live.status.get()?, live.cluster.get(), probes.all.read());
            let (status, cluster, probes, now_ms) =
                (&*status, cluster.as_deref(), &*probes, live.now.get());
            Some(observed.with(|story| {
                rows(Sources {
                    status,
                    cluster,
                    probes,
                    story,
                    now_ms,
                })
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

    /// Returns a member's row, with reactive tracking.
    fn row(self, name: &str) -> Option<NodeRow> {
        self.rows
            .read()
            .iter()
            .find(|row| row.name == name)
            .cloned()
    }

    /// The names and addresses of the other members whose last probe got no status.
    fn unreachable(self) -> Vec<(String, String)> {
        let (rows, probes) = (self.rows.read(), self.probes.all.read());
        let is_silent =
            |row: &&NodeRow| !row.serving && probes.get(&row.name).is_some_and(|it| it.misses > 0);
        rows.iter()
            .filter(is_silent)
            .map(|row| (row.name.clone(), row.http.clone()))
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
            .find(|row| row.serving)
            .map(|row| row.http);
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
