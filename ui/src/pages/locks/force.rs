//! Force-releasing one holder of a lock.

use conclave_shared::{LockHolder, LockList};
use gloo_net::http::Method;
use leptos::prelude::*;

use super::LocksScreen;
use crate::{
    api::{http::FetchRequest, write::ApiWrite},
    model::{address::escape, failure::UserMessage, invisible::visible, locks::words::after_force},
    parts::{Button, Dialog, Field, Line, MessageLine},
};

/// The confirmation, and then the result.
#[component]
pub(super) fn ForceDialog(page: LocksScreen, name: String, holder: LockHolder) -> impl IntoView {
    let token = holder.token;
    let shown = visible(&name);
    let warning = format!(
        "{} is not notified and may act as if it still held {shown}. Only the fencing token protects \
         your data: writes with the old token, {token}, are refused, writes without a token are not.",
        holder.owner
    );
    let (name, typed) = (StoredValue::new(name), RwSignal::new(String::new()));
    let force = Action::new_local(move |(): &()| {
        let name = name.get_value();
        async move { release(&name, token).await }
    });
    let is_sent = move || force.pending().get() || force.value().read().is_some();
    let shown = StoredValue::new(shown);
    // Nobody can type an invisible character, so the name as it is shown counts too.
    let is_typed = move || {
        [name, shown]
            .iter()
            .any(|it| *it.read_value() == *typed.read())
    };
    let is_off = move || is_sent() || !is_typed();
    let submit = move |event: web_sys::SubmitEvent| {
        event.prevent_default();
        if !is_off() {
            force.dispatch_local(());
        }
    };
    let heading = move || {
        if is_sent() {
            format!("Forced release of {}", shown.read_value())
        } else {
            format!("Release {} by force?", shown.read_value())
        }
    };
    let result = move || {
        force
            .value()
            .get()
            .unwrap_or_else(|| if is_sent() { "Releasing…" } else { "" }.into())
    };
    let close = move || page.force.set(None);
    view! {
        <Dialog label="Force release a lock" on_close=close>
            <form on:submit=submit>
                <h2>{heading}</h2>
                <Show when=move || !is_sent()>
                    <Line text=warning.clone() />
                    <Field label="Type the lock name to confirm" testid="force-name" value=typed />
                </Show>
                <MessageLine role="status" testid="force-result" text=result />
                <div class="dialog-actions">
                    <Button label="Close" testid="cancel" on_click=close />
                    <Button class="danger-button" label="Force release" testid="confirm" hidden=is_sent writes=true off=move || is_off().then(String::new) />
                </div>
            </form>
        </Dialog>
    }
}

/// Ends the holder of `token`, if it still holds, and describes the result.
async fn release(name: &str, token: u64) -> UserMessage {
    let target = format!("/api/locks?name={}&force=true&token={token}", escape(name));
    let result = ApiWrite::of(Method::DELETE, target).send(|_| ()).await;
    let outcome = match result {
        Ok(_) => format!("Token {token} is now invalid. "),
        Err(why) if matches!(why.status(), 409 | 412 | 423) => {
            "Nothing was released, because that holder has ended meanwhile. ".to_owned()
        }
        Err(why) => return why.message(),
    };
    let list = FetchRequest::get(format!("/api/locks?limit=1&prefix={}", escape(name)))
        .json()
        .await;
    UserMessage::from(outcome + &list.map(|list| holder_now(name, &list)).unwrap_or_default())
}

fn holder_now(name: &str, list: &LockList) -> String {
    let lock = list.locks.iter().find(|lock| lock.name == name);
    after_force(lock.map(|it| it.holders.as_slice()).unwrap_or_default())
}
