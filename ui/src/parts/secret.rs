//! Keeps secrets out of the document until the user asks for them, and all values on a shared screen.

use leptos::prelude::*;

use super::{Button, Span, coloured};
use crate::{
    browser::{listen, store, stored},
    model::value::{secret, syntax::ValueFormat},
};

const HIDDEN: &str = "Secrets are hidden.";
/// Local storage key of the switch "Hide all values".
const VALUES: &str = "conclave.values";
/// Ends a link to another address, whose local storage does not have the switch.
const HIDING_MARK: &str = "#hide-values";

thread_local! {
    // Not a context, so that tasks and plain functions can ask too.
    static HIDES_ALL: ArcRwSignal<bool> = ArcRwSignal::new(is_hiding_stored());
}

fn is_hiding_stored() -> bool {
    stored(VALUES).as_deref() == Some("hidden")
}

fn set_hiding(is_on: bool) {
    let switch = HIDES_ALL.with(Clone::clone);
    if switch.get_untracked() != is_on {
        switch.set(is_on);
    }
}

/// Returns whether the switch "Hide all values" is on, with reactive tracking.
pub(crate) fn hides_all_values() -> bool {
    HIDES_ALL.with(Get::get)
}

/// Sets that switch for all tabs of this node, now and for later visits.
pub(crate) fn hide_all_values(is_on: bool) {
    store(VALUES, if is_on { "hidden" } else { "shown" });
    set_hiding(is_on);
}

/// Makes a link to another address pass the switch on while it is on, with reactive tracking.
pub(crate) fn with_hiding(link: String) -> String {
    link + if hides_all_values() { HIDING_MARK } else { "" }
}

/// Follows the switch of the page that linked here, and of the other tabs; called once, by the app.
pub(crate) fn follow_hidden_values() {
    let link = window().location().href().unwrap_or_default();
    if let (Some(plain), Ok(history)) = (link.strip_suffix(HIDING_MARK), window().history()) {
        hide_all_values(true);
        // Otherwise a reload would turn the switch on again.
        drop(history.replace_state_with_url(&wasm_bindgen::JsValue::NULL, "", Some(plain)));
    }
    listen(
        &window(),
        "storage",
        Box::new(|_| set_hiding(is_hiding_stored())),
    );
}

/// Returns a line of a value, or a mask while all values are hidden, with reactive tracking.
pub(crate) fn unless_hidden(line: String) -> String {
    if hides_all_values() {
        secret::hidden(line.as_bytes())
    } else {
        line
    }
}

/// Creates the state of a [`SecretSwitch`]. What it shows is hidden again when "Hide all values" changes.
pub(crate) fn secret_shown() -> RwSignal<bool> {
    let is_shown = RwSignal::new(false);
    Effect::new(move |earlier: Option<()>| {
        hides_all_values();
        if earlier.is_some() {
            is_shown.set(false);
        }
    });
    is_shown
}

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
    let label = move || {
        let verb = if is_shown.get() { "Hide" } else { "Show" };
        let noun = if hides_all_values() {
            "value"
        } else {
            "secret"
        };
        format!("{verb} {noun}")
    };
    let text = move || match (is_shown.get(), hides_all_values()) {
        (true, _) => "",
        (false, true) => "All values are hidden.",
        (false, false) => hint,
    };
    view! {
        <div class="toolbar">
            <Button testid="secret-switch" label on_click=move || is_shown.set(!is_shown.get_untracked()) />
            <Span class="hint" text />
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
