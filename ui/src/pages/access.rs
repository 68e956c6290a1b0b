//! Explains what the token does not allow: above a screen, or instead of it.

use conclave_shared::api::access::Permission;

use crate::{
    api::Login,
    dom::{View, el, icon, switch},
    model::{
        access::{BrowserToken, ListedNames},
        address::{Address, Screen},
    },
    parts::title,
    route::link,
};

/// Shows `page` if the token allows any of it. The first log-in rebuilds the page; later ones keep
/// it, with its open forms.
pub(super) fn guard(screen: Screen, page: fn(Screen) -> View) -> View {
    let login = Login::of_tab();
    switch(
        move || login.read(|token| refusal(screen, token)),
        move |refusal| match refusal.flatten() {
            None => vec![note(screen), page(screen)].into(),
            Some(text) => el("div")
                .class("screen")
                .child(el("div").class("screen-head").child(title(screen.word())))
                .child(
                    el("div")
                        .class("empty")
                        .testid("not-allowed")
                        .child(icon("locks"))
                        .child(el("h2").text("Not allowed with this token"))
                        .child(el("p").text(&text)),
                )
                .into(),
        },
    )
}

fn refusal(screen: Screen, token: &BrowserToken) -> Option<String> {
    let (names, needed) = match screen {
        Screen::Keys | Screen::Lab => (ListedNames::Keys, "read:PREFIX or write:PREFIX"),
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
        Screen::Nodes | Screen::Metrics => return None,
    };
    Some((format!("{} {text}", token.summary()), Vec::new()))
}

fn note(screen: Screen) -> View {
    switch(
        move || Login::of_tab().read(|token| limit(screen, token)).flatten(),
        move |limit| {
            let Some((text, prefixes)) = limit else {
                return View::none();
            };
            let links = prefixes.iter().map(|prefix| {
                let address = Address::of(screen).with("prefix", Some(prefix));
                link(move || address.clone()).class("mono").text(prefix)
            });
            el("p")
                .class("token-limit")
                .testid("token-limit")
                .text(&text)
                .children(links)
                .into()
        },
    )
}
