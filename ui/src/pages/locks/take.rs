//! Taking a lock for this tab.

use conclave_shared::api::access::Permission;
use leptos::prelude::*;

use super::LocksScreen;
use crate::{
    api::{Claims, Login, write::USER_NAME},
    browser::{store, stored},
    model::locks::{
        hold::TabClaim,
        words::{name_warning, parse_limit},
    },
    parts::{Button, Dialog, Field, Line, WhyOff},
};

/// TTL options as (milliseconds, label). Hidden tabs need the long ones, because their timers may
/// fire only once a minute.
const TTLS: [(u64, &str); 5] = [
    (5_000, "5 s"),
    (15_000, "15 s"),
    (60_000, "1 min"),
    (300_000, "5 min"),
    (3_600_000, "1 h"),
];
const MAX_NAME_BYTES: usize = 256;

/// The button, and the dialog that it opens.
#[component]
pub(super) fn TakeButton(page: LocksScreen) -> impl IntoView {
    let is_open = RwSignal::new(false);
    let dialog = move || {
        let name = page.selected.get_untracked().unwrap_or_default();
        view! { <TakeDialog name is_open /> }
    };
    view! {
        <Button label="Acquire a lock" icon="plus" testid="lock-new" writes=true off=lacks_locks on_click=move || is_open.set(true) />
        {move || is_open.get().then(dialog)}
    }
    .into_any()
}

/// Returns why the token may take no lock at all.
pub(super) fn lacks_locks() -> Option<String> {
    Login::of_tab().lacks_any(|it| matches!(it, Permission::Lock(_)), "lock:PREFIX")
}

#[component]
fn TakeDialog(name: String, is_open: RwSignal<bool>) -> impl IntoView {
    let (claims, close) = (Claims::from_context(), move || is_open.set(false));
    let (name, who) = (
        RwSignal::new(name),
        RwSignal::new(stored(USER_NAME).unwrap_or_default()),
    );
    let ttl_ms = StoredValue::new(TTLS[1].0);
    let limit = RwSignal::new("1".to_owned());
    // An empty name is reported only after a submit.
    let is_tried = RwSignal::new(false);
    let why_not = move || {
        reason(&name.read(), &claims.all.read()).or_else(|| parse_limit(&limit.read()).err())
    };
    let hint = move || {
        why_not()
            .filter(|_| is_tried.get() || !name.read().is_empty())
            .unwrap_or_default()
    };
    let denied = Signal::derive(move || match name.read().is_empty() {
        true => lacks_locks(),
        false => Login::of_tab().lacks(Permission::Lock(&name.read())),
    });
    let take = move |event: web_sys::SubmitEvent| {
        event.prevent_default();
        is_tried.set(why_not().is_some());
        if !is_tried.get()
            && let Ok(limit) = parse_limit(&limit.get())
        {
            store(USER_NAME, &who.read());
            claims.take(&name.get(), owner(&who.read()), ttl_ms.get_value(), limit);
            close();
        }
    };
    let option = |(ms, words): (u64, &'static str)| view! { <option value=ms.to_string() selected={ms == TTLS[1].0}>{words}</option> };
    view! {
        <Dialog label="Acquire a lock" on_close=close>
            <form on:submit=take>
                <h2>"Acquire a lock"</h2>
                <Field label="Lock" testid="lock-name" placeholder="jobs/nightly" described_by="lk-why-not" value=name />
                <Line class="danger" id="lk-why-not" testid="lock-why-not" role="status" text=hint />
                <Line class="warn" testid="lock-name-warning" role="status" text=move || name_warning(&name.read()) />
                <Field label="Your name" testid="lock-who" placeholder="shown to others" value=who />
                <label class="field">
                    <span class="label">"TTL"</span>
                    <select data-testid="lock-ttl" on:change=move |event| ttl_ms.set_value(event_target_value(&event).parse().unwrap_or(TTLS[1].0))>
                        {TTLS.map(option)}
                    </select>
                </label>
                <Field label="Limit (most holders at once)" testid="lock-limit" described_by="lk-why-not" value=limit />
                <Line class="hint" text=HINT />
                <WhyOff denied />
                <div class="dialog-actions">
                    <Button label="Cancel" testid="cancel" on_click=close />
                    <Button class="primary" label="Acquire lock" testid="lock-take" writes=true off=denied />
                </div>
            </form>
        </Dialog>
    }
    .into_any()
}

const HINT: &str = "This tab holds the lock until you release it or close the tab. Browsers slow \
    down background tabs, so choose at least 5 min if you switch tabs.";

fn reason(name: &str, all: &[TabClaim]) -> Option<String> {
    if name.is_empty() {
        return Some("Enter a lock name.".to_owned());
    }
    if name.len() > MAX_NAME_BYTES {
        return Some(format!(
            "The name is {} bytes, the limit is {MAX_NAME_BYTES}.",
            name.len()
        ));
    }
    let mut own = all.iter().filter(|hold| hold.is_open());
    own.any(|hold| hold.name == name)
        .then(|| "This tab already holds or is waiting for this lock.".to_owned())
}

/// Builds the owner name that other clients see, truncated to 256 bytes.
fn owner(who: &str) -> String {
    // The same form as the client label that a secured node records for writes.
    let label = Login::of_tab()
        .name()
        .map_or_else(|| "dashboard".to_owned(), |name| name + "/dashboard");
    let who = who.trim();
    if who.is_empty() {
        return label;
    }
    let mut owner = format!("{label} - {who}");
    while owner.len() > MAX_NAME_BYTES {
        owner.pop();
    }
    owner
}
