//! The top line of every screen: verdict, environment, leader, serving node and connection.

use conclave_shared::{
    NodeStatus, Role,
    verdict::{UNREACHABLE_AFTER_MS, is_cut_off},
};
use leptos::prelude::*;

use crate::{
    api::{Health, Live},
    model::{address::Screen, connection::StreamStatus, seats::NodeRole, text::age},
    parts::{Mark, Name, Span},
};

#[component]
pub(super) fn StatusLine(screen: Memo<Screen>) -> impl IntoView {
    let (live, health) = (Live::from_context(), Health::from_context());
    let of = move |text: fn(&NodeStatus) -> String| {
        Signal::derive(move || live.status.get().map(|it| text(&it)).unwrap_or_default())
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
    let has_headline = move || screen.get() == Screen::Overview || health.trouble().is_some();
    let is_unknown = move || live.status.read().is_none();
    let env = of(|it| it.env.clone());
    let has_no_env = move || env.read().is_empty();
    let limit = of(|it| if it.read_only { "read-only" } else { "" }.to_owned());
    view! {
        <div class="status-line" data-testid="status-line">
            <p
                class="verdict"
                data-testid="verdict"
                hidden=has_headline
                data-tone=move || health.verdict.get().map(|it| it.tone.as_str())
            >
                <Span class="cut" text=label />
            </p>
            <dl class="facts" hidden=is_unknown>
                <div class="fact env" hidden=has_no_env title=of(|it| format!("Cluster {}", it.cluster_id))>
                    <dt>"Environment"</dt>
                    <dd><Span class="cut" testid="env" text=env /></dd>
                </div>
                <div class="fact led">
                    <dt>"Leader"</dt>
                    <dd>
                        <Mark role=leading />
                        <Name testid="leader" text=leader />
                        <Span class="quiet" testid="unconfirmed" text=doubt />
                    </dd>
                </div>
            </dl>
            <p class="served" hidden=is_unknown>
                <span class="served-by">"Served by "</span>
                <Name testid="node-name" text=of(|it| it.node.clone()) />
                <Span class="badge" testid="read-only" text=limit />
            </p>
            <Connection />
        </div>
    }
}

/// The stream's state, or the age of the data while that is not current.
#[component]
fn Connection() -> impl IntoView {
    let (live, health) = (Live::from_context(), Health::from_context());
    let is_old = move || health.is_stale.get() || live.silence.get() > 0;
    let word = move || match (live.connection.get(), health.age_ms.get()) {
        (StreamStatus::Paused, _) => "Paused".to_owned(),
        (_, Some(ms @ UNREACHABLE_AFTER_MS..)) if is_old() => format!("Data is {} old", age(ms)),
        _ if is_old() && live.status.read().is_some() => "Data may be old".to_owned(),
        _ if live.diagnosis.read().is_some() => "No data".to_owned(),
        (StreamStatus::Live, _) => "Live".to_owned(),
        (StreamStatus::Reconnecting(_), _) => "Connecting".to_owned(),
        (StreamStatus::Offline, _) => "Offline".to_owned(),
    };
    view! {
        <p class="connection" data-stale=is_old>
            <span class="pulse" aria-hidden="true"></span>
            <Span testid="connection" text=word />
        </p>
    }
}
