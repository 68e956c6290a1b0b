//! The screens.

mod access;
mod events;
mod keys;
mod lab;
mod leases;
mod locks;
mod metrics;
mod nodes;
mod overview;

use leptos::prelude::*;

use crate::{api::Login, model::address::Screen, parts::ViewState};

/// Starts the state that outlives its screen; called once, by the app.
pub(crate) fn start() {
    keys::start();
}

/// Shows a screen if the token allows any of it. The first log-in rebuilds the screen; later ones
/// keep it, with its open forms, unless the new token may read less.
pub(crate) fn page(screen: Screen) -> AnyView {
    ViewState::provide(Some(screen));
    let refusal = Memo::new(move |_| Login::of_tab().read(|token| access::refusal(screen, token)));
    let content = move || match screen {
        Screen::Overview => overview::OverviewPage().into_any(),
        Screen::Nodes => nodes::NodesPage().into_any(),
        Screen::Keys => keys::KeysPage().into_any(),
        Screen::Locks => locks::LocksPage().into_any(),
        Screen::Leases => leases::LeasesPage().into_any(),
        Screen::Events => events::EventsPage().into_any(),
        Screen::Lab => lab::LabPage().into_any(),
        Screen::Metrics => metrics::MetricsPage().into_any(),
    };
    let guarded = move || {
        Login::of_tab().narrowings.track();
        match refusal.get().flatten() {
            None => view! { <access::TokenLimit screen /> {content()} }.into_any(),
            Some(text) => view! { <access::NotAllowed screen text /> }.into_any(),
        }
    };
    guarded.into_any()
}
