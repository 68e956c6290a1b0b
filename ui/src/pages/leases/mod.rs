//! The Leases screen: one page of leases, and one lease with all its keys.
//!
//! Grants and renewals make no events, so the screen polls.

mod detail;
mod found;
mod table;

use conclave_shared::api::lease::{LeaseInfo, LeaseList};
use leptos::prelude::*;

use crate::{
    api::{LiveResource, POLL_INTERVAL_MS, leases},
    browser::{every, monotonic_ms},
    model::{address::Screen, key_id, leases::parse_id},
    parts::{Name, SearchBox, Title, ViewState, link_to},
};

/// Leases of one page.
const PAGE_LEASES: usize = 100;

/// State of the Leases screen.
#[derive(Clone, Copy)]
struct LeasesScreen {
    list: LiveResource<LeaseList>,
    /// The tab's clock, milliseconds; ticks twice a second.
    now: RwSignal<u64>,
    start: Memo<Option<String>>,
    /// The open lease's id, in decimal.
    selected: Memo<Option<String>>,
}

#[component]
pub(super) fn LeasesPage() -> impl IntoView {
    let route = ViewState::from_context();
    let (typed, start) = (route.param("lease"), route.param("start"));
    let subject = Signal::derive(move || start.get().unwrap_or_default());
    let page = LeasesScreen {
        list: LiveResource::new(subject, async |start, _| {
            leases::page(start, PAGE_LEASES).await
        })
        .every(|_| POLL_INTERVAL_MS),
        now: RwSignal::new(clock()),
        start,
        selected: Memo::new(move |_| parse_id(typed.read().as_deref()?)),
    };
    every(500, move || page.now.set(clock()));
    let searched = Memo::new(move |_| {
        let text = typed.get().filter(|_| page.selected.read().is_none());
        text.unwrap_or_default().trim().to_owned()
    });
    let is_search = Memo::new(move |_| !searched.read().is_empty());
    let list = move || {
        if is_search.get() {
            view! { <found::FoundKeys searched /> }.into_any()
        } else {
            view! { <table::AllLeases page /> }.into_any()
        }
    };
    view! {
        <div class="screen">
            <Title text="Leases">
                <SearchBox param="lease" testid="lease-find" label="Find a lease by a key, or by its decimal or hexadecimal id" placeholder="Find by key or id" />
            </Title>
            <div class="lk-body" data-open=move || page.selected.read().is_some()>
                {list}
                {move || page.selected.get().map(|id| view! { <detail::LeaseDetail page id /> })}
            </div>
        </div>
    }
}

impl LeasesScreen {
    /// The remaining TTL of a lease that was read at `read_ms`, with reactive tracking.
    fn left_ms(self, lease: &LeaseInfo, read_ms: u64) -> u64 {
        let passed_ms = self.now.get().saturating_sub(read_ms);
        lease.ttl_ms.saturating_sub(passed_ms)
    }
}

fn clock() -> u64 {
    monotonic_ms() as u64
}

fn key_link(key: &str) -> AnyView {
    let href = link_to(Screen::Keys, "key", key);
    view! { <a class="mono plain" data-testid="lease-key" href=href><Name text=key_id::label(key) /></a> }
        .into_any()
}
