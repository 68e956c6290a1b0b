//! Taking a lock for this tab.

use leptos::prelude::{Get, GetUntracked, RwSignal, Set, With, WithUntracked};

use super::LocksScreen;
use crate::{
    api::{Claims, Login},
    dom::{El, effect, el, store, stored, target_value},
    model::locks::hold::TabClaim,
    parts::writing_button,
};

/// Local storage key of the user's name.
const NAME: &str = "conclave-claimant";
/// TTL options as (milliseconds, label). Hidden tabs need the long ones, because their timers may
/// fire only once a minute.
const TTLS: [(u64, &str); 5] = [
    (5_000, "5 s"),
    (15_000, "15 s"),
    (60_000, "1 min"),
    (300_000, "5 min"),
    (3_600_000, "1 h"),
];
const LONGEST_NAME: usize = 256;

/// Shows the form.
pub(super) fn form(page: LocksScreen) -> El {
    let claims = Claims::from_context();
    let name = RwSignal::new(String::new());
    let who = RwSignal::new(stored(NAME).unwrap_or_default());
    let ttl = RwSignal::new("15000".to_owned());
    effect(move || {
        if let Some(selected) = page.selected.get() {
            name.set(selected);
        }
    });
    // An empty name is reported only after a submit.
    let is_tried = RwSignal::new(false);
    let why_not = move || {
        let is_silent = name.with(String::is_empty) && !is_tried.get();
        let reason = claims.all.with(|all| reason(&name.get(), all));
        reason.filter(|_| !is_silent)
    };
    let take = move || {
        let lock = name.get_untracked();
        let reason = claims.all.with_untracked(|all| reason(&lock, all));
        is_tried.set(reason.is_some());
        if reason.is_some() {
            return;
        }
        let who = who.get_untracked();
        store(NAME, &who);
        let ttl_ms = ttl.get_untracked().parse().unwrap_or(15_000);
        claims.take(&lock, owner(&who), ttl_ms);
    };
    let button = writing_button("Acquire lock")
        .class("primary")
        .attr("type", "submit")
        .testid("lock-take")
        .attr("aria-describedby", "lk-why-not");
    el("form")
        .class("lk-take")
        .attr("aria-label", "Acquire a lock")
        .on("submit", move |event| {
            event.prevent_default();
            take();
        })
        .child(field("Lock", "lock-name", "jobs/nightly", name).class("field lk-take-name"))
        .child(field("Your name", "lock-who", "shown to others", who))
        .child(ttl_field(ttl))
        .child(button)
        .child(
            el("p")
                .class("hint lk-why-not")
                .attr("id", "lk-why-not")
                .attr("role", "status")
                .text_of(move || why_not().unwrap_or_else(|| HINT.to_owned())),
        )
}

fn ttl_field(ttl: RwSignal<String>) -> El {
    let options = TTLS.map(|(ms, words)| {
        let option = el("option").attr("value", &ms.to_string()).text(words);
        if ms == 15_000 {
            option.attr("selected", "")
        } else {
            option
        }
    });
    el("label")
        .class("field")
        .child(el("span").class("label").text("TTL"))
        .child(
            el("select")
                .testid("lock-ttl")
                .on("change", move |event| ttl.set(target_value(&event)))
                .children(options),
        )
}

const HINT: &str = "Kept while this tab is open; released when you close it. Browsers throttle \
    background tabs: choose a TTL of at least 5 min if you switch tabs.";

fn reason(name: &str, all: &[TabClaim]) -> Option<String> {
    if name.is_empty() {
        return Some("Enter a lock name.".to_owned());
    }
    if name.len() > LONGEST_NAME {
        return Some(format!(
            "The name is {} bytes, the limit is {LONGEST_NAME}.",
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
    while owner.len() > LONGEST_NAME {
        owner.pop();
    }
    owner
}

fn field(label: &str, testid: &str, hint: &str, text: RwSignal<String>) -> El {
    el("label")
        .class("field")
        .child(el("span").class("label").text(label))
        .child(
            el("input")
                .attr("autocomplete", "off")
                .attr("spellcheck", "false")
                .attr("placeholder", hint)
                .testid(testid)
                .value_of(move || text.get())
                .on("input", move |event| text.set(target_value(&event))),
        )
}
