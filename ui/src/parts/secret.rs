//! Keeps a Secret's data out of the document until the user asks for it.

use leptos::prelude::*;

use super::{Button, Span, coloured};
use crate::model::value::syntax::ValueFormat;

const HIDDEN: &str = "Secrets are hidden.";

/// The one switch of a key's pane. In this context, every diff follows it.
#[derive(Clone, Copy)]
pub(crate) struct SecretsShown(pub(crate) RwSignal<bool>);

/// The button that shows a Secret's data, and hides it again.
#[component]
pub(crate) fn SecretSwitch(
    is_shown: RwSignal<bool>,
    /// Stands beside the button while the secrets are hidden.
    #[prop(default = HIDDEN)]
    hint: &'static str,
) -> impl IntoView {
    let word = move |words: [&'static str; 2]| move || words[usize::from(is_shown.get())];
    view! {
        <div class="toolbar">
            <Button testid="secret-switch" label=word(["Show secret", "Hide secret"]) on_click=move || is_shown.set(!is_shown.get_untracked()) />
            <Span class="hint" text=word([hint, ""]) />
        </div>
    }
    .into_any()
}

/// Shows `masked` in place of its children, unless it is `None` or the user asks for them.
#[component]
pub(crate) fn SecretGate(
    masked: Signal<Option<String>>,
    #[prop(optional)] is_shown: RwSignal<bool>,
    #[prop(default = HIDDEN)] hint: &'static str,
    /// Colours the masked text.
    #[prop(optional, into)]
    format: Signal<Option<ValueFormat>>,
    children: ChildrenFn,
) -> impl IntoView {
    let is_secret = Memo::new(move |_| masked.read().is_some());
    let is_hidden = Memo::new(move |_| is_secret.get() && !is_shown.get());
    let switch = move || {
        is_secret
            .get()
            .then(|| view! { <SecretSwitch is_shown hint /> }.into_any())
    };
    let body = move || {
        if !is_hidden.get() {
            return untrack(|| children());
        }
        view! {
            <pre class="value-hex" data-testid="secret-masked" data-view="fields" tabindex="0" role="group" aria-label="Value without its secret data">
                {move || coloured(&masked.get().unwrap_or_default(), format.get())}
            </pre>
        }
        .into_any()
    };
    (switch, body).into_any()
}
