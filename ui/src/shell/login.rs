//! The log-in screen. It covers the page instead of replacing it, so unsaved edits survive.

use leptos::prelude::{Get, GetUntracked, RwSignal, Set, With, window};
use wasm_bindgen::JsCast;
use web_sys::HtmlDialogElement;

use crate::{
    api::{Login, http::page_origin},
    dom::{El, View, after, button, el, spawn, svg, target_value, when},
    model::access::is_private,
    parts::copy_button,
    route::Route,
};

const COMMAND: &str = "conclave token create NAME admin -secret DIR/secret";

/// Shows the screen while the node needs a token.
pub(super) fn screen() -> View {
    let login = Login::of_tab();
    when(
        move || login.prompt.with(Option::is_some),
        move || cover(login).into(),
    )
}

fn cover(login: Login) -> El {
    let frame = el("dialog")
        .class("login")
        .testid("login")
        .attr("aria-labelledby", "login-title");
    let element: HtmlDialogElement = frame.element().unchecked_into();
    let show = move || drop(element.show_modal());
    // Deferred: a dialog can be shown only after it is mounted.
    after(0, show.clone());
    let host = window().location().host().unwrap_or_default();
    let body = el("div")
        .class("dialog-body")
        .child(
            svg("svg")
                .class("brand-mark")
                .attr("aria-hidden", "true")
                .child(svg("use").attr("href", "#brand")),
        )
        .child(
            el("h1")
                .attr("id", "login-title")
                .text("Log in to Conclave"),
        )
        .child(el("p").text(&format!("The node at {host} is secured and needs a token.")));
    let body = if is_private(&page_origin()) {
        body.child(form(login)).child(help())
    } else {
        let href = format!("https://{host}{}", Route::from_context().current().href());
        body.child(el("p").text("This page uses plain HTTP, so others could read the token."))
            .child(
                el("a")
                    .class("button primary")
                    .attr("href", &href)
                    .text("Continue with HTTPS"),
            )
    };
    frame
        .on("cancel", |event| event.prevent_default())
        // A second Esc closes a dialog even if `cancel` is prevented.
        .on("close", move |_| show())
        // Keeps the shortcuts of the covered page off.
        .on("keydown", |event| event.stop_propagation())
        .child(body)
}

fn form(login: Login) -> El {
    let (pasted, is_busy) = (RwSignal::new(String::new()), RwSignal::new(false));
    let reason = move || login.prompt.get().unwrap_or_default();
    let field = el("input")
        .class("mono")
        .testid("login-token")
        .attr("type", "password")
        .attr("autocomplete", "off")
        .attr("autofocus", "")
        .attr("placeholder", "conclave_…")
        .attr("aria-describedby", "login-reason")
        .on("input", move |event| pasted.set(target_value(&event)));
    el("form")
        .on("submit", move |event| {
            event.prevent_default();
            if is_busy.get_untracked() {
                return;
            }
            is_busy.set(true);
            spawn(async move {
                if let Err(why) = login.log_in(&pasted.get_untracked()).await {
                    login.prompt.set(Some(why));
                }
                is_busy.set(false);
            });
        })
        .child(
            el("p")
                .class("problem")
                .testid("login-reason")
                .attr("id", "login-reason")
                .attr("role", "alert")
                .shown_if(move || !reason().is_empty())
                .text_of(reason),
        )
        .child(
            el("p")
                .shown_if(move || login.name().is_some())
                .text("Unsaved edits are kept while this tab stays open."),
        )
        .child(
            el("label")
                .class("field")
                .child(el("span").class("label").text("Token"))
                .child(field),
        )
        .child(
            button("")
                .class("primary")
                .attr("type", "submit")
                .text_of(move || {
                    if is_busy.get() {
                        "Logging in…"
                    } else {
                        "Log in"
                    }
                    .to_owned()
                }),
        )
        .child(
            el("p")
                .class("hint")
                .text("This browser keeps the token until you log out."),
        )
}

fn help() -> El {
    el("div")
        .class("login-help")
        .child(el("h2").text("Create a token"))
        .child(
            el("div")
                .class("login-command")
                .child(el("code").text(COMMAND))
                .child(copy_button(|| COMMAND.to_owned())),
        )
        .child(el("p").class("hint").text(
            "NAME is your name in lower case, and DIR is a node's data directory. For less access, \
             replace admin with status, read:PREFIX, write:PREFIX or lock:PREFIX.",
        ))
}
