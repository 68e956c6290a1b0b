//! The Nodes screen: the members table, the details of one member, and membership changes.

mod add;
mod change;
mod detail;
mod history;
mod table;

use conclave_shared::api::access::Permission;
use leptos::prelude::*;

use crate::{
    api::{Live, Login, follow_topology},
    model::{
        member::MemberView,
        nodes::{MemberCommand, join::quoted},
        topology::Topology,
    },
    parts::{Button, Command, Line, Title, ViewState},
};

/// What the parts of this screen share.
#[derive(Debug, Clone, Copy)]
struct Nodes {
    live: Live,
    topology: RwSignal<Topology>,
    /// The action that the open dialog confirms, and its member.
    ask: RwSignal<Option<(MemberCommand, String)>>,
}

impl Nodes {
    fn start() -> Self {
        Self {
            live: Live::from_context(),
            topology: follow_topology(),
            ask: RwSignal::new(None),
        }
    }

    /// Returns a member, with reactive tracking.
    fn row(self, name: &str) -> Option<MemberView> {
        self.topology
            .read()
            .nodes
            .iter()
            .find(|row| row.node == name)
            .cloned()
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
            .row(&nodes.topology.read().serving)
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
            {move || selected.get().map(|name| view! { <detail::NodeDetail nodes name /> })}
            <history::ClusterChanges />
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
