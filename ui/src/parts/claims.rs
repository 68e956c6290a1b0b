//! The alert shown on every screen when this tab loses a lock.

use leptos::prelude::{Get, RwSignal, With};

use crate::{
    api::Claims,
    dom::{El, View, button, each, el, icon},
    model::{
        locks::{
            hold::{HoldState, TabClaim},
            words,
        },
        text::age,
    },
};

/// Shows each lost claim until the user dismisses it.
pub(crate) fn lost_claims() -> View {
    let claims = Claims::from_context();
    let lost = move || {
        let mut all = claims.all.get();
        all.retain(|hold| matches!(hold.state, HoldState::Lost(_)));
        all
    };
    el("div")
        .class("lk-lost-all")
        .attr("role", "alert")
        .child(each(
            lost,
            |hold| hold.number.to_string(),
            move |hold| one(claims, hold),
        ))
        .into()
}

fn one(claims: Claims, hold: RwSignal<TabClaim>) -> El {
    let (number, name, owner, ttl_ms) = hold.with(|hold| {
        (
            hold.number,
            hold.name.clone(),
            hold.owner.clone(),
            hold.ttl_ms,
        )
    });
    let lock = name.clone();
    let words = move || {
        hold.with(|hold| match &hold.state {
            HoldState::Lost(lost) => words::lost(&hold.name, lost),
            _ => Default::default(),
        })
    };
    let ago = move || {
        let now = claims.now.get();
        hold.with(|hold| match &hold.state {
            HoldState::Lost(lost) => age(now.saturating_sub(lost.at)),
            _ => String::new(),
        })
    };
    let text = el("p")
        .child(el("span").text_of(move || words().0))
        // The age changes constantly, so screen readers must not announce it.
        .child(el("span").attr("aria-live", "off").text_of(ago))
        .child(el("span").text_of(move || words().1));
    el("div")
        .class("lk-lost")
        .testid("lock-lost")
        .attr("data-lock", &name)
        .child(icon("warn"))
        .child(text)
        .child(button("Acquire again").on_click(move || claims.take(&lock, owner.clone(), ttl_ms)))
        .child(
            button("Close")
                .class("quiet-button")
                .on_click(move || claims.dismiss(number)),
        )
}
