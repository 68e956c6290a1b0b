//! What this tab holds and waits for.

use leptos::prelude::*;

use crate::{
    api::Claims,
    model::{
        failure::UserMessage,
        invisible::visible,
        locks::{
            hold::{HoldState, TabClaim},
            words,
        },
    },
    parts::{Button, MessageLine, Rows},
};

/// Shows this tab's claims, except lost ones, which appear in the bar above every screen.
#[component]
pub(super) fn OwnLocks() -> impl IntoView {
    let claims = Claims::from_context();
    let shown = move || {
        let mut all = claims.all.get();
        all.retain(|claim| !matches!(claim.state, HoldState::Lost(_)));
        all
    };
    let row = move |claim: Memo<TabClaim>| {
        let TabClaim { number, name, .. } = claim.get();
        let state = move || word(&claim.read().state);
        view! {
            <div
                class="lk-claim"
                data-testid="claim"
                data-lock=name.clone()
                data-standing=state
                data-token=move || claim.read().token().map(|token| token.to_string())
            >
                <MessageLine role="status" text=move || sentence(&claim.read()) />
                <Button testid="lock-release" label="Release" name=format!("Release {name}") hidden=move || state() != "held" on_click=move || claims.leave(number, "Released.") />
                <Button
                    testid="lock-leave"
                    label="Leave the queue"
                    hidden=move || !matches!(state(), "waiting" | "asking")
                    on_click=move || claims.leave(number, "You left the queue.")
                />
                <Button class="quiet-button" label="Close" hidden=move || state() != "over" on_click=move || claims.dismiss(number) />
            </div>
        }
    };
    view! {
        <section class="lk-mine" aria-label="This tab's locks">
            <Rows each=shown key=|claim| claim.number.to_string() children=row />
        </section>
    }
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

fn sentence(hold: &TabClaim) -> UserMessage {
    let name = visible(&hold.name);
    let text = match &hold.state {
        HoldState::Asking => format!("Acquiring {name}…"),
        HoldState::Waiting { position } => {
            format!("{name}: you are {}.", words::position(*position))
        }
        HoldState::Held {
            token, is_unsure, ..
        } => {
            if *is_unsure {
                format!("You hold {name} with token {token}, but the last renewal got no response.")
            } else {
                format!("You hold {name} with token {token}.")
            }
        }
        HoldState::Lost(_) => String::new(),
        HoldState::Over(words) => return words.clone().prefixed(&format!("{name}: ")),
    };
    text.into()
}
