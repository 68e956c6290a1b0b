//! The event filters, stored in the URL.

use leptos::prelude::*;

use crate::{
    model::{
        address::{Address, Screen},
        events::filter::{KINDS, RowFilter},
    },
    parts::{Button, Check, Field, ViewState, aria},
};

#[component]
pub(super) fn Filters(filter: Memo<RowFilter>) -> impl IntoView {
    let route = ViewState::from_context();
    let kind = move |kind: &'static str| {
        let toggle = move |is_on: bool| {
            let mut kinds = filter.get_untracked().kinds;
            kinds.retain(|other| other != kind);
            kinds.extend(is_on.then(|| kind.to_owned()));
            route.set("types", &kinds.join(","));
        };
        let checked = move || filter.read().kinds.iter().any(|other| other == kind);
        view! { <Check class="ev-kind" label=kind testid=format!("events-type-{kind}") checked on_change=toggle /> }
    };
    let (last, date) = (route.param("last"), route.param("date"));
    let span = move |label: &'static str, testid: &'static str, hours: Option<&'static str>| {
        let choose = move || {
            route.go(
                &route
                    .address
                    .get_untracked()
                    .with("date", None)
                    .with("last", hours),
                true,
            )
        };
        let pressed = move || date.read().is_none() && last.read().as_deref() == hours;
        view! { <Button label testid pressed on_click=choose /> }
    };
    let is_open = RwSignal::new(false);
    view! {
        <button
            type="button"
            class="ev-fold"
            data-testid="events-filters"
            aria-expanded=move || aria(is_open.get())
            on:click=move |_| is_open.set(!is_open.get())
        >
            {move || if *filter.read() == RowFilter::default() { "Filters" } else { "Filters (on)" }}
        </button>
        <div class="ev-filters" role="search" aria-label="Filters">
            <Field class="ev-field" kind="search" label="Prefix" testid="events-prefix" placeholder="any key or lock" value=route.field("prefix") />
            <Field class="ev-field" kind="search" label="By" testid="events-by" placeholder="any client" value=route.field("by") />
            <div class="segments" role="group" aria-label="Time">
                {span("Any time", "events-any-time", None)}
                {span("Last hour", "events-last-hour", Some("1h"))}
                {span("Last 24 hours", "events-last-day", Some("24h"))}
            </div>
            <Field class="ev-field" kind="date" label="Date" testid="events-date" value=route.field("date") />
            <fieldset class="ev-kinds">
                <legend>"Types"</legend>
                {KINDS.map(kind)}
            </fieldset>
            <Button
                class="quiet-button"
                testid="events-no-filter"
                label="Clear filters"
                hidden=move || *filter.read() == RowFilter::default()
                on_click=move || route.go(&Address::of(Screen::Events), true)
            />
        </div>
    }
}
