//! The getting-started hint for a cluster without keys.

use conclave_shared::api::access::Permission;
use leptos::prelude::{GetUntracked, RwSignal, Set, With, window};

use crate::{
    api::{Live, Login, write::ApiWrite},
    dom::{El, View, el, spawn, when},
    model::address::{Address, Screen},
    parts::{copy_button, toast_with_link, writing_button},
    route::link,
};

/// The example key that the hint offers to create.
const KEY: &str = "hello";
const VALUE: &str = "Hello, conclave";

/// The getting-started hint, shown while there are no keys and the token may write the example.
pub(super) fn hint(live: Live) -> View {
    let is_empty = move || {
        live.status
            .with(|status| status.as_ref().is_some_and(|status| status.keys == 0))
            && Login::of_tab().allows(Permission::Write(KEY))
    };
    when(is_empty, move || lines().into())
}

fn lines() -> El {
    let failure = RwSignal::new(String::new());
    let busy = RwSignal::new(false);
    let write = writing_button("Create your first key")
        .class("primary")
        .testid("first-key")
        .on_click(move || {
            if busy.get_untracked() {
                return;
            }
            busy.set(true);
            failure.set(String::new());
            spawn(async move {
                // Another client may have created the key since the last heartbeat.
                let write = ApiWrite::put(KEY).cas(0);
                let write = write.content_type("text/plain").body_text(VALUE);
                let done = write.send(|_| {}).await;
                busy.set(false);
                match done {
                    Ok(_) => announce(),
                    Err(why) => failure.set(why.sentence()),
                }
            });
        });
    el("section")
        .class("ov-first")
        .testid("first-run")
        .attr("aria-labelledby", "ov-first")
        .child(el("h2").attr("id", "ov-first").text("No keys yet"))
        .child(
            el("ol")
                .child(el("li").text(
                    "Write a key, here or with the command below: it is \
                     replicated to every node and shows up here.",
                ))
                .child(
                    el("li")
                        .text("Take a lock under ")
                        .child(link(|| Address::of(Screen::Locks)).text("Locks"))
                        .text(": one holder at a time, with a fencing token."),
                )
                .child(el("li").text(
                    "Stop a node and watch: the cluster keeps working while a majority is up.",
                )),
        )
        .child(
            el("div")
                .class("ov-curl")
                .child(
                    el("code")
                        .attr("tabindex", "0")
                        .testid("curl")
                        .text(&curl()),
                )
                .child(copy_button(curl)),
        )
        .child(el("div").class("ov-first-act").child(write))
        .child(
            el("p")
                .class("reason")
                .attr("role", "alert")
                .shown_if(move || failure.with(|text| !text.is_empty()))
                .text_of(move || failure.with(String::clone)),
        )
}

fn announce() {
    let key = Address::of(Screen::Keys).with("key", Some(KEY));
    toast_with_link(format!("Key \"{KEY}\" created."), "View key", key);
}

/// Returns the `curl` command that writes the example key.
fn curl() -> String {
    let origin = window().location().origin().unwrap_or_default();
    let curl = Login::of_tab().curl();
    format!("{curl} -X PUT --data-binary '{VALUE}' {origin}/api/keys/{KEY}")
}
