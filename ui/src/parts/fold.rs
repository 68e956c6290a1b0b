//! Content that is folded away until somebody asks for it.

use leptos::prelude::*;

use super::Icon;

/// A label that opens its content. It starts closed.
#[component]
pub(crate) fn Fold(label: &'static str, testid: &'static str, children: Children) -> impl IntoView {
    view! {
        <details class="fold">
            <summary data-testid=testid><Icon name="chevron-right" />{label}</summary>
            <div class="fold-body">{children()}</div>
        </details>
    }
    .into_any()
}
