//! Starts the state that all screens share, and sets the `body` attributes that tests and styles
//! read.

use leptos::prelude::{Get, Owner, With, document};
use web_sys::Element;

use crate::{
    api::{Claims, Feed, HistorySignal, Live, Login},
    dom::{View, effect, el, spawn_apart},
    pages,
    parts::{Toasts, bar, exposed_bar, lost_claims, status_line},
    route::Route,
    shell, stopped,
};

/// Replaces the static "opening" text of the page by the dashboard.
pub fn mount() {
    let Some(host) = document().get_element_by_id("app") else {
        return;
    };
    stopped::watch();
    // Fails only if an executor is already set.
    drop(any_spawner::Executor::init_wasm_bindgen());
    spawn_apart(async move {
        Login::restore().await;
        host.set_inner_html("");
        let owner = Owner::new();
        owner.with(|| dashboard().mount(&host));
        pages::fetch_ahead();
        // Leak the root scope: dropping it would stop all effects of the page.
        Box::leak(Box::new(owner));
    });
}

fn dashboard() -> View {
    Route::start();
    Login::of_tab().follow_other_tabs();
    let live = Live::start();
    Feed::start(live);
    Claims::start(live);
    HistorySignal::start(live);
    let toasts = Toasts::start();
    effect(move || mark_body(live));
    let bars = el("div")
        .class("bars")
        .child(exposed_bar(live))
        .child(bar())
        .child(lost_claims());
    View::from(vec![shell::frame(status_line(), bars.into()), toasts])
}

fn mark_body(live: Live) {
    let Some(body) = document().body() else {
        return;
    };
    let (revision, leader) = live.status.with(|status| {
        status.as_ref().map_or_else(Default::default, |status| {
            (
                status.revision.to_string(),
                status.leader.clone().unwrap_or_default(),
            )
        })
    });
    set(&body, "data-stream", live.connection.get().as_str());
    set(&body, "data-revision", &revision);
    set(&body, "data-leader", &leader);
}

fn set(element: &Element, name: &str, value: &str) {
    // Fails only for an invalid name.
    drop(element.set_attribute(name, value));
}
