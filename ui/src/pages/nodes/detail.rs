//! Details of one member: its actions, and the facts that its row lacks.

use std::sync::Arc;

use conclave_shared::NodeStatus;
use leptos::prelude::*;

use super::{Nodes, denied};
use crate::{
    browser::{after, time_of},
    model::{
        member::MemberView,
        nodes::{
            MemberCommand,
            change::no_leader_hint,
            notes::{erasure, memory, multi},
        },
        text::{age, count, grouped, size},
    },
    parts::{Button, Fact, Fold, Icon, Line, Prose, ViewState, member_href},
};

/// Age above which a status is called old, milliseconds.
const OLD_AGE_MS: u64 = 4_000;
/// The height that a bar may cover at the top or the bottom of the window, pixels.
const BAR_PX: f64 = 64.0;

type OwnStatus = Memo<Option<Arc<NodeStatus>>>;

/// `note` has the causes of the member's problems.
#[component]
pub(super) fn NodeDetail(nodes: Nodes, row: Memo<MemberView>, note: Memo<String>) -> impl IntoView {
    let (route, name) = (ViewState::from_context(), row.get_untracked().node);
    // While the serving node is cut off, the rows have the leader's view, which lacks its status.
    let dated = move || match nodes.live.status.get() {
        Some(status) if status.node == row.read().node => {
            Some((Arc::new(NodeStatus::clone(&status)), status.now_ms))
        }
        _ => row.get().status,
    };
    let own = Memo::new(move |_| Some(dated()?.0));
    let offered = Memo::new(move |_| MemberCommand::offered(&row.read()));
    let button = move |action: MemberCommand| {
        let (class, testid) = match action {
            MemberCommand::Remove => ("quiet-button danger", "member-remove"),
            MemberCommand::Promote => ("", "member-promote"),
            MemberCommand::Hand => ("", "member-hand"),
            MemberCommand::StepDown => ("", "member-step-down"),
        };
        let ask = move || nodes.ask.set(Some((action, row.get_untracked().node)));
        view! { <Button class testid label=action.button() writes=true off=denied on_click=ask /> }
    };
    let of = move |text: fn(&MemberView) -> String| Signal::derive(move || text(&row.read()));
    let outdated = move || {
        let ms = nodes.live.now.get().saturating_sub(dated()?.1);
        (ms > OLD_AGE_MS).then(|| format!("These facts are {} old.", age(ms)))
    };
    after(0, || _ = reveal());
    view! {
        <section data-testid="node-detail" data-node=name.clone() aria-label=name.clone()>
            <p class="warn" data-testid="node-note" hidden=move || note.read().is_empty()><Prose text=note /></p>
            <Line class="hint" text=move || outdated().unwrap_or_default() />
            <div class="nodes-facts" data-testid="node-facts">
                <dl class="properties">
                    <Fact label="Member" testid="node-member" value=of(|it| format!("{}, id {}", it.kind(), it.id)) />
                    <Fact label="Raft address" class="mono" value=of(|it| it.raft.clone()) />
                    {facts(own, MEMBER_FACTS)}
                </dl>
                <dl class="properties">
                    {facts(own, DATA_FACTS)}
                    <Fact label="Disk sync" testid="node-sync" value=of(|it| it.sync_text().replace("Disk sync ", "")) />
                </dl>
            </div>
            <Fold label="Log and other details" testid="node-more-open">
                <div class="nodes-facts" data-testid="node-more">
                    <dl class="properties">{facts(own, LOG_FACTS)}</dl>
                    <dl class="properties">{facts(own, OTHER_FACTS)}</dl>
                </div>
            </Fold>
            <div class="toolbar">
                <a class="button nodes-visit" href=move || member_href(&row.read().http, &route.address.read())><Icon name="external" />"Open its dashboard"</a>
                {move || offered.get().into_iter().map(button).collect_view()}
            </div>
            <Line class="hint" testid="done-by" text=move || leader_hint(nodes) />
        </section>
    }
    .into_any()
}

/// Scrolls the open row and its details into sight. If they do not fit, the row is at the top.
fn reveal() -> Option<()> {
    let open = document()
        .query_selector("tbody:has(.nodes-detail)")
        .ok()??;
    let height = window().inner_height().ok()?.as_f64()?;
    if open.get_bounding_client_rect().bottom() > height - BAR_PX {
        open.scroll_into_view_with_bool(false);
    }
    if open.get_bounding_client_rect().top() < BAR_PX {
        open.scroll_into_view_with_bool(true);
    }
    Some(())
}

/// Returns the hint shown while there is no leader; otherwise empty.
pub(super) fn leader_hint(nodes: Nodes) -> String {
    let status = nodes.live.status.get();
    status
        .map(|status| no_leader_hint(&status.node, status.leader.as_deref()))
        .unwrap_or_default()
}

/// A label and its value. An empty value is left out.
type StatusFact = (&'static str, fn(&NodeStatus) -> String);

const MEMBER_FACTS: &[StatusFact] = &[
    ("etcd API", |it| it.etcd.clone().unwrap_or_default()),
    ("Version", |it| it.version.clone()),
    ("Running for", |it| age(it.uptime_ms)),
    ("Certificate valid until", |it| {
        it.certificate
            .map(|it| time_of(it.not_after_ms))
            .unwrap_or_default()
    }),
];

const DATA_FACTS: &[StatusFact] = &[
    ("Term", |it| grouped(it.term)),
    ("Data", |it| {
        format!("{}, {}", count(it.keys, "key", "keys"), size(it.bytes))
    }),
    ("Memory", memory),
    ("Multi-master keys", multi),
    ("Client writes", |it| {
        if it.read_only {
            "refused: started with -read-only"
        } else {
            ""
        }
        .to_owned()
    }),
];

const LOG_FACTS: &[StatusFact] = &[
    ("Last leader contact", |it| {
        it.leader_contact_age_ms.map(age).unwrap_or_default()
    }),
    ("First log index", |it| grouped(it.purged_index + 1)),
    ("Last log index", |it| grouped(it.last_log_index)),
    ("Committed", |it| grouped(it.commit_index)),
    ("Applied", |it| grouped(it.applied_index)),
    ("Snapshot", |it| grouped(it.snapshot_index)),
    ("History since", history_since),
    ("History erased", erasure),
    ("State hash", |it| {
        format!(
            "{} at {}",
            it.state_hash.hash,
            grouped(it.state_hash.revision)
        )
    }),
];

const OTHER_FACTS: &[StatusFact] = &[
    ("Data format", data_format),
    ("Locks", |it| grouped(it.locks)),
    ("Leases", |it| grouped(it.leases)),
    ("Watchers", |it| grouped(it.watchers)),
    ("Wall clock", |it| time_of(it.now_ms)),
    ("Environment", |it| it.env.clone()),
    ("Secret IDs (the first signs)", |it| {
        it.secret_ids.join(", ")
    }),
    ("Cluster", |it| it.cluster_id.clone()),
];

fn facts(own: OwnStatus, facts: &'static [StatusFact]) -> AnyView {
    let fact = move |&(label, text): &StatusFact| view! { <Fact label value=move || own.get().map(|it| text(&it)).unwrap_or_default() /> };
    facts.iter().map(fact).collect_view().into_any()
}

fn history_since(status: &NodeStatus) -> String {
    let revision = grouped(status.oldest_revision);
    match status.oldest_wall_time_ms {
        Some(oldest) => format!("{} (revision {revision})", time_of(oldest)),
        None => revision,
    }
}

fn data_format(status: &NodeStatus) -> String {
    status
        .format
        .map(|it| grouped(it.into()))
        .unwrap_or_default()
}
