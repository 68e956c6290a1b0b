//! The log-in screen, and the question before a log-out.

use leptos::{html, prelude::*};

use super::{BrandMark, overlays::Overlays, provider::provider_link};
use crate::{
    api::{Login, http::page_origin},
    model::access::is_private,
    parts::{Button, Command, Dialog, Field, Line, MessageLine, Name, UnsavedDrafts, with_hiding},
};

#[component]
pub(super) fn LoginScreen() -> impl IntoView {
    let frame = NodeRef::<html::Dialog>::new();
    let show = move || drop(frame.try_get().flatten().map(|dialog| dialog.show_modal()));
    Effect::new(show);
    let host = window().location().host().unwrap_or_default();
    let over_https = window()
        .location()
        .href()
        .unwrap_or_default()
        .replacen("http:", "https:", 1);
    let body = match is_private(&page_origin()) {
        true => view! { {provider_link()} <LoginForm /> {drafts_question} }.into_any(),
        false => view! {
            <p>"This page uses plain HTTP, so others could read the token."</p>
            <a class="button primary" href=with_hiding(over_https)>"Continue with HTTPS"</a>
        }
        .into_any(),
    };
    let title = if Login::has_logged_out() {
        "You are logged out"
    } else {
        "Log in to Conclave"
    };
    // A second Esc closes a dialog even if `cancel` is prevented. Key presses must not reach the
    // shortcuts of the covered page.
    view! {
        <dialog
            node_ref=frame
            class="login"
            data-testid="login"
            aria-labelledby="login-title"
            on:cancel=|event: web_sys::Event| event.prevent_default()
            on:close=move |_| show()
            on:keydown=|event| event.stop_propagation()
        >
            <div class="dialog-body">
                <BrandMark />
                <h1 id="login-title">{title}</h1>
                <Line text=format!("The node at {host} is secured, so you need to log in.") />
                {body}
            </div>
        </dialog>
    }
}

#[component]
fn LoginForm() -> impl IntoView {
    let (login, pasted) = (Login::of_tab(), RwSignal::new(String::new()));
    let log_in = Action::new_local(move |(): &()| {
        let pasted = pasted.get_untracked();
        async move {
            if let Err(why) = login.log_in(&pasted).await {
                login.prompt.set(Some(why));
            }
        }
    });
    let submit = move |event: web_sys::SubmitEvent| {
        event.prevent_default();
        if !log_in.pending().get_untracked() {
            log_in.dispatch_local(());
        }
    };
    let kept = move || {
        let name = login.name().filter(|_| !Login::has_logged_out());
        name.map_or("", |_| "Unsaved edits are kept while this tab stays open.")
    };
    view! {
        <form on:submit=submit>
            <MessageLine
                class="problem"
                testid="login-reason"
                id="login-reason"
                role="alert"
                text=move || login.prompt.get().unwrap_or_default()
            />
            <Line text=kept />
            <Field
                label="Token"
                testid="login-token"
                kind="password"
                placeholder="conclave_…"
                described_by="login-reason"
                autofocus=true
                value=pasted
            />
            <Button class="primary" label=move || if log_in.pending().get() { "Logging in…" } else { "Log in" } />
            <p class="hint">"This browser keeps the token until you log out."</p>
        </form>
        <div class="login-help">
            <h2>"Get a token"</h2>
            <p class="hint">"An administrator creates one on the screen Access. The first one comes from the cluster's secret:"</p>
            <Command text="conclave token create NAME admin -secret DIR/secret" />
            <p class="hint">
                "NAME is your name in lower case, and DIR is a node's data directory. For less access, "
                "replace admin with status, read:PREFIX, write:PREFIX or lock:PREFIX."
            </p>
        </div>
    }
}

/// Says whose drafts keep a token of another name out of this tab.
fn drafts_question() -> Option<AnyView> {
    let login = Login::of_tab();
    let text = format!(
        "This tab has drafts of “{}”. If they are not yours, use a new tab, or reload to drop them.",
        login.drafts_owner.get()?
    );
    let question = view! {
        <Line testid="login-drafts" role="status" text />
        <Button label="They are mine: continue" testid="take-drafts" on_click=move || login.take_over_drafts() />
    };
    Some(question.into_any())
}

/// Names the drafts that a log-out drops.
#[component]
pub(super) fn LogOutQuestion(layers: Overlays) -> impl IntoView {
    let (drafts, close) = (UnsavedDrafts::from_context(), move || layers.open(None));
    let names = drafts.list.get_untracked().into_iter();
    let names = names
        .map(|it| view! { <li class="mono"><Name text=it.name /></li> }.into_any())
        .collect_view();
    let log_out = || Login::of_tab().log_out_dropping_drafts();
    view! {
        <Dialog label="Log out" on_close=close>
            <h2>"Log out, and drop these drafts?"</h2>
            <ul>{names}</ul>
            <div class="dialog-actions">
                <Button label="Cancel" testid="cancel" on_click=close />
                <Button class="danger-button" label="Drop drafts and log out" testid="confirm" on_click=log_out />
            </div>
        </Dialog>
    }
    .into_any()
}
