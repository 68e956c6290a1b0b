//! The event filters that are folded away, stored in the URL.

use leptos::prelude::*;

use crate::{
    model::{
        address::{Address, Screen},
        events::filter::{KINDS, RowFilter},
    },
    parts::{Button, Check, Field, ViewState},
};

/// The labels of [`KINDS`], in their order.
const KIND_LABELS: [&str; KINDS.len()] = [
    "Created or changed",
    "Deleted",
    "Expired",
    "Locks",
    "Members",
];

#[component]
pub(super) fn Filters(filter: Memo<RowFilter>, is_open: RwSignal<bool>) -> impl IntoView {
    let route = ViewState::from_context();
    let kind = move |(kind, label): (&'static str, &'static str)| {
        let toggle = move |is_on: bool| {
            let mut kinds = filter.get_untracked().kinds;
            kinds.retain(|other| other != kind);
            kinds.extend(is_on.then(|| kind.to_owned()));
            route.set("types", &kinds.join(","));
        };
        let checked = move || filter.read().kinds.iter().any(|other| other == kind);
        view! { <Check label testid=format!("events-type-{kind}") checked on_change=toggle /> }
            .into_any()
    };
    let (last, date) = (route.param("last"), route.param("date"));
    let span = move |label: &'static str, testid: &'static str, hours: Option<&'static str>| {
        let choose = move || {
            let address = route.address.get_untracked();
            route.go(&address.with("date", None).with("last", hours), true);
        };
        let pressed = move || date.read().is_none() && last.read().as_deref() == hours;
        view! { <Button label testid pressed on_click=choose /> }
    };
    view! {
        <div class="card ev-filters" id="ev-filters" role="search" aria-label="Filters" hidden=move || !is_open.get()>
            <Field class="ev-field" kind="search" label="By" testid="events-by" placeholder="any client" value=route.field("by") />
            <div class="segments" role="group" aria-label="Time">
                {span("Any time", "events-any-time", None)}
                {span("Last hour", "events-last-hour", Some("1h"))}
                {span("Last 24 hours", "events-last-day", Some("24h"))}
            </div>
            <Field class="ev-field" kind="date" label="Date" testid="events-date" value=route.field("date") />
            <div class="ev-kinds" role="group" aria-label="Types">
                {KINDS.into_iter().zip(KIND_LABELS).map(kind).collect_view()}
                <Button
                    class="quiet-button push"
                    testid="events-no-filter"
                    label="Clear filters"
                    hidden=move || *filter.read() == RowFilter::default()
                    on_click=move || route.go(&Address::of(Screen::Events), true)
                />
            </div>
        </div>
    }
    .into_any()
}
