//! Writes to the probe key.

use conclave_shared::api::access::Permission;
use leptos::prelude::*;

use super::{probe_key, reads::Lab};
use crate::{
    api::{Login, replicas::Replica, write::ApiWrite},
    browser::spawn,
    model::{address::Screen, lab::next_counter, text::grouped},
    parts::{Button, WhyOff, link_to},
};

/// The button that writes. It is there only while the probe key is shown.
#[component]
pub(super) fn WriteButton(lab: Lab) -> impl IntoView {
    let off = move || denied().or_else(|| lab.is_busy.get().then(String::new));
    let write = move || {
        lab.is_busy.set(true);
        spawn(async move {
            let message = match write_probe(&probe_key()).await {
                Ok((counter, revision)) => {
                    format!("Wrote {counter} as revision {}.", grouped(revision))
                }
                Err(why) => why,
            };
            if !is_other(lab) {
                lab.message.set(message);
            }
            lab.read_again();
            lab.is_busy.set(false);
        });
    };
    view! { <Button label="Write a test value" testid="lab-write" hidden=move || is_other(lab) writes=true off on_click=write /> }
}

/// Says why the button is missing or disabled.
#[component]
pub(super) fn WriteNote(lab: Lab) -> impl IntoView {
    view! {
        <div class="push">
            <p class="hint" data-testid="lab-only-probe" hidden=move || !is_other(lab)>
                "To write test values, open "
                <a class="mono" href=|| link_to(Screen::Lab, "key", &probe_key())>{probe_key}</a> "."
            </p>
            <div hidden=move || is_other(lab)><WhyOff denied=Signal::derive(denied) /></div>
        </div>
    }
}

fn denied() -> Option<String> {
    Login::of_tab().lacks(Permission::Write(&probe_key()))
}

fn is_other(lab: Lab) -> bool {
    lab.key.get() != Some(probe_key())
}

/// Increments the key's counter with a compare-and-swap. Returns the new counter and its
/// revision.
async fn write_probe(key: &str) -> Result<(u64, u64), String> {
    let own = Replica {
        address: None,
        key: key.to_owned(),
    };
    let (value, revision) = own.newest().await.map_err(|why| why.sentence())?;
    let Some(next) = next_counter(value.as_deref()) else {
        return Err(format!(
            "{key} is not a counter, so it was not overwritten. Delete it to go on."
        ));
    };
    let write = ApiWrite::put(key)
        .cas(revision)
        .content_type("text/plain")
        .body_text(&next.to_string());
    let answer = write.send(|_| {}).await.map_err(|why| match why.status() {
        412 => "Somebody else wrote the key meanwhile. Nothing was overwritten.".to_owned(),
        _ => why.sentence(),
    })?;
    Ok((next, answer.number("conclave-revision").unwrap_or_default()))
}
