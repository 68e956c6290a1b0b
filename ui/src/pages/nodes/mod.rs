//! The Nodes screen: the members, their details and changes, and the earlier outages.

mod add;
mod change;
mod detail;
mod history;
mod table;

use conclave_shared::api::access::Permission;
use leptos::prelude::*;

use crate::{
    api::{Live, Login, follow_topology},
    model::{member::MemberView, nodes::MemberCommand, topology::Topology},
    parts::{Button, Line, Title, TroublePanel, ViewState},
};

/// What the parts of this screen share.
#[derive(Debug, Clone, Copy)]
struct Nodes {
    live: Live,
    topology: RwSignal<Topology>,
    /// The member whose details are open.
    selected: Memo<Option<String>>,
    /// The action that the open dialog confirms, and its member.
    ask: RwSignal<Option<(MemberCommand, String)>>,
}

impl Nodes {
    fn start() -> Self {
        Self {
            live: Live::from_context(),
            topology: follow_topology(),
            selected: ViewState::from_context().param("node"),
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
    let adding = route.param("add");
    let joint = move || match nodes.live.status.get().is_some_and(|status| status.joint) {
        true => {
            "A membership change is in progress. Until it finishes, writes need a majority of both the old and the new voters."
        }
        false => "",
    };
    view! {
        <div class="screen nodes">
            <Title text="Nodes">
                <Button label="Add a node" icon="plus" testid="member-add" on_click=move || route.set("add", "true") />
            </Title>
            <TroublePanel />
            <Line class="warn" text=joint />
            <table::NodeTable nodes />
            <history::EarlierOutages />
            {move || nodes.ask.get().map(|(action, node)| view! { <change::ChangeDialog nodes action node /> })}
            <Show when=move || adding.read().is_some() && nodes.live.status.read().is_some()>
                <add::AddDialog />
            </Show>
        </div>
    }
}
