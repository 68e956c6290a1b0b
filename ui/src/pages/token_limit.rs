//! Explains what the token does not allow: above a screen, or instead of it.

use conclave_shared::api::access::Permission;

use leptos::prelude::*;

use crate::{
    api::Login,
    model::{
        access::{BrowserToken, ListedNames},
        address::Screen,
    },
    parts::{Icon, Title, link_to},
};

#[component]
pub(super) fn NotAllowed(screen: Screen, text: String) -> impl IntoView {
    view! {
        <div class="screen">
            <Title text=screen.word() />
            <div class="empty" data-testid="not-allowed">
                <Icon name="locks" />
                <h2>"Not allowed with this token"</h2>
                <p>{text}</p>
            </div>
        </div>
    }
}

/// Returns why the token allows nothing of a screen.
pub(super) fn refusal(screen: Screen, token: &BrowserToken) -> Option<String> {
    let (names, needed) = match screen {
        Screen::Keys | Screen::Leases | Screen::Lab => {
            (ListedNames::Keys, "read:PREFIX or write:PREFIX")
        }
        Screen::Locks => (ListedNames::Locks, "lock:PREFIX or read:PREFIX"),
        _ => return None,
    };
    token
        .prefixes(names)
        .is_empty()
        .then(|| format!("{} This screen needs {needed}.", token.summary()))
}

/// The limit that the token sets on a screen, and the prefixes to choose from.
fn limit(screen: Screen, token: &BrowserToken) -> Option<(String, Vec<String>)> {
    let names = if screen == Screen::Locks {
        ListedNames::Locks
    } else {
        ListedNames::Keys
    };
    let prefixes = token.prefixes(names);
    let text = match screen {
        Screen::Nodes if !token.claims.allows(Permission::Admin) => {
            "Changing members or the leader needs admin."
        }
        Screen::Leases if !token.claims.allows(Permission::Admin) => {
            "Seeing the keys of another token's lease, or revoking it, needs admin."
        }
        Screen::Access if !token.claims.allows(Permission::Admin) => {
            "Seeing the other tokens and the rules of log-in needs admin."
        }
        _ if token.may_list(names, "") => return None,
        Screen::Keys | Screen::Locks => {
            return Some((format!("{} Show: ", token.summary()), prefixes));
        }
        Screen::Events | Screen::Overview => {
            match (prefixes.is_empty(), token.has_separate_locks()) {
                (true, false) => "Events of keys and locks are not shown.",
                (false, true) => {
                    "Only events under its key prefixes are shown. For its other locks, filter Events by the type lock."
                }
                _ => "Events of other keys and locks are not shown.",
            }
        }
        Screen::Lab => "Other keys cannot be read.",
        Screen::Nodes | Screen::Leases | Screen::Metrics | Screen::Access => return None,
    };
    Some((format!("{} {text}", token.summary()), Vec::new()))
}

#[component]
pub(super) fn TokenLimit(screen: Screen) -> impl IntoView {
    move || {
        let (text, prefixes) = Login::of_tab().read(|token| limit(screen, token))??;
        let link = |prefix: String| {
            view! { <a class="mono" href=link_to(screen, "prefix", &prefix)>{prefix.clone()}</a> }
        };
        let links = prefixes.into_iter().map(link).collect_view();
        Some(view! { <p class="token-limit" data-testid="token-limit">{text} {links}</p> })
    }
}
