//! The Leases screen: one page of leases, and one lease with all its keys.
//!
//! Grants and renewals make no events, so the screen polls.

mod detail;
mod table;

use conclave_shared::api::lease::{LeaseInfo, LeaseList};
use leptos::prelude::*;

use crate::{
    api::leases,
    browser::{every, is_hidden, monotonic_ms, pause, spawn},
    model::{
        address::Screen,
        key_id,
        leases::{parse_id, time_left},
    },
    parts::{Icon, Title, ViewState, link_to},
};

/// Pause between two reads, milliseconds.
const POLL_MS: u32 = 1_000;

/// State of the Leases screen.
#[derive(Debug, Clone, Copy)]
struct LeasesScreen {
    /// The current page; `None` until it is loaded.
    list: RwSignal<Option<LeaseList>>,
    /// When that page was requested, on the tab's clock.
    read_ms: RwSignal<u64>,
    /// Why the last read failed; empty if it succeeded.
    failure: RwSignal<String>,
    /// The tab's clock, milliseconds; ticks twice a second.
    now: RwSignal<u64>,
    start: Memo<Option<String>>,
    /// The open lease's id, in decimal.
    selected: Memo<Option<String>>,
}

#[component]
pub(super) fn LeasesPage() -> impl IntoView {
    let route = ViewState::from_context();
    let typed = route.param("lease");
    let page = LeasesScreen {
        list: RwSignal::new(None),
        read_ms: RwSignal::new(0),
        failure: RwSignal::default(),
        now: RwSignal::new(clock()),
        start: route.param("start"),
        selected: Memo::new(move |_| parse_id(typed.read().as_deref()?)),
    };
    every(500, move || page.now.set(clock()));
    // A task ends with the effect's run, so a late response cannot replace a newer page.
    Effect::new(move || spawn(page.poll(page.start.get())));
    let is_invalid = move || typed.read().is_some() && page.selected.read().is_none();
    view! {
        <div class="screen">
            <Title text="Leases">
                <label class="search lk-search">
                    <Icon name="search" />
                    <input
                        class="mono"
                        type="search"
                        data-testid="lease-find"
                        aria-label="Open a lease by its decimal or hexadecimal id"
                        placeholder="Open by id"
                        autocomplete="off"
                        spellcheck="false"
                        prop:value=move || typed.get().unwrap_or_default()
                        on:change=move |event| route.set("lease", &event_target_value(&event))
                    />
                </label>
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
    async fn poll(self, start: Option<String>) {
        self.list.set(None);
        loop {
            // Taken before the request, so that the remaining TTL is never overestimated.
            let requested_ms = clock();
            match leases::page(start.as_deref()).await {
                Ok(list) => {
                    self.list.set(Some(list));
                    self.read_ms.set(requested_ms);
                    self.failure.set(String::new());
                }
                Err(why) => self.failure.set(why.sentence()),
            }
            pause_while_hidden(POLL_MS).await;
        }
    }

    /// The remaining TTL of a lease that was read at `read_ms`, with reactive tracking.
    fn time_left(self, lease: &LeaseInfo, read_ms: u64) -> (String, u64) {
        time_left(lease, self.now.get().saturating_sub(read_ms))
    }
}

fn clock() -> u64 {
    monotonic_ms() as u64
}

/// Sleeps for `ms`, and then until the tab is visible.
async fn pause_while_hidden(ms: u32) {
    pause(ms).await;
    while is_hidden() {
        pause(POLL_MS).await;
    }
}

/// Lists keys as links.
fn key_links(keys: &[String]) -> AnyView {
    let link = |key: &String| {
        let href = link_to(Screen::Keys, "key", key);
        view! { <li><a class="mono" data-testid="lease-key" href=href><bdi>{key_id::label(key)}</bdi></a></li> }
    };
    view! { <ul class="ls-keys">{keys.iter().map(link).collect_view()}</ul> }.into_any()
}
