//! The members as a table: the alternative to the diagram, also for screen readers and narrow
//! screens.

use leptos::prelude::*;

use super::{OverviewState, table::role_label};
use crate::{
    api::http::member_origin,
    model::{
        member::{LogSpan, MemberView},
        overview::words,
        text::{age, grouped},
    },
    parts::{Mark, Rows, Span},
};

#[component]
pub(super) fn MemberTable(shared: OverviewState) -> impl IntoView {
    view! {
        <div class="ov-members-frame">
            <table class="ov-members">
                <caption class="off-screen">"Members of the cluster, as the serving node sees them"</caption>
                <thead>
                    <tr>
                        <th scope="col">"Node"</th>
                        <th scope="col">"Role"</th>
                        <th scope="col">"Behind"</th>
                        <th scope="col">"Disk"</th>
                        <th scope="col">"Applied"</th>
                        <th scope="col">"Last index"</th>
                        <th scope="col">"Snapshot"</th>
                        <th scope="col">"Last contact"</th>
                        <th scope="col">"Address"</th>
                    </tr>
                </thead>
                <tbody>
                    <Rows each=move || shared.topology.read().nodes.clone() key=|it| it.node.clone() let:member>
                        <MemberLine shared member />
                    </Rows>
                </tbody>
            </table>
        </div>
    }
}

#[component]
fn MemberLine(shared: OverviewState, member: Memo<MemberView>) -> impl IntoView {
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
        view! { <td class="ov-number" data-label=label>{text}</td> }
    };
    let contact = move || match member
        .read()
        .last_contact
        .map(|at| shared.now.get().saturating_sub(at))
    {
        Some(..words::OLD_MS) => "Now".to_owned(),
        Some(ms) => format!("{} ago", age(ms)),
        None => "Unknown".to_owned(),
    };
    // No link while the table is visually hidden: its focus would be invisible.
    let dashboard = move || {
        shared
            .is_table
            .get()
            .then(|| member_origin(&member.read().http) + "/ui/")
    };
    view! {
        <tr
            data-testid="node-row"
            data-node=node.clone()
            data-role=move || member.read().seat.as_str()
            data-reachable=move || member.read().seat.reachable()
            data-differs=move || member.read().data_differs
            data-age=move || words::freshness(member.read().last_contact, shared.now.get())
        >
            <th scope="row">
                <span class="mono">{node.clone()}</span>
                <span class="ov-you" hidden=move || !member.read().serving>"this node"</span>
            </th>
            <td class="ov-part">
                <Mark role=move || member.read().seat />
                <Span text=role_label(member, shared.now) />
            </td>
            <td class="ov-behind">{move || member.read().lag_text()}</td>
            <td class="ov-sync">{move || member.read().sync_text()}</td>
            {index("Applied", |log| log.applied)}
            {index("Last index", |log| log.last)}
            {index("Snapshot", |log| log.snapshot)}
            <td class="ov-heard">{contact}</td>
            <td class="ov-address mono"><a href=dashboard>{move || member.get().http}</a></td>
        </tr>
    }
}
