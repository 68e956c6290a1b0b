//! Notices above every screen, other than the verdict.

use conclave_shared::api::access::SecurityMode;
use leptos::prelude::*;

use crate::{
    api::{Claims, Health, Live, http::unanswered},
    browser::after,
    model::{
        locks::{
            hold::{HoldState, TabClaim},
            words,
        },
        text::age,
    },
    parts::{Button, Icon, Line, Prose, Rows, Span, aria},
};

/// How long the recovery notice is shown, milliseconds.
const NOTICE_SHOWN_MS: u32 = 8_000;

/// One grey line about a node that is open, with the remedy behind a link.
#[component]
fn OpenDoor(
    testid: &'static str,
    /// The landmark's name.
    label: &'static str,
    text: &'static str,
    /// `None` hides the line.
    remedy: Memo<Option<String>>,
) -> impl IntoView {
    let is_open = RwSignal::new(false);
    let is_shown = Memo::new(move |_| remedy.read().is_some());
    let line = move || {
        view! {
            <section class="notice" data-testid=testid aria-label=label>
                <Icon name="unlock" />
                <p>
                    {text} " "
                    <button
                        type="button"
                        class="link-button"
                        aria-expanded=move || aria(is_open.get())
                        on:click=move |_| is_open.set(!is_open.get())
                    >
                        "How to close it"
                    </button>
                </p>
                <p class="notice-remedy" hidden=move || !is_open.get()>
                    <Prose text=move || remedy.get().unwrap_or_default() />
                </p>
            </section>
        }
        .into_any()
    };
    (move || is_shown.get().then(line)).into_any()
}

/// The notice of a cluster in which some node has a secret, and still serves clients without a token.
#[component]
pub(super) fn Securing() -> impl IntoView {
    let live = Live::from_context();
    let remedy = Memo::new(move |_| {
        let cluster = live.cluster.get()?;
        let statuses = cluster.members.iter().filter_map(|it| it.status.as_ref());
        let securing = statuses.filter(|it| it.security == SecurityMode::Securing);
        let names: Vec<&str> = securing.map(|it| it.node.as_str()).collect();
        let names = names.join(", ");
        (!names.is_empty())
            .then(|| format!("When all clients have tokens, restart {names} without -securing."))
    });
    let text = "Not secured yet: anyone on the private network can still read, change and delete everything.";
    view! { <OpenDoor testid="securing" label="Security is not complete" text remedy /> }
}

#[component]
pub(super) fn Notices() -> impl IntoView {
    let (live, health) = (Live::from_context(), Health::from_context());
    Effect::new(move || {
        if !health.recovered.read().is_empty() {
            after(NOTICE_SHOWN_MS, move || health.recovered.set(String::new()));
        }
    });
    let recovered = move || {
        if health.is_stale.get() {
            String::new()
        } else {
            health.recovered.get()
        }
    };
    // Over HTTP/1.1, each visible window takes one of a browser's six connections for its stream.
    let starved = move || match unanswered().get()
        && live.silence.get() == 0
        && live.writes_off.read().is_none()
    {
        true => {
            "Requests get no response, although the node is live. A browser opens at most six \
                 connections to a node: close another window of this dashboard."
        }
        false => "",
    };
    // The build that served this page, and the node if it now has another.
    let builds = Memo::new(move |last: Option<&Option<(String, Option<String>)>>| {
        let status = live.status.get()?;
        let first = last
            .cloned()
            .flatten()
            .map_or_else(|| status.ui_build.clone(), |it| it.0);
        let node = (first != status.ui_build).then(|| status.node.clone());
        Some((first, node))
    });
    let newer = move || builds.get().and_then(|(_, node)| node);
    let offer = move || {
        format!(
            "{} now serves a different version of the dashboard.",
            newer().unwrap_or_default()
        )
    };
    view! {
        <Line class="notice" testid="caught-up" role="status" text=recovered />
        <Line class="notice" testid="starved" role="status" text=starved />
        <div class="notice" data-testid="newer" hidden=move || newer().is_none()>
            <Icon name="info" />
            <Line text=offer />
            <Button class="link-button" label="Reload" on_click=|| drop(window().location().reload()) />
        </div>
        {super::provider::renewal_notice()}
        <LostClaims />
    }
}

/// Shows each lock that this tab has lost, until the user dismisses it.
#[component]
fn LostClaims() -> impl IntoView {
    let claims = Claims::from_context();
    let lost = move || {
        let mut all = claims.all.get();
        all.retain(|claim| matches!(claim.state, HoldState::Lost(_)));
        all
    };
    let row = move |claim: Memo<TabClaim>| {
        let TabClaim {
            number,
            name,
            owner,
            ttl_ms,
            limit,
            state,
            ..
        } = claim.get();
        let HoldState::Lost(lost) = state else {
            return None;
        };
        let ((before, _), lock, at) = (words::lost(&name, &lost), name.clone(), lost.at);
        // The next holder's token may become known later.
        let after = move || {
            claim.with(|claim| match &claim.state {
                HoldState::Lost(lost) => words::lost(&claim.name, lost).1,
                _ => String::new(),
            })
        };
        Some(view! {
            <div class="lk-lost" data-testid="lock-lost" data-lock=name>
                <Icon name="warn" />
                <p>
                    <Span text=before />
                    <Span ticks=true text=move || age(claims.now.get().saturating_sub(at)) />
                    <Span text=after />
                </p>
                <Button label="Acquire again" on_click=move || claims.take(&lock, owner.clone(), ttl_ms, limit) />
                <Button label="Close" class="quiet-button" on_click=move || claims.dismiss(number) />
            </div>
        })
    };
    view! {
        <div class="lk-lost-all" role="alert">
            <Rows each=lost key=|claim| claim.number.to_string() children=row />
        </div>
    }
}
