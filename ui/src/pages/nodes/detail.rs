//! Details of one member: its actions, and the facts that its row lacks.

use std::sync::Arc;

use conclave_shared::NodeStatus;
use leptos::prelude::*;

use super::{Nodes, denied};
use crate::{
    browser::{after, focus, time_of},
    model::{
        address::{Address, Screen},
        member::MemberView,
        nodes::{MemberCommand, change::no_leader_hint, notes::multi},
        text::{age, grouped, size},
    },
    parts::{Button, Fact, Icon, Line, Span, href},
};

/// Age above which a status is called old, milliseconds.
const OLD_MS: u64 = 4_000;

type OwnStatus = Memo<Option<Arc<NodeStatus>>>;

#[component]
pub(super) fn NodeDetail(nodes: Nodes, name: String) -> impl IntoView {
    let node = StoredValue::new(name.clone());
    // While the serving node is cut off, the rows have the leader's view, which lacks its status.
    let dated = move || match nodes
        .live
        .status
        .get()
        .filter(|it| it.node == *node.read_value())
    {
        Some(status) => Some((Arc::new(NodeStatus::clone(&status)), status.now_ms)),
        None => nodes.row(&node.read_value())?.status,
    };
    let own = Memo::new(move |_| Some(dated()?.0));
    let offered = Memo::new(move |_| {
        nodes
            .row(&node.read_value())
            .as_ref()
            .map(MemberCommand::offered)
    });
    let button = move |action: MemberCommand| {
        let (class, testid) = match action {
            MemberCommand::Remove => ("danger-button", "member-remove"),
            MemberCommand::Promote => ("", "member-promote"),
            MemberCommand::Hand => ("", "member-hand"),
            MemberCommand::StepDown => ("", "member-step-down"),
        };
        let ask = move || nodes.ask.set(Some((action, node.get_value())));
        view! { <Button class testid label=action.words(&node.read_value()) writes=true off=denied on_click=ask /> }
    };
    let of = move |text: fn(MemberView) -> String| {
        Signal::derive(move || nodes.row(&node.read_value()).map(text).unwrap_or_default())
    };
    let gone = move || view! { <Line class="quiet" testid="node-gone" text=format!("{} is not a member of this cluster.", node.read_value()) /> };
    let outdated = move || {
        let ms = nodes.live.now.get().saturating_sub(dated()?.1);
        (ms > OLD_MS).then(|| format!("These facts are {} old.", age(ms)))
    };
    // On a narrow screen the details are below the visible part of the table.
    after(0, || {
        focus("[data-testid=node-detail]");
    });
    view! {
        <section class="nodes-detail" tabindex="-1" data-testid="node-detail" data-node=name.clone() aria-label=name.clone()>
            <div class="screen-head">
                <h2>{name.clone()}</h2>
                <a class="button icon-button" aria-label="Close the details" href=href(&Address::of(Screen::Nodes))>
                    <Icon name="close" />
                </a>
            </div>
            <Show when=move || offered.read().is_some() fallback=gone>
                <div class="toolbar">
                    {move || offered.get().unwrap_or_default().into_iter().map(button).collect_view()}
                    <Span class="hint" testid="done-by" text=move || leader_hint(nodes) />
                </div>
                <Line class="warn" text=move || outdated().unwrap_or_default() />
                <dl class="properties" data-testid="node-facts">
                    <Fact label="Member" testid="node-member" value=of(|it| format!("{}, id {}", it.kind(), it.id)) />
                    <Fact label="Raft address" class="mono" value=of(|it| it.raft) />
                    {facts(own, MAIN_FACTS)}
                </dl>
                <details class="nodes-fold" data-testid="node-more">
                    <summary>"Log and other details"</summary>
                    <dl class="properties">{facts(own, FOLDED_FACTS)}</dl>
                </details>
            </Show>
        </section>
    }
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

const MAIN_FACTS: &[StatusFact] = &[
    ("etcd API", |it| it.etcd.clone().unwrap_or_default()),
    ("Running for", |it| age(it.uptime_ms)),
    ("Keys", |it| {
        format!("{}, {}", grouped(it.keys), size(it.bytes))
    }),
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

const FOLDED_FACTS: &[StatusFact] = &[
    ("Term", |it| grouped(it.term)),
    ("Last leader contact", |it| {
        it.leader_contact_age_ms.map(age).unwrap_or_default()
    }),
    ("First log index", |it| grouped(it.purged_index + 1)),
    ("Last log index", |it| grouped(it.last_log_index)),
    ("Committed", |it| grouped(it.commit_index)),
    ("Applied", |it| grouped(it.applied_index)),
    ("Snapshot", |it| grouped(it.snapshot_index)),
    ("History since", history_since),
    ("State hash", |it| {
        format!(
            "{} at {}",
            it.state_hash.hash,
            grouped(it.state_hash.revision)
        )
    }),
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
    let revision = status.oldest_revision.map(grouped).unwrap_or_default();
    match status.oldest_wall_time_ms {
        Some(oldest) => format!("{} (revision {revision})", time_of(oldest)),
        None => revision,
    }
}

fn data_format(status: &NodeStatus) -> String {
    // Version 0.2.0 reports no format, and has format 3.
    let format = status.format.unwrap_or(3);
    match status.highest_format {
        Some(highest) if highest > format => format!("{format} (this node supports {highest})"),
        _ => format.to_string(),
    }
}
