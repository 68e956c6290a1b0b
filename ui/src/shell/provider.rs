//! The views of a log-in at the identity provider: its link, its own tab, and the offer to renew it.

use conclave_shared::{
    ErrorCode,
    api::{login::PeopleLogin, tokens::TokenKind},
};
use leptos::prelude::*;

use crate::{
    api::{
        Live, Login,
        provider::{listed_address, login_path, offer, step},
    },
    browser::{base, pause, spawn},
    model::{failure::UserMessage, text::age},
    parts::{Icon, Line, MessageLine},
};

/// Pause before the node is asked again for its provider, milliseconds.
const RETRY_INTERVAL_MS: u32 = 3_000;
/// How long before its end a log-in can be renewed, milliseconds.
const RENEWAL_WINDOW_MS: u64 = 300_000;
/// The time that the browser gets to close the tab, milliseconds.
const CLOSE_TIMEOUT_MS: u32 = 500;

fn link(
    label: &'static str,
    testid: &'static str,
    class: &'static str,
    target: &'static str,
    href: String,
) -> AnyView {
    view! { <a class=class data-testid=testid target=target href=href>{label}</a> }.into_any()
}

/// The link that starts a log-in, if the node has an identity provider for people.
pub(super) fn provider_link() -> AnyView {
    let people = RwSignal::new(None::<PeopleLogin>);
    let problem = RwSignal::new(UserMessage::default());
    spawn(async move {
        loop {
            match offer().await {
                Ok(offered) => {
                    problem.set(UserMessage::default());
                    return people.set(offered);
                }
                Err(why) if why.code() == Some(ErrorCode::LoginUnavailable) => {
                    let text = why
                        .message()
                        .prefixed("Company accounts cannot log in now: ");
                    if problem.get_untracked() != text {
                        problem.set(text);
                    }
                }
                Err(why) if why.is_temporary() => {}
                Err(_) => return,
            }
            pause(RETRY_INTERVAL_MS).await;
        }
    });
    let button = move || {
        let people = people.get()?;
        let (label, testid, href) = match listed_address(&people) {
            Some(_) => (
                "Log in with your company account",
                "login-provider",
                login_path(),
            ),
            None => {
                let first = people.dashboards.first()?.clone();
                (
                    "Open the dashboard for company accounts",
                    "login-elsewhere",
                    first,
                )
            }
        };
        Some(link(label, testid, "button primary", "_blank", href))
    };
    view! { {button} <MessageLine class="hint" testid="login-unavailable" text=problem /> }
        .into_any()
}

/// The whole page at `ui/login`. It leaves for the provider, and closes after the way back.
pub(crate) fn login_page() -> AnyView {
    let problem = RwSignal::new(UserMessage::default());
    spawn(async move {
        let next = match step().await {
            Ok(Some(provider)) => provider,
            Ok(None) => {
                // A tab that no link has opened may not close itself. It shows the dashboard.
                drop(window().close());
                pause(CLOSE_TIMEOUT_MS).await;
                base()
            }
            Err(why) => return problem.set(why),
        };
        drop(window().location().replace(&next));
    });
    let state = move || {
        if problem.read().is_empty() {
            return view! { <Line text="One moment…" /> }.into_any();
        }
        view! {
            <MessageLine class="problem" testid="login-page-problem" role="alert" text=problem />
            {link("Try again", "login-page-again", "button primary", "_self", login_path())}
        }
        .into_any()
    };
    view! { <main class="stopped"><h1>"Log in to Conclave"</h1>{state}</main> }.into_any()
}

/// Offers a new log-in shortly before the present one ends.
pub(super) fn renewal_notice() -> AnyView {
    let now = Live::from_context().now;
    let left_ms = move || {
        let token = Login::of_tab().token.read();
        let token = token.as_ref().filter(|it| it.kind == TokenKind::Login)?;
        Some((token.claims.expires? * 1_000).saturating_sub(now.get()))
    };
    let is_due = Memo::new(move |_| left_ms().is_some_and(|ms| ms <= RENEWAL_WINDOW_MS));
    let text = move || {
        format!(
            "Your log-in ends in {}.",
            age(left_ms().unwrap_or_default())
        )
    };
    let notice = move || {
        view! {
            <section class="notice" data-testid="login-expiry" aria-label="End of the log-in">
                <Icon name="clock" />
                <Line text />
                {link("Renew", "login-renew", "", "_blank", login_path())}
            </section>
        }
        .into_any()
    };
    (move || is_due.get().then(notice)).into_any()
}
