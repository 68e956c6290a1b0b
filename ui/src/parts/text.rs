//! Icons, and small pieces of text.

use leptos::prelude::*;

use super::{Button, aria};
use crate::{
    api::Live,
    browser::{time_of, when},
    model::{
        failure::UserMessage,
        seats::NodeRole,
        text::{split_end, with_readable_names},
    },
};

/// An icon from the sprite in `index.html`. It needs a label beside it.
#[component]
pub(crate) fn Icon(#[prop(into)] name: Signal<String>) -> impl IntoView {
    view! {
        <svg class="icon" aria-hidden="true">
            <use href=move || format!("#icon-{}", name.read()) />
        </svg>
    }
}

/// The icon of a member's state, told apart by shape as well as colour.
#[component]
pub(crate) fn Mark(#[prop(into)] role: Signal<NodeRole>) -> impl IntoView {
    view! {
        <svg class="mark" aria-hidden="true" data-role=move || role.get().as_str()>
            <use href=move || format!("#mark-{}", role.get().as_str()) />
        </svg>
    }
}

/// A screen's heading, with controls beside it. It takes the focus when the screen is opened.
#[component]
pub(crate) fn Title(
    text: &'static str,
    #[prop(optional)] children: Option<Children>,
) -> impl IntoView {
    view! {
        <div class="screen-head">
            <h1 tabindex="-1">{text}</h1>
            {children.map(|children| children())}
        </div>
    }
}

/// A paragraph. The style sheet takes an empty one out of the layout.
#[component]
pub(crate) fn Line(
    #[prop(into)] text: Signal<String>,
    #[prop(optional)] class: Option<&'static str>,
    #[prop(optional)] testid: Option<&'static str>,
    #[prop(optional)] id: Option<&'static str>,
    /// `status` or `alert`, for a text that screen readers announce.
    #[prop(optional)]
    role: Option<&'static str>,
) -> impl IntoView {
    view! { <p class=class data-testid=testid id=id role=role>{text}</p> }.into_any()
}

/// A [`Line`] that may show an error.
#[component]
pub(crate) fn MessageLine(
    #[prop(into)] text: Signal<UserMessage>,
    #[prop(optional)] class: Option<&'static str>,
    #[prop(optional)] testid: Option<&'static str>,
    #[prop(optional)] id: Option<&'static str>,
    #[prop(optional)] role: Option<&'static str>,
) -> impl IntoView {
    view! { <p class=class data-testid=testid id=id role=role>{message(text)}</p> }.into_any()
}

/// A text. If it has the technical part of an error, a button shows that.
pub(super) fn message(text: Signal<UserMessage>) -> impl IntoView {
    let is_open = ArcRwSignal::new(false);
    move || {
        let (plain, detail) = text.get().into_parts();
        let Some(detail) = detail else {
            return plain.into_any();
        };
        let (is_shown, switch) = (is_open.get(), is_open.clone());
        view! {
            {plain + " "}
            <button type="button" class="link-button" data-testid="error-details" aria-expanded=aria(is_shown) on:click=move |_| switch.set(!is_shown)>"Details"</button>
            <span hidden=!is_shown>{detail}</span>
        }.into_any()
    }
}

/// An inline text.
#[component]
pub(crate) fn Span(
    #[prop(into)] text: Signal<String>,
    #[prop(optional)] class: Option<&'static str>,
    #[prop(optional)] testid: Option<&'static str>,
    /// The text changes every second, so a live region around it must not announce it.
    #[prop(optional)]
    ticks: bool,
) -> impl IntoView {
    view! { <span class=class data-testid=testid aria-live=ticks.then_some("off")>{text}</span> }
        .into_any()
}

/// A name on one line. If it does not fit, it loses its middle, and the tooltip has all of it.
#[component]
pub(crate) fn Name(
    #[prop(into)] text: Signal<String>,
    #[prop(optional)] testid: Option<&'static str>,
    /// It names a client, so only the tooltip has the hash that a log-in adds.
    #[prop(optional)]
    of_client: bool,
) -> impl IntoView {
    let shown = move || {
        if of_client {
            with_readable_names(&text.read())
        } else {
            text.get()
        }
    };
    let start = move || split_end(&shown()).0.to_owned();
    let end = move || split_end(&shown()).1.to_owned();
    // The style sheet draws the end from `data-end`. The text stays in one piece for copying.
    view! {
        <span class="one-line" data-testid=testid title=text data-end=end>
            <span>{start}<span>{end}</span></span>
        </span>
    }
    .into_any()
}

/// An inline text that names a client. Only the tooltip has the hash that a log-in adds to a name.
#[component]
pub(crate) fn ClientText(
    #[prop(into)] text: Signal<String>,
    #[prop(optional)] class: Option<&'static str>,
) -> impl IntoView {
    let shown = move || with_readable_names(&text.read());
    let whole = move || Some(text.get()).filter(|it| *it != shown());
    view! { <span class=class title=whole>{shown}</span> }.into_any()
}

/// A term and its value in a description list.
#[component]
pub(crate) fn Fact(
    label: &'static str,
    #[prop(into)] value: Signal<String>,
    #[prop(optional)] class: Option<&'static str>,
    #[prop(optional)] testid: Option<&'static str>,
) -> impl IntoView {
    view! {
        <div hidden=move || value.read().is_empty()>
            <dt>{label}</dt>
            <dd class=class data-testid=testid>{value}</dd>
        </div>
    }
    .into_any()
}

/// The age of a moment on the node's clock, with the exact time on hover.
#[component]
pub(crate) fn Age(moment_ms: u64) -> impl IntoView {
    let now = Live::from_context().now;
    view! {
        <time class="age" title=time_of(moment_ms)>
            {move || when(moment_ms, now.get())}
        </time>
    }
}

/// An error in place, shown while `text` is not empty.
#[component]
pub(crate) fn ProblemBox(
    #[prop(into)] text: Signal<UserMessage>,
    #[prop(default = "problem")] testid: &'static str,
    #[prop(optional, into)] retry: Option<Callback<()>>,
) -> impl IntoView {
    view! {
        <Show when=move || !text.read().is_empty()>
            <div class="problem" role="alert">
                <Icon name="warn" />
                <span class="problem-text" data-testid=testid>{message(text)}</span>
                {retry.map(|retry| view! { <Button label="Try again" testid="retry" on_click=retry /> })}
            </div>
        </Show>
    }
}
