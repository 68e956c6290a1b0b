//! The members as a table: the alternative to the diagram, also for screen readers and narrow
//! screens.

use leptos::prelude::*;

use super::{
    OverviewState,
    cluster::{role_label, short_names},
};
use crate::{
    model::{
        address::{Address, Screen},
        member::{LogSpan, MemberView},
        overview::words,
        text::grouped,
    },
    parts::{Mark, Rows, Span, member_href},
};

/// The width for a name in pixels. It fits the narrowest telephone.
const NAME_WIDTH_PX: u32 = 250;

#[component]
pub(super) fn MemberTable(shared: OverviewState) -> impl IntoView {
    let names = short_names(shared, NAME_WIDTH_PX.into());
    view! {
        <div class="ov-members-frame">
            <table class="table ov-members">
                <caption class="off-screen">"Members of the cluster, as the serving node sees them"</caption>
                <thead>
                    <tr>
                        <th scope="col">"Node"</th>
                        <th scope="col">"Role"</th>
                        <th scope="col">"State"</th>
                        <th scope="col" class="end">"Applied"</th>
                        <th scope="col" class="end">"Last index"</th>
                        <th scope="col" class="end">"Snapshot"</th>
                        <th scope="col">"Address"</th>
                    </tr>
                </thead>
                <tbody>
                    <Rows each=move || shared.topology.read().nodes.clone() key=|it| it.node.clone() let:member>
                        <MemberLine shared names member />
                    </Rows>
                </tbody>
            </table>
        </div>
    }
}

#[component]
fn MemberLine(
    shared: OverviewState,
    names: Memo<Vec<String>>,
    member: Memo<MemberView>,
) -> impl IntoView {
    let node = member.get_untracked().node;
    let index = move |label: &'static str, pick: fn(LogSpan) -> u64| {
        let text = move || {
            member
                .read()
                .log
                .map(pick)
                .filter(|it| *it > 0)
                .map_or("–".to_owned(), grouped)
        };
        view! { <td class="ov-number end" data-label=label>{text}</td> }
    };
    let problems = move || words::problems(&member.read()).join(", ");
    let state = move || match problems() {
        none if none.is_empty() => member.read().lag_text(),
        problems => problems,
    };
    // No link while the table is visually hidden: its focus would be invisible.
    let dashboard = move || {
        shared
            .is_table
            .get()
            .then(|| member_href(&member.read().http, &Address::of(Screen::Overview)))
    };
    view! {
        <tr
            data-testid="node-row"
            data-node=node.clone()
            data-role=move || member.read().seat.as_str()
            data-reachable=move || member.read().seat.reachable()
            data-differs=move || member.read().data_differs
        >
            <th scope="row" title=node.clone() aria-label=node.clone()>
                <Mark role=move || member.read().seat />
                <Span class="strong" testid="row-name" text=move || names.read().get(member.read().at).cloned().unwrap_or_default() />
            </th>
            <td class="ov-role">{role_label(member, shared.now)}</td>
            <td class="ov-state" data-bad=move || !problems().is_empty()>{state}</td>
            {index("Applied", |log| log.applied)}
            {index("Last index", |log| log.last)}
            {index("Snapshot", |log| log.snapshot)}
            <td class="mono"><a href=dashboard>{move || member.get().http}</a></td>
        </tr>
    }
}
