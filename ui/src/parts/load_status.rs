//! Says that data is being loaded, could not be loaded, is out of date, or is empty.

use leptos::prelude::*;

use super::{Button, Line, MessageLine, ProblemBox};
use crate::{api::Health, model::load::LoadState};

/// The one view of a [`LoadState`]. It stands beside the data, and shows nothing while that is current.
#[component]
pub(crate) fn LoadStatus(
    #[prop(into)] state: Signal<LoadState>,
    /// The sentence for [`LoadState::Empty`].
    #[prop(optional, into)]
    empty: Option<Signal<String>>,
    #[prop(optional, into)] retry: Option<Callback<()>>,
    /// The test id of a failure's message.
    #[prop(default = "problem")]
    testid: &'static str,
) -> impl IntoView {
    let (state, is_stale) = (
        Memo::new(move |_| state.get()),
        Health::from_context().is_stale,
    );
    let shown = move || {
        match (state.get(), is_stale.get()) {
        (LoadState::Current, _) => ().into_any(),
        (LoadState::Loading, _) => {
            view! { <Line class="waiting" testid="load-waiting" text="Loading…" /> }.into_any()
        }
        (LoadState::Empty, _) => {
            let text = move || empty.map(|it| it.get()).unwrap_or_default();
            view! { <Line class="quiet" testid="load-empty" text /> }.into_any()
        }
        (LoadState::Old(why), false) if why.is_empty() => view! {
            <p class="hint" data-testid="load-late">
                "This is out of date. Large data, and data on a slow connection, is updated less often. "
                {retry.map(|on_click| view! { <Button class="link-button" label="Update now" on_click /> })}
            </p>
        }
        .into_any(),
        // A limit of the token is no fault.
        (LoadState::Refused(text), _) if retry.is_none() => {
            view! { <MessageLine class="quiet" testid text /> }.into_any()
        }
        // The trouble panel tells an outage, so each list only notes what it means there.
        (state, true) => view! { <MessageLine class="hint" testid text=state.note() /> }.into_any(),
        (state, false) => {
            view! { <ProblemBox testid text=state.note() nostrip:retry=retry /> }.into_any()
        }
    }
    };
    shown.into_any()
}
