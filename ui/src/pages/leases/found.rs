//! The keys under leases whose names have a text, each with a link to its lease.

use leptos::prelude::*;

use super::key_link;
use crate::{
    api::{LiveResource, Login, leases},
    model::{access::ListedNames, address::Screen, news::LiveEvent},
    parts::{Line, LoadStatus, link_to},
};

#[component]
pub(super) fn FoundKeys(searched: Memo<String>) -> impl IntoView {
    let found = LiveResource::new(searched.into(), async |text, _| {
        leases::find_keys(text).await
    })
    .on_events(|event| matches!(event, LiveEvent::Key(..)));
    // A memo, so that a link keeps the focus while the search is repeated.
    let keys = Memo::new(move |_| found.look(|it| it.keys.clone()));
    let is_cut = move || found.look(|it| it.is_cut);
    let row = |(key, lease): &(String, String)| {
        view! {
            <li class="lk-waiter" data-testid="lease-found">
                {key_link(key)}
                <a class="plain push" data-row="" href=link_to(Screen::Leases, "lease", lease)>"Open lease"</a>
            </li>
        }
        .into_any()
    };
    let empty = || {
        format!(
            "No key under a lease has this in its name.{}",
            Login::of_tab().unseen_note(ListedNames::Keys, "")
        )
    };
    view! {
        <section class="card" aria-label="Keys under leases">
            <ul hidden=move || keys.read().is_empty()>{move || keys.read().iter().map(row).collect_view()}</ul>
            <LoadStatus state=move || found.state().or_empty(keys.read().is_empty() && !is_cut()) empty retry=move || found.refetch() />
            <Line class="hint" text=move || if is_cut() { "More keys may match. Type more of the name." } else { "" } />
        </section>
    }
    .into_any()
}
