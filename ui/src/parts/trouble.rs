//! The one panel that says what is wrong, what that means and what to do next.

use conclave_shared::{Role, verdict::UNREACHABLE_AFTER_MS};
use leptos::prelude::*;

use super::{
    Button, CertificateHint, Command, CopyButton, Fold, Icon, Line, Name, Prose, Rows, Span,
    UnsavedDraft, UnsavedDrafts, ViewState, aria, member_href,
};
use crate::{
    api::{Health, Live, Login},
    browser::time_of_day,
    model::{
        connection::StreamStatus,
        live::story::TroubleStory,
        nodes::Probe,
        text::{DAY_MS, age, count},
    },
};

/// The panel, shown while the verdict has advice.
#[component]
pub(crate) fn TroublePanel() -> impl IntoView {
    let health = Health::from_context();
    let is_shown = Memo::new(move |_| health.trouble().is_some());
    (move || is_shown.get().then(Panel)).into_any()
}

#[component]
fn Panel() -> impl IntoView {
    let (live, health) = (Live::from_context(), Health::from_context());
    let story = Memo::new(move |_| {
        let since = match health.age_ms.get() {
            Some(ms @ DAY_MS..) => format!("For {}", age(ms)),
            Some(ms @ UNREACHABLE_AFTER_MS..) => {
                format!("Since {}", time_of_day(live.now.get().saturating_sub(ms)))
            }
            _ => String::new(),
        };
        let cluster = live.cluster.get();
        let tell = |verdict| TroubleStory::of(&verdict, cluster.as_deref(), &since);
        health.verdict.get().map(tell).unwrap_or_default()
    });
    let part = move |of: fn(&TroubleStory) -> String| Signal::derive(move || of(&story.read()));
    view! {
        <section
            class="trouble"
            data-testid="bar"
            aria-label="Connection or cluster problem"
            data-kind=move || health.verdict.get().map(|it| it.kind)
            data-tone=move || health.verdict.get().map(|it| it.tone.as_str())
        >
            <Icon name="warn" />
            <div class="trouble-head">
                <h2 data-testid="bar-text"><Prose text=part(|it| it.headline.clone()) /></h2>
                <p data-testid="bar-works"><Prose text=part(|it| it.consequence.clone()) /></p>
                <p data-testid="bar-others" hidden=move || story.read().others.is_empty()>
                    <strong>"Also: "</strong>
                    <Prose text=part(|it| it.others.join(" ")) />
                </p>
            </div>
            <div class="trouble-step">
                <p data-testid="bar-advice">
                    <strong><Prose text=part(|it| it.step.clone()) /></strong>
                    " "
                    <Prose text=part(|it| it.step_note.clone()) />
                </p>
                <WaysOut />
            </div>
            <Folds story />
        </section>
    }
    .into_any()
}

#[component]
fn Folds(story: Memo<TroubleStory>) -> impl IntoView {
    let (live, health) = (Live::from_context(), Health::from_context());
    let has_checks = Memo::new(move |_| {
        let is_member = live.status.get().is_some_and(|it| it.role != Role::Removed);
        health.is_stale.get() && is_member
    });
    let attempts = move || match live.connection.get() {
        StreamStatus::Reconnecting(failed @ 1..) => {
            format!(
                "The page keeps reconnecting: {} so far.",
                count(failed.into(), "attempt", "attempts")
            )
        }
        _ => String::new(),
    };
    let is_empty = move || story.read().details.is_empty() && !has_checks.get();
    view! {
        <div class="trouble-folds">
            <div hidden=is_empty>
                <Fold label="Details" testid="bar-details-open">
                    <p class="trouble-causes" data-testid="bar-details">
                        <Prose text=move || story.read().details.join("\n") />
                    </p>
                    {move || has_checks.get().then(OtherMembers)}
                    <Line testid="bar-attempts" text=attempts />
                </Fold>
            </div>
            <div data-testid="bar-network" hidden=move || story.read().if_running.is_empty()>
                <Fold label="If the nodes are running" testid="bar-network-open">
                    <p><Prose text=move || story.get().if_running /></p>
                </Fold>
            </div>
            <div data-testid="bar-recover" hidden=move || !story.read().offers_recovery>
                <Fold label="If their disks are lost for good" testid="bar-recover-open">
                    <p>
                        "Recovery makes one node the whole cluster, and can lose the newest writes. \
                         First stop and disable the service on all old machines, also on those that \
                         are down. Then see what would happen on the remaining node. DIR is its data \
                         directory."
                    </p>
                    <Command text="conclave recover --dry-run --data-dir DIR" />
                </Fold>
            </div>
        </div>
    }
    .into_any()
}

/// The way to another member, and to another attempt on this one.
#[component]
fn WaysOut() -> impl IntoView {
    let (live, health) = (Live::from_context(), Health::from_context());
    let route = ViewState::from_context();
    let other = Memo::new(move |_| health.alternative.get().filter(|_| health.is_stale.get()));
    let asks_again = move || match (other.get(), Login::of_tab().name()) {
        (Some(other), Some(_)) => format!("{} asks for your token again.", other.node),
        _ => String::new(),
    };
    let is_lost = move || {
        let kind = health.verdict.get().map(|it| it.kind);
        matches!(kind, Some("lost" | "refused" | "no-network"))
    };
    view! {
        {move || other.read().is_some().then(DraftCopies)}
        <div class="toolbar" hidden=move || other.read().is_none() && !is_lost()>
            <a
                class="button primary"
                data-testid="go-on"
                hidden=move || other.read().is_none()
                href=move || other.get().map(|it| member_href(&it.http, &route.address.read()))
            >
                "Continue on "
                <Name text=move || other.get().map(|it| it.node).unwrap_or_default() />
            </a>
            <Button label="Retry now" testid="bar-retry" hidden=move || !is_lost() on_click=move || live.retry() />
        </div>
        <Line testid="go-on-token" text=asks_again />
    }
    .into_any()
}

/// Offers to copy each draft, because the page of another member does not have them.
#[component]
fn DraftCopies() -> impl IntoView {
    let drafts = UnsavedDrafts::from_context();
    let row = move |draft: UnsavedDraft| {
        let name = draft.name.clone();
        let text = Signal::derive(move || {
            let texts = drafts.texts.read();
            let own = texts.iter().find(|it| it.0 == draft);
            own.map(|it| it.1.to_string()).unwrap_or_default()
        });
        view! {
            <li class="command" data-testid="bar-draft" class:has-no-text=move || text.read().is_empty()>
                <Name text=name />
                <CopyButton text label="Copy draft" testid="copy-draft" />
            </li>
        }
        .into_any()
    };
    view! {
        <div class="trouble-drafts" hidden=move || !drafts.is_any()>
            <p>"Drafts stay on this page. Copy them before you continue:"</p>
            <ul>{move || drafts.list.get().into_iter().map(row).collect_view()}</ul>
        </div>
    }
    .into_any()
}

/// Another member as this browser finds it.
#[derive(Clone, PartialEq)]
struct ProbedMember {
    node: String,
    http: String,
    is_reached: bool,
    /// Its own address may work in this browser, not only a load balancer.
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
                has_link: probes.can_link(node),
                summary: probe.summary(),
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
                ": "
                <Span text=move || member.get().summary />
            </li>
        }
    };
    view! {
        <div class="trouble-checks" data-testid="bar-checks" hidden=move || members().is_empty()>
            <p class="strong">"From your browser"</p>
            <ul><Rows each=members key=|member| member.node.clone() children=row /></ul>
            <CertificateHint unreachable />
        </div>
    }
}
