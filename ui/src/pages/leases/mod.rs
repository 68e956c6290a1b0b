//! The Leases screen: one page of leases, and one lease with all its keys.
//!
//! Grants and renewals make no events, so the screen polls.

mod detail;
mod table;

use conclave_shared::api::lease::{LeaseInfo, LeaseList};
use leptos::prelude::*;

use crate::{
    api::{LiveResource, POLL_MS, leases},
    browser::{every, monotonic_ms},
    model::{address::Screen, key_id, leases::parse_id},
    parts::{Name, SearchBox, Title, ViewState, link_to},
};

/// Leases of one page.
const PAGE: usize = 100;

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
        list: LiveResource::new(subject, async |start, _| leases::page(start, PAGE).await)
            .every(|_| POLL_MS),
        now: RwSignal::new(clock()),
        start,
        selected: Memo::new(move |_| parse_id(typed.read().as_deref()?)),
    };
    every(500, move || page.now.set(clock()));
    let is_invalid = move || typed.read().is_some() && page.selected.read().is_none();
    view! {
        <div class="screen">
            <Title text="Leases">
                <SearchBox param="lease" testid="lease-find" label="Open a lease by its decimal or hexadecimal id" placeholder="Open by id" />
            </Title>
            <p class="danger" role="alert" data-testid="lease-invalid" hidden=move || !is_invalid()>
                "This is not a lease id. Enter a decimal or hexadecimal number."
            </p>
            <div class="lk-body" data-open=move || page.selected.read().is_some()>
                <table::AllLeases page />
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
