//! Tabs above one panel, as in the ARIA pattern: Tab stops once, and the arrow keys choose.

use leptos::prelude::*;
use web_sys::KeyboardEvent;

use super::aria;
use crate::browser::focus;

/// A row of tabs, and `children` as the panel of the selected one.
#[component]
pub(crate) fn Tabs(
    /// The name of the row for screen readers.
    label: &'static str,
    /// Each tab's element id, which is also its test id, and its label. Not empty.
    tabs: &'static [(&'static str, &'static str)],
    /// An index into `tabs`.
    #[prop(into)]
    selected: Signal<usize>,
    #[prop(into)] on_select: Callback<usize>,
    children: Children,
) -> impl IntoView {
    let panel = format!("{}-panel", tabs[0].0);
    let press = move |event: KeyboardEvent, at: usize| {
        let next = match event.key().as_str() {
            // With these keys an arrow is the browser's Back or Forward.
            _ if event.alt_key() || event.meta_key() => return,
            "ArrowRight" => (at + 1) % tabs.len(),
            "ArrowLeft" => (at + tabs.len() - 1) % tabs.len(),
            "Home" => 0,
            "End" => tabs.len() - 1,
            _ => return,
        };
        event.prevent_default();
        focus(&format!("#{}", tabs[next].0));
        on_select.run(next);
    };
    let tab = |(at, &(id, word)): (usize, &(&'static str, &'static str))| {
        view! {
            <button
                type="button"
                role="tab"
                id=id
                data-testid=id
                aria-controls=panel.clone()
                aria-selected=move || aria(selected.get() == at)
                tabindex=move || if selected.get() == at { "0" } else { "-1" }
                on:click=move |_| on_select.run(at)
                on:keydown=move |event| press(event, at)
            >
                {word}
            </button>
        }
        .into_any()
    };
    let row = tabs.iter().enumerate().map(tab).collect_view();
    view! {
        <div class="tabs" role="tablist" aria-label=label>{row}</div>
        <div class="tab-panel" role="tabpanel" id=panel aria-labelledby=move || tabs[selected.get()].0>
            {children()}
        </div>
    }
    .into_any()
}
