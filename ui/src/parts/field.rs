//! Form fields with their labels.

use leptos::prelude::*;

use super::{Icon, ViewState, aria};

/// A text field that edits `value`.
#[component]
pub(crate) fn Field(
    #[prop(into)] label: String,
    testid: &'static str,
    value: RwSignal<String>,
    #[prop(default = "field")] class: &'static str,
    #[prop(default = "text")] kind: &'static str,
    #[prop(optional)] placeholder: Option<&'static str>,
    #[prop(optional)] described_by: Option<&'static str>,
    #[prop(optional)] autofocus: bool,
    #[prop(optional, into)] invalid: Option<Signal<bool>>,
) -> impl IntoView {
    view! {
        <label class=class>
            <span class="label">{label}</span>
            <input
                class="mono"
                type=kind
                data-testid=testid
                placeholder=placeholder
                aria-describedby=described_by
                aria-invalid=move || Some(aria(invalid?.get()))
                autofocus=autofocus
                autocomplete="off"
                autocapitalize="off"
                spellcheck="false"
                prop:value=move || value.get()
                on:input=move |event| value.set(event_target_value(&event))
            />
        </label>
    }
    .into_any()
}

/// A search field beside a screen's title. Enter, or a pause in typing, writes its text to a parameter of the URL.
#[component]
pub(crate) fn SearchBox(
    param: &'static str,
    testid: &'static str,
    label: &'static str,
    placeholder: &'static str,
) -> impl IntoView {
    let route = ViewState::from_context();
    let typed = route.field(param);
    view! {
        <label class="search lk-search">
            <Icon name="search" />
            <input
                type="search"
                data-testid=testid
                aria-label=label
                placeholder=placeholder
                autocomplete="off"
                spellcheck="false"
                prop:value=move || typed.get()
                on:input=move |event| typed.set(event_target_value(&event))
                on:change=move |event| route.set(param, &event_target_value(&event))
            />
        </label>
    }
    .into_any()
}

/// A checkbox.
#[component]
pub(crate) fn Check(
    #[prop(into)] label: String,
    #[prop(into)] testid: String,
    #[prop(into)] checked: Signal<bool>,
    #[prop(into)] on_change: Callback<bool>,
    #[prop(default = "check")] class: &'static str,
) -> impl IntoView {
    view! {
        <label class=class>
            <input
                type="checkbox"
                data-testid=testid
                prop:checked=move || checked.get()
                on:change=move |event| on_change.run(event_target_checked(&event))
            />
            {label}
        </label>
    }
    .into_any()
}
