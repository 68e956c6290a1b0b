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
mod token_limit;

use leptos::prelude::*;

use crate::{
    api::{Live, Login},
    model::address::Screen,
    parts::{Icon, Title, TroublePanel, ViewState},
};

/// Starts the state that outlives its screen; called once, by the app.
pub(crate) fn start() {
    keys::start();
}

/// Shows a screen if the token allows any of it. The log-in screen takes its place, so that no
/// value stays in the document. A token that may read less rebuilds it.
pub(crate) fn page(screen: Screen) -> AnyView {
    ViewState::provide(Some(screen));
    let refusal =
        Memo::new(move |_| Login::of_tab().read(|token| token_limit::refusal(screen, token)));
    let live = Live::from_context();
    let has_no_data =
        Memo::new(move |_| live.diagnosis.read().is_some() && live.status.read().is_none());
    let is_logged_out = Memo::new(|_| Login::of_tab().prompt.read().is_some());
    let content = move || match screen {
        Screen::Overview => overview::OverviewPage().into_any(),
        Screen::Nodes => nodes::NodesPage().into_any(),
        Screen::Keys => keys::KeysPage().into_any(),
        Screen::Locks => locks::LocksPage().into_any(),
        Screen::Leases => leases::LeasesPage().into_any(),
        Screen::Events => events::EventsPage().into_any(),
        Screen::Lab => lab::LabPage().into_any(),
        Screen::Metrics => metrics::MetricsPage().into_any(),
        Screen::Access => access::page(),
    };
    let guarded = move || {
        Login::of_tab().narrowings.track();
        if is_logged_out.get() {
            return ().into_any();
        }
        if has_no_data.get() {
            return no_data(screen);
        }
        match refusal.get().flatten() {
            None => view! { <token_limit::TokenLimit screen /> {content()} }.into_any(),
            Some(text) => view! { <token_limit::NotAllowed screen text /> }.into_any(),
        }
    };
    guarded.into_any()
}

/// Stands for every screen of a node that serves no data, so that none shows an empty store.
fn no_data(screen: Screen) -> AnyView {
    view! {
        <div class="screen">
            <Title text=screen.word() />
            {screen.places_trouble_panel().then(TroublePanel)}
            <div class="empty" data-testid="no-data">
                <Icon name="nodes" />
                <h2>"No data from this node"</h2>
                <p>"This screen opens as soon as the node serves its data."</p>
            </div>
        </div>
    }
    .into_any()
}
