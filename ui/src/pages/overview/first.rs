//! The first steps with a new cluster: a key, a lock, two more nodes.

use conclave_shared::api::access::Permission;
use leptos::prelude::*;

use crate::{
    api::{Live, Login, write::ApiWrite},
    browser::{node_url, spawn_apart, store, stored},
    model::{
        address::{Address, Screen},
        failure::UserMessage,
    },
    parts::{Button, Command, MessageLine, Toasts, href, link_to},
};

/// The example key that the first step offers to create.
const KEY: &str = "hello";
const VALUE: &str = "Hello, conclave";
/// The progress in local storage: begun, begun with a lock seen, or closed.
const BEGUN: &str = "begun";
const LOCKED: &str = "locked";
const CLOSED: &str = "closed";

/// The steps. They begin when this browser finds the cluster without keys, and stay until they are
/// done or closed.
#[component]
pub(super) fn FirstSteps() -> impl IntoView {
    let live = Live::from_context();
    let name = move || {
        Some(format!(
            "conclave.first-steps.{}",
            live.status.get()?.cluster_id
        ))
    };
    let is_closed = RwSignal::new(false);
    // Whether each step is done; `None` while the steps are not shown.
    let done = Memo::new(move |_| {
        let (status, name) = (live.status.get()?, name()?);
        let kept = stored(&name);
        let progress = match kept.as_deref() {
            _ if is_closed.get() => CLOSED,
            None if status.keys > 0 => return None,
            None | Some(BEGUN) if status.locks == 0 => BEGUN,
            None | Some(BEGUN | LOCKED) => LOCKED,
            Some(_) => CLOSED,
        };
        let done = [
            status.keys > 0,
            progress == LOCKED,
            status.members.len() >= 3,
        ];
        let progress = if done == [true; 3] { CLOSED } else { progress };
        if kept.as_deref() != Some(progress) {
            store(&name, progress);
        }
        (progress != CLOSED && Login::of_tab().allows(Permission::Write(KEY))).then_some(done)
    });
    let is_done = move |step: usize| done.get().is_some_and(|done| done[step]);
    let mark =
        move |step| view! { <span class="badge" hidden=move || !is_done(step)>"Done"</span> };
    view! {
        <Show when=move || done.get().is_some()>
            <section class="card ov-first" data-testid="first-run" aria-labelledby="ov-first">
                <div class="screen-head">
                    <h2 id="ov-first">"First steps"</h2>
                    <Button class="quiet-button" testid="first-close" label="Close" on_click=move || is_closed.set(true) />
                </div>
                <ol>
                    <li data-done=move || is_done(0)>"Write a key, here or with curl. " {mark(0)}</li>
                    <li data-done=move || is_done(1)>
                        <a href=href(&Address::of(Screen::Locks))>"Take a lock"</a>
                        ": one holder at a time, with a fencing token. " {mark(1)}
                    </li>
                    <li data-done=move || is_done(2)>
                        <a href=link_to(Screen::Nodes, "add", "true")>"Add two more nodes"</a>
                        ": then the cluster survives 1 failure. " {mark(2)}
                    </li>
                </ol>
                <Show when=move || !is_done(0)>
                    <FirstKey />
                </Show>
            </section>
        </Show>
    }
}

#[component]
fn FirstKey() -> impl IntoView {
    let failure = RwSignal::new(UserMessage::default());
    let is_busy = RwSignal::new(false);
    let toasts = Toasts::from_context();
    let create = move || {
        is_busy.set(true);
        failure.set(UserMessage::default());
        // A heartbeat that counts the new key removes this component, possibly before the answer.
        spawn_apart(async move {
            // Another client may have created the key since the last heartbeat.
            let write = ApiWrite::put(KEY)
                .cas(0)
                .content_type("text/plain")
                .body_text(VALUE);
            match write.send(|_| ()).await {
                Ok(_) => {
                    let link = ("View key", link_to(Screen::Keys, "key", KEY));
                    toasts.show(format!("Key \"{KEY}\" created."), Some(link));
                }
                Err(why) => {
                    if let Some(unshown) = failure.try_set(why.message()) {
                        toasts.show(unshown.prefixed(&format!("Creating \"{KEY}\": ")), None);
                    }
                    is_busy.try_set(false);
                }
            }
        });
    };
    let curl = || {
        let (curl, url) = (Login::of_tab().curl(), node_url("/api/keys/"));
        format!("{curl} -X PUT --data-binary '{VALUE}' {url}{KEY}")
    };
    view! {
        <Command testid="curl" text=curl />
        <div>
            <Button
                class="primary"
                testid="first-key"
                label="Create your first key"
                writes=true
                off=move || is_busy.get().then(String::new)
                on_click=create
            />
        </div>
        <MessageLine class="danger" role="alert" text=failure />
    }
}
