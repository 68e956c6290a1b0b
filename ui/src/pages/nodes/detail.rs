//! Details of one member: status, log position, history and actions.

use std::sync::Arc;

use conclave_shared::NodeStatus;
use leptos::prelude::*;
use wasm_bindgen::JsValue;

use super::{Nodes, denied, history::MemberChanges};
use crate::{
    browser::time_of,
    model::{
        address::{Address, Screen},
        nodes::{ClusterHistory, LogBar, MemberCommand, change::no_leader_hint, position::SHOWN},
        text::{age, grouped, size},
    },
    parts::{Button, CopyButton, Fact, Icon, Line, Span, href},
};

type OwnStatus = Memo<Option<Arc<NodeStatus>>>;

#[component]
pub(super) fn NodeDetail(nodes: Nodes, name: String) -> impl IntoView {
    let node = StoredValue::new(name.clone());
    let own = Memo::new(move |_| {
        nodes
            .observed
            .with(|story| Some(story.last(&node.read_value())?.0.clone()))
    });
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
    let addresses = move || {
        nodes
            .row(&node.read_value())
            .map(|row| format!("{}, Raft {}", row.http, row.raft))
    };
    let gone = move || view! { <Line class="quiet" testid="node-gone" text=format!("{} is not a member of this cluster.", node.read_value()) /> };
    let raw = move || {
        let probes = nodes.probes.all.read();
        probes
            .get(&*node.read_value())
            .filter(|it| it.status().is_some())
            .map(|it| indented(&it.raw))
    };
    let raw = Memo::new(move |_| raw().unwrap_or_default());
    view! {
        <section class="nodes-detail" data-testid="node-detail" data-node=name.clone() aria-label=name.clone()>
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
                <div class="nodes-columns">
                    <dl class="properties" data-testid="node-facts">
                        <Fact label="Addresses" class="mono" value=move || addresses().unwrap_or_default() />
                        <StatusFacts own />
                    </dl>
                    <Position nodes own />
                </div>
            </Show>
            <MemberChanges nodes node />
            <details class="nodes-raw" data-testid="node-raw">
                <summary>"Raw status (JSON)"</summary>
                <Line class="quiet" text=move || if raw.read().is_empty() { "Your browser got no response from this node." } else { "" } />
                <pre tabindex="0" role="group" aria-label="Status as JSON">{raw}</pre>
                <CopyButton testid="raw-copy" text=raw />
            </details>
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

#[component]
fn StatusFacts(own: OwnStatus) -> impl IntoView {
    type StatusFact = (&'static str, &'static str, fn(&NodeStatus) -> String);
    let facts: [StatusFact; 18] = [
        ("etcd API", "mono", |it| {
            it.etcd.clone().unwrap_or_else(|| "off".to_owned())
        }),
        ("Data format", "", data_format),
        ("Leader", "", |it| {
            it.leader.clone().unwrap_or_else(|| "No leader".to_owned())
        }),
        ("Last leader contact", "", |it| {
            it.leader_contact_age_ms.map_or_else(|| "–".to_owned(), age)
        }),
        ("Revision", "number", |it| grouped(it.revision)),
        ("State hash", "mono", |it| {
            format!(
                "{} at {}",
                it.state_hash.hash,
                grouped(it.state_hash.revision)
            )
        }),
        ("Snapshot", "number", |it| grouped(it.snapshot_index)),
        ("First log index", "number", |it| {
            grouped(it.purged_index + 1)
        }),
        ("History since", "number", |it| {
            it.oldest_revision.map_or_else(|| "–".to_owned(), grouped)
        }),
        ("Keys", "number", |it| {
            format!("{}, {}", grouped(it.keys), size(it.bytes))
        }),
        ("Locks", "number", |it| grouped(it.locks)),
        ("Leases", "number", |it| grouped(it.leases)),
        ("Watchers", "number", |it| grouped(it.watchers)),
        ("Client writes", "", |it| {
            if it.read_only {
                "refused: started with -read-only"
            } else {
                "accepted"
            }
            .to_owned()
        }),
        ("Wall clock", "number", |it| time_of(it.now_ms)),
        ("Environment", "mono", |it| it.env.clone()),
        ("Secret IDs (the first signs)", "mono", |it| {
            it.secret_ids.join(", ")
        }),
        ("Cluster", "mono", |it| it.cluster_id.clone()),
    ];
    let fact = move |(label, class, text): StatusFact| {
        view! { <Fact label class value=move || own.get().map_or_else(|| "–".to_owned(), |it| text(&it)) /> }
    };
    facts.into_iter().map(fact).collect_view()
}

fn data_format(status: &NodeStatus) -> String {
    // Version 0.2.0 reports no format, and has format 3.
    let format = status.format.unwrap_or(3);
    match status.highest_format {
        Some(highest) if highest > format => format!("{format} (this node supports {highest})"),
        _ => format.to_string(),
    }
}

/// The member's log against the newest entries of the cluster. Each entry is one SVG unit wide.
#[component]
fn Position(nodes: Nodes, own: OwnStatus) -> impl IntoView {
    let bar = move || {
        Some(LogBar::of(
            &*own.get()?,
            nodes.observed.with(ClusterHistory::newest),
        ))
    };
    let sentence = move || bar().map(|bar| bar.sentence()).unwrap_or_default();
    let index = move |offset: u64| {
        move || {
            bar()
                .map(|bar| grouped(bar.from + offset))
                .unwrap_or_default()
        }
    };
    let rect = |(part, begin, end): (&'static str, u64, u64)| {
        view! { <rect class="nodes-bar-part" data-part=part x=begin.to_string() y="0" width=(end - begin).to_string() height="12" /> }
    };
    let parts = move || {
        let bar = bar()?;
        let parts = bar
            .parts
            .iter()
            .map(|(part, begin, end)| (part.as_str(), *begin, *end));
        let post = bar
            .snapshot
            .map(|at| ("snapshot", at.saturating_sub(1), at));
        Some(parts.chain(post).map(rect).collect_view())
    };
    let entry = move |part: &'static str| {
        view! { <span class="ov-legend-entry"><svg class="nodes-sample" aria-hidden="true">{rect((part, 0, 16))}</svg>{part}</span> }
    };
    view! {
        <div class="nodes-position">
            <h3>"Log, last 256 entries"</h3>
            <svg class="nodes-bar" viewBox=format!("0 0 {SHOWN} 12") preserveAspectRatio="none" role="img" aria-label=sentence>{parts}</svg>
            <div class="nodes-scale number" aria-hidden="true"><Span text=index(0) /><Span text=index(SHOWN - 1) /></div>
            <Line testid="node-position" text=sentence />
            <p class="ov-legend">{["applied", "committed", "stored", "missing", "snapshot"].map(entry)}</p>
        </div>
    }
}

/// Pretty-prints JSON; invalid JSON is returned unchanged.
fn indented(text: &str) -> String {
    let indent =
        |value| js_sys::JSON::stringify_with_replacer_and_space(&value, &JsValue::NULL, &2.into());
    js_sys::JSON::parse(text)
        .and_then(indent)
        .map_or_else(|_| text.to_owned(), String::from)
}
