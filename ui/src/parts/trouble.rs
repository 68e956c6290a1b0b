//! The panel that says what is wrong, what still works and what to do.

use conclave_shared::verdict::HealthVerdict;
use leptos::prelude::*;

use crate::{
    api::{Health, Live, Login},
    model::{nodes::Probe, text::age},
    parts::{
        Button, CertificateHint, Command, Icon, Line, Rows, Span, ViewState, aria, member_href,
    },
};

/// The panel, shown while the verdict has advice, and its announcements for screen readers.
#[component]
pub(crate) fn TroublePanel() -> impl IntoView {
    let health = Health::from_context();
    let verdict = Memo::new(move |_| health.trouble());
    view! {
        <Show when=move || verdict.read().is_some()>
            <Panel verdict />
        </Show>
        <Announcer verdict />
    }
}

#[component]
fn Panel(verdict: Memo<Option<HealthVerdict>>) -> impl IntoView {
    let (live, health) = (Live::from_context(), Health::from_context());
    let route = ViewState::from_context();
    let kind = move || verdict.read().as_ref().map_or("", |it| it.kind);
    let problem = move || {
        let old = match (health.is_stale.get(), health.age_ms.get()) {
            (false, _) => String::new(),
            _ if live.status.read().is_none() => String::new(),
            (true, Some(ms)) => format!(" The data shown is {} old.", age(ms)),
            (true, None) => " The data shown is of unknown age.".to_owned(),
        };
        verdict
            .get()
            .map(|it| it.headline + &old)
            .unwrap_or_default()
    };
    let other = move || health.alternative.get().filter(|_| health.is_stale.get());
    let asks_again = move || match (other(), Login::of_tab().name()) {
        (Some(other), Some(_)) => format!("{} asks for your token again.", other.node),
        _ => String::new(),
    };
    view! {
        <section
            class="bar"
            data-testid="bar"
            aria-label="Connection or cluster problem"
            data-kind=kind
            data-tone=move || verdict.get().map(|it| it.tone.as_str())
        >
            <Icon name="warn" />
            <div class="bar-text">
                <Line class="strong" testid="bar-text" text=problem />
                <p>
                    <Span testid="bar-works" text=move || verdict.get().map(|it| it.works).unwrap_or_default() />
                    " "
                    <Span testid="bar-advice" text=move || verdict.get().map(|it| it.advice).unwrap_or_default() />
                </p>
                <Line class="bar-details" testid="bar-details" text=move || details(verdict.get()) />
                <Show when=move || health.is_stale.get() && kind() != "removed">
                    <OtherMembers />
                </Show>
                <details hidden=move || kind() != "no-quorum" data-testid="bar-recover">
                    <summary>"If the other disks are lost for good"</summary>
                    <p>
                        "Recovery makes one node the whole cluster, and can lose the newest writes. "
                        "Stop that node, and first see what would happen. DIR is its data directory."
                    </p>
                    <Command text="conclave recover --dry-run --data-dir DIR" />
                </details>
            </div>
            <div class="bar-actions">
                <a
                    class="button"
                    data-testid="go-on"
                    hidden=move || other().is_none()
                    href=move || other().map(|it| member_href(&it.http, &route.address.read()))
                >
                    {move || format!("Continue on {}", other().map(|it| it.node).unwrap_or_default())}
                </a>
                <Button
                    label="Retry now"
                    testid="bar-retry"
                    hidden=move || !matches!(kind(), "lost" | "refused" | "no-network")
                    on_click=move || live.retry()
                />
                <Line class="hint" testid="go-on-token" text=asks_again />
            </div>
        </section>
    }
}

/// Returns the members' problems, one a line.
fn details(verdict: Option<HealthVerdict>) -> String {
    // In these cases the node's view of the others says nothing about them.
    let verdict = verdict.filter(|it| !matches!(it.kind, "cut-off" | "electing" | "removed"));
    verdict.map(|it| it.details.join("\n")).unwrap_or_default()
}

/// Another member as this browser finds it.
#[derive(Clone, PartialEq)]
struct ProbedMember {
    node: String,
    http: String,
    is_reached: bool,
    /// It has answered at its own address, not only through a load balancer.
    has_link: bool,
    summary: String,
}

/// Lists the other members. Each reachable one links to the same view on its own dashboard.
#[component]
fn OtherMembers() -> impl IntoView {
    let (live, probes) = (Live::from_context(), Health::from_context().probes);
    let route = ViewState::from_context();
    let members = move || {
        let Some(status) = live.status.get() else {
            return Vec::new();
        };
        let probed = |(node, probe): (&String, &Probe)| {
            let member = status
                .members
                .iter()
                .find(|it| it.node == *node && *node != status.node)?;
            Some(ProbedMember {
                node: node.clone(),
                http: member.http.clone(),
                is_reached: probe.status().is_some(),
                has_link: probe.status().is_some() && probes.can_link(node),
                summary: match probes.may_ask(&member.http) || probe.status().is_some() {
                    true => probe.summary(),
                    false => "not checked: it joined after this page was loaded".to_owned(),
                },
            })
        };
        probes.all.read().iter().filter_map(probed).collect()
    };
    let unreachable = move || {
        let silent = members().into_iter().filter(|it| !it.is_reached);
        silent.map(|it| (it.node, it.http)).collect::<Vec<_>>()
    };
    let row = move |member: Memo<ProbedMember>| {
        let node = member.get().node;
        let href = move || {
            let member = member.read();
            member
                .has_link
                .then(|| member_href(&member.http, &route.address.read()))
        };
        view! {
            <li>
                <a
                    data-testid="bar-node"
                    data-node=node.clone()
                    data-reachable=move || aria(member.read().is_reached)
                    href=href
                >
                    {node.clone()}
                </a>
                " "
                <Span class="quiet" text=move || member.get().summary />
            </li>
        }
    };
    view! {
        <div class="bar-nodes" hidden=move || members().is_empty()>
            <span class="quiet">"From your browser:"</span>
            <ul><Rows each=members key=|member| member.node.clone() children=row /></ul>
            <CertificateHint unreachable />
        </div>
    }
}

/// Announces leader changes and problems, without the parts that change every second.
#[component]
fn Announcer(verdict: Memo<Option<HealthVerdict>>) -> impl IntoView {
    let live = Live::from_context();
    let message = RwSignal::new(String::new());
    Effect::new(move |last: Option<Option<String>>| {
        let last = last.flatten();
        let Some((status, leader)) = live
            .status
            .get()
            .and_then(|it| Some((it.clone(), it.leader.clone()?)))
        else {
            return last;
        };
        if let Some(last) = last.filter(|last| *last != leader) {
            message.set(format!(
                "{leader} is leader, term {} (was {last}).",
                status.term
            ));
        }
        Some(leader)
    });
    Effect::new(move |last: Option<Option<String>>| {
        let verdict = verdict.get();
        let label = verdict.as_ref().map(|it| it.label.clone());
        if label != last.flatten() {
            message.set(verdict.map(|it| it.headline).unwrap_or_default());
        }
        label
    });
    view! { <Line class="off-screen" testid="announcer" role="status" text=message /> }
}
