//! Starts the state that all screens share, and routes to the screens.

use leptos::prelude::*;
use leptos_router::{
    components::{FlatRoutes, Route, Router},
    path,
};
use wasm_bindgen::JsCast;

use crate::{
    api::{Claims, Health, Live, Login, plans::Plans, provider::login_path},
    browser::{base, ignore_second_clicks, spawn_apart},
    model::address::Screen,
    pages::page,
    parts::{Toasts, UnsavedDrafts, follow_hidden_values},
    shell::{Shell, login_page, show_crashes},
};

/// Replaces the static "opening" text of the page by the dashboard.
pub fn mount() {
    let Some(host) = document().get_element_by_id("app") else {
        return;
    };
    show_crashes();
    let is_restored = RwSignal::new(false);
    let opening = host.first_element_child();
    let is_login = window().location().pathname() == Ok(login_path());
    let content = move || {
        if is_login {
            login_page()
        } else {
            App().into_any()
        }
    };
    let app = move || move || is_restored.get().then(content);
    mount_to(host.unchecked_into(), app).forget();
    spawn_apart(async move {
        if !is_login {
            Login::restore().await;
        }
        opening.inspect(|text| text.remove());
        is_restored.set(true);
    });
}

#[component]
fn App() -> impl IntoView {
    Login::of_tab().follow_other_tabs();
    Login::of_tab().follow_permissions();
    Login::of_tab().skip_second_question();
    follow_hidden_values();
    ignore_second_clicks();
    let live = Live::start();
    Claims::start(live);
    Health::start(live);
    Plans::start();
    Toasts::start();
    UnsavedDrafts::start();
    crate::pages::start();
    Effect::new(move || mark_body(live));
    view! {
        <Router base=base().trim_end_matches('/').to_owned()>
            <Shell>
                <FlatRoutes fallback=|| page(Screen::Overview)>
                    <Route path=path!("nodes") view=|| page(Screen::Nodes) />
                    <Route path=path!("keys") view=|| page(Screen::Keys) />
                    <Route path=path!("locks") view=|| page(Screen::Locks) />
                    <Route path=path!("leases") view=|| page(Screen::Leases) />
                    <Route path=path!("events") view=|| page(Screen::Events) />
                    <Route path=path!("lab") view=|| page(Screen::Lab) />
                    <Route path=path!("metrics") view=|| page(Screen::Metrics) />
                    <Route path=path!("access") view=|| page(Screen::Access) />
                    <Route path=path!("") view=|| page(Screen::Overview) />
                </FlatRoutes>
            </Shell>
        </Router>
    }
}

/// Sets the `body` attributes that tests and styles read.
fn mark_body(live: Live) {
    let Some(body) = document().body() else {
        return;
    };
    let status = live.status.get();
    let revision = status.as_ref().map(|status| status.revision.to_string());
    let leader = status.and_then(|status| status.leader.clone());
    for (name, value) in [
        ("data-stream", live.connection.get().as_str()),
        ("data-revision", &revision.unwrap_or_default()),
        ("data-leader", &leader.unwrap_or_default()),
    ] {
        // Fails only for an invalid name.
        drop(body.set_attribute(name, value));
    }
}
