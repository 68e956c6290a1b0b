//! The top line of every screen: verdict, serving node, leader, environment and connection.

use conclave_shared::{NodeStatus, Role, verdict::is_cut_off};
use leptos::prelude::*;

use crate::{
    api::{Health, Live},
    model::{connection::StreamStatus, seats::NodeRole, text::age},
    parts::{Mark, Span},
};

fn role_text(status: &NodeStatus) -> String {
    let role = match status.role {
        Role::Learner if status.is_read_replica() => "read replica",
        role => role.as_str(),
    };
    role.to_owned() + if status.read_only { ", read-only" } else { "" }
}

#[component]
pub(super) fn StatusLine() -> impl IntoView {
    let (live, health) = (Live::from_context(), Health::from_context());
    let of = move |text: fn(&NodeStatus) -> String| {
        Signal::derive(move || live.status.get().map(|it| text(&it)).unwrap_or_default())
    };
    let own_role = of(role_text);
    let role = move || match health.verdict.get().map(|it| it.kind) {
        Some("cut-off") => "cut off".to_owned(),
        Some("lost") => "unreachable".to_owned(),
        Some(kind @ ("starting" | "suspended")) => kind.to_owned(),
        _ => own_role.get(),
    };
    let own_leader = of(|it| it.known_leader().unwrap_or("none").into());
    let leader = move || {
        health
            .other_leader
            .get()
            .unwrap_or_else(|| own_leader.get())
    };
    let leading = Memo::new(move |_| match live.status.get() {
        _ if health.other_leader.read().is_some() => NodeRole::Leader,
        Some(status) if status.role == Role::Removed || status.known_leader().is_none() => {
            NodeRole::Unknown
        }
        Some(status) if is_cut_off(&status) || health.is_stale.get() => NodeRole::Unconfirmed,
        Some(_) => NodeRole::Leader,
        None => NodeRole::Unknown,
    });
    let doubt = move || {
        if leading.get() == NodeRole::Unconfirmed {
            "unconfirmed"
        } else {
            ""
        }
    };
    let label = move || health.verdict.get().map(|it| it.label).unwrap_or_default();
    view! {
        <div class="status-line" data-testid="status-line">
            <p
                class="verdict"
                data-testid="verdict"
                data-tone=move || health.verdict.get().map(|it| it.tone.as_str())
            >
                {label}
            </p>
            <dl class="facts" hidden=move || live.status.read().is_none()>
                <div class="fact served">
                    <dt>"Served by"</dt>
                    <dd>
                        <Span class="strong" testid="node-name" text=of(|it| it.node.clone()) />
                        <span class="quiet">"(" <Span testid="node-role" text=role /> ")"</span>
                    </dd>
                </div>
                <div class="fact led">
                    <dt>"Leader"</dt>
                    <dd>
                        <Mark role=leading />
                        <Span testid="leader" text=leader />
                        <Span class="quiet" testid="unconfirmed" text=doubt />
                    </dd>
                </div>
                <div class="fact env" title=of(|it| format!("Cluster {}", it.cluster_id))>
                    <dt>"Environment"</dt>
                    <dd><Span class="cut" testid="env" text=of(|it| it.env.clone()) /></dd>
                </div>
            </dl>
            <Connection />
        </div>
    }
}

/// The stream's state, and the age of the data while that is not current.
#[component]
fn Connection() -> impl IntoView {
    let (live, health) = (Live::from_context(), Health::from_context());
    let old = move || health.age_ms.get().map(age).unwrap_or_default();
    let word = move || match live.connection.get() {
        _ if live.diagnosis.read().is_some() => "No events".to_owned(),
        StreamStatus::Live if health.is_stale.get() => format!("Stale {}", old()),
        StreamStatus::Live => "Live".to_owned(),
        StreamStatus::Reconnecting(0) => "Connecting".to_owned(),
        StreamStatus::Reconnecting(attempts) => format!("Reconnecting ({attempts})"),
        StreamStatus::Paused => "Paused".to_owned(),
        StreamStatus::Offline => "Offline".to_owned(),
    };
    let silence = move || match live.silence.get() {
        0 => String::new(),
        // The node responds, although it has no stream.
        _ if live.diagnosis.read().is_some() => String::new(),
        silent => format!(
            "no contact for {}",
            age(health.age_ms.get().unwrap_or(silent))
        ),
    };
    view! {
        <p class="connection" data-stale=move || health.is_stale.get()>
            <span class="pulse" aria-hidden="true"></span>
            <Span testid="connection" text=word />
            <Span class="silence quiet" testid="silence" text=silence />
        </p>
    }
}
