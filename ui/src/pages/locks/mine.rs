//! What this tab holds and waits for.

use leptos::prelude::{Get, RwSignal, With};

use crate::{
    api::Claims,
    dom::{El, View, button, each, el},
    model::{
        locks::{
            hold::{HoldState, TabClaim},
            words,
        },
        text::{age, grouped},
    },
};

/// Shows this tab's claims, except lost ones, which appear in the bar above every screen.
pub(super) fn mine() -> View {
    let claims = Claims::from_context();
    let shown = move || {
        let mut all = claims.all.get();
        all.retain(|hold| !matches!(hold.state, HoldState::Lost(_)));
        all
    };
    el("section")
        .class("lk-mine")
        .attr("aria-label", "This tab's locks")
        .child(each(
            shown,
            |hold| hold.number.to_string(),
            move |hold| claim(claims, hold),
        ))
        .into()
}

fn claim(claims: Claims, hold: RwSignal<TabClaim>) -> El {
    let (number, name) = hold.with(|hold| (hold.number, hold.name.clone()));
    let state = move || hold.with(|hold| word(&hold.state));
    let is = move |word: &'static str| move || state() == word;
    let sentence = {
        let name = name.clone();
        move || hold.with(|hold| sentence(&name, hold))
    };
    let left = move || {
        let now = claims.now.get();
        hold.with(|hold| match hold.state {
            HoldState::Held { until, .. } => left(until, now),
            _ => 0,
        })
    };
    el("div")
        .class("lk-claim")
        .testid("claim")
        .attr("data-lock", &name)
        .attr_of("data-standing", move || Some(state().to_owned()))
        .attr_of("data-token", move || {
            hold.with(|hold| hold.token().map(|token| token.to_string()))
        })
        .child(el("p").attr("role", "status").text_of(sentence))
        .child(
            el("p")
                .class("lk-left")
                .shown_if(is("held"))
                .child(
                    el("span")
                        .class("lk-bar")
                        .attr("aria-hidden", "true")
                        .child(el("span").style_of("--left", move || {
                            let whole = hold.with(|hold| hold.ttl_ms).max(1);
                            format!("{}%", left() * 100 / whole)
                        })),
                )
                .child(el("span").class("mono").text_of(move || age(left()))),
        )
        .child(
            button(&format!("Release {name}"))
                .class("cut")
                .testid("lock-release")
                .shown_if(is("held"))
                .on_click(move || claims.leave(number, "Released.")),
        )
        .child(
            button("Leave the queue")
                .testid("lock-leave")
                .shown_if(move || matches!(state(), "waiting" | "asking"))
                .on_click(move || claims.leave(number, "You left the queue.")),
        )
        .child(
            button("Close")
                .class("quiet-button")
                .shown_if(is("over"))
                .on_click(move || claims.dismiss(number)),
        )
}

const fn word(state: &HoldState) -> &'static str {
    match state {
        HoldState::Asking => "asking",
        HoldState::Waiting { .. } => "waiting",
        HoldState::Held { .. } => "held",
        HoldState::Lost(_) => "lost",
        HoldState::Over(_) => "over",
    }
}

fn sentence(name: &str, hold: &TabClaim) -> String {
    match &hold.state {
        HoldState::Asking => format!("Acquiring {name}…"),
        HoldState::Waiting { position } => {
            format!("{name}: you are {}.", words::position(*position))
        }
        HoldState::Held {
            token, is_unsure, ..
        } => {
            let token = grouped(*token);
            if *is_unsure {
                format!("You hold {name} with token {token}, but the last renewal got no response.")
            } else {
                format!("You hold {name} with token {token}.")
            }
        }
        HoldState::Lost(_) => String::new(),
        HoldState::Over(words) => format!("{name}: {words}"),
    }
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "milliseconds since the tab was opened"
)]
const fn left(until: f64, now: u64) -> u64 {
    (until.max(0.0) as u64).saturating_sub(now)
}
