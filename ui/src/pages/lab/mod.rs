//! The screen "Read levels": reads one key from every member at every level at once, to show each
//! level's guarantee.

mod grid;
mod reads;
mod write;

use conclave_shared::{ReadLevel, api::access::Permission};
use leptos::prelude::*;

use crate::{
    api::Login,
    model::{
        access::ListedNames,
        address::Screen,
        lab::{PROBE_KEY, guarantee, verdict},
    },
    parts::{
        Button, CertificateHint, Check, Fact, Field, Fold, Icon, Line, Title, ViewState, link_to,
    },
};
use reads::Lab;

#[component]
pub(super) fn LabPage() -> impl IntoView {
    let (lab, route) = (Lab::start(), ViewState::from_context());
    let typed = RwSignal::new(String::new());
    Effect::new(move || typed.set(lab.key.get().unwrap_or_default()));
    let submit = move |event: web_sys::SubmitEvent| {
        event.prevent_default();
        match typed.get_untracked() {
            key if key.is_empty() => {}
            key if lab.key.get_untracked().as_ref() == Some(&key) => lab.read_again(),
            key => route.open("key", Some(&key)),
        }
    };
    let begin = || {
        view! {
            <div class="empty">
                <Icon name="lab" />
                <h2>"Choose a key"</h2>
                <p>"Your browser reads it from every node at every level. The levels differ while a node is cut off."</p>
                <a class="button primary" data-testid="lab-begin" href=|| link_to(Screen::Lab, "key", &probe_key())>
                    {|| format!("Use the key {}", probe_key())}
                </a>
            </div>
        }
    };
    view! {
        <div class="screen lab">
            <Title text=Screen::Lab.word()>
                <form class="toolbar lab-tools" on:submit=submit>
                    <Field class="lab-key" label="Key" testid="lab-key" placeholder=PROBE_KEY value=typed />
                    <Button class="primary" label="Read this key" testid="lab-read" hidden=move || lab.key.get().unwrap_or_default() == typed.get() />
                    <write::WriteButton lab />
                </form>
            </Title>
            <Show when=move || lab.key.read().is_some() fallback=begin>
                <Outcome lab />
                <Results lab />
                <CertificateHint unreachable=move || lab.unreachable() />
            </Show>
            <Fold label="What each level guarantees" testid="lab-about">
                <dl class="properties">
                    {ReadLevel::ALL.map(|level| view! { <Fact label=level.as_str() testid="lab-guarantee" value=guarantee(level) /> })}
                </dl>
                <p class="hint">"The cells are read every 2 seconds. To see them differ in conclave demo, press c in its terminal."</p>
            </Fold>
        </div>
    }
}

/// The grid, and the switch for the details of its cells.
#[component]
fn Results(lab: Lab) -> impl IntoView {
    let has_details = RwSignal::new(false);
    view! {
        <div class="lab-results" data-details=move || has_details.get()>
            <grid::Grid lab />
            <div class="toolbar">
                <Check label="Show revisions and waiting times" testid="lab-details" checked=has_details on_change=move |is_on: bool| has_details.set(is_on) />
                <write::WriteNote lab />
            </div>
        </div>
    }
    .into_any()
}

/// The summary of the reads, and the last action's result.
#[component]
fn Outcome(lab: Lab) -> impl IntoView {
    let indirect = move || match lab.unreachable().is_empty() {
        true => "",
        false => {
            "This grid needs direct access to every member. A proxy or a port forward does not give that."
        }
    };
    view! {
        <div class="lab-outcome">
            <Line class="lab-verdict" testid="lab-verdict" role="status" text=move || verdict(&lab.lines.read()).unwrap_or_default() />
            <Line class="quiet" role="status" testid="lab-said" text=lab.message />
            <Line class="hint" testid="lab-indirect" text=indirect />
            <p class="hint" data-testid="lab-later" hidden=move || !lab.has_later_members()>
                "This page may ask only the members that it knew when it was opened. "
                <Button class="link-button" label="Reload" on_click=|| drop(window().location().reload()) />
            </p>
        </div>
    }
}

/// The only key that this screen writes, under a prefix that the token may write, or at least read.
fn probe_key() -> String {
    let login = Login::of_tab();
    let prefixes = login
        .read(|token| token.prefixes(ListedNames::Keys))
        .unwrap_or_default();
    let writable = prefixes
        .iter()
        .find(|prefix| login.allows(Permission::Write(prefix)));
    match writable.or(prefixes.first()) {
        Some(prefix) if !PROBE_KEY.starts_with(prefix.as_str()) => format!("{prefix}{PROBE_KEY}"),
        _ => PROBE_KEY.to_owned(),
    }
}
