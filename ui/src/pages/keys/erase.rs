//! The dialog that deletes a prefix: preview, typed confirmation, progress and result.

mod run;

use conclave_shared::{LockInfo, LockList, api::keys::PrefixDeleted};
use gloo_net::http::Method;
use leptos::prelude::*;

use super::state::Keys;
use crate::{
    api::{self, http::FetchRequest},
    browser::spawn,
    model::{
        address::escape,
        keys::erase::{DeleteProgress, counted, is_one_request},
    },
    parts::{Button, Dialog, Field, Line, ProblemBox},
};

/// Maximum number of keys listed in the preview.
const NAMED: usize = 20;

/// State of one deletion, from confirmation to result.
#[derive(Clone, Copy)]
struct Erase {
    keys: Keys,
    progress: RwSignal<DeleteProgress>,
}

/// The dialog; it is open while [`Keys::erasing`] has a prefix. Closing it stops the deletion.
#[component]
pub(super) fn EraseDialog(keys: Keys) -> impl IntoView {
    let progress = RwSignal::<DeleteProgress>::default();
    let erase = Erase { keys, progress };
    let has_begun = Memo::new(move |_| !progress.read().prefix.is_empty());
    Effect::new(
        move || match (keys.erasing.read().is_some(), has_begun.get()) {
            (false, true) if progress.read().is_over => progress.set(DeleteProgress::default()),
            (false, true) if !progress.read().is_stopping => progress.write().is_stopping = true,
            _ => {}
        },
    );
    move || {
        let prefix = keys.erasing.get()?;
        let body = move || match has_begun.get() {
            true => view! { <Deleting erase /> }.into_any(),
            false => view! { <Question erase prefix=prefix.clone() /> }.into_any(),
        };
        Some(
            view! { <Dialog label="Delete keys" on_close=move || keys.erasing.set(None)>{body}</Dialog> },
        )
    }
}

/// The preview of a deletion.
#[derive(Clone, Copy, Default)]
struct DeletePlan {
    /// Number of keys to delete; `None` until the node responds.
    count: RwSignal<Option<u64>>,
    named: RwSignal<Vec<String>>,
    locks: RwSignal<Vec<String>>,
    problem: RwSignal<String>,
}

impl DeletePlan {
    async fn ask(self, prefix: String) {
        let target = format!(
            "/api/keys?key={}&recursive=true&dry_run=true",
            escape(&prefix)
        );
        match FetchRequest::new(Method::DELETE, target)
            .json::<PrefixDeleted>()
            .await
        {
            Ok(counted) => self.count.set(Some(counted.count)),
            Err(why) => self.problem.set(why.sentence()),
        }
        if let Ok(page) = api::keys::first(&prefix, "", NAMED).await {
            self.named
                .set(page.keys.into_iter().map(|line| line.key).collect());
        }
        let locks = FetchRequest::get(format!("/api/locks?prefix={}", escape(&prefix)));
        if let Ok(list) = locks.json::<LockList>().await {
            let held = |lock: LockInfo| match lock.holder {
                Some(holder) => format!("{} is held by {}", lock.name, holder.owner),
                None => lock.name,
            };
            self.locks.set(list.locks.into_iter().map(held).collect());
        }
    }
}

/// Shows the preview and the field for typing the prefix as confirmation.
#[component]
fn Question(erase: Erase, prefix: String) -> impl IntoView {
    let (plan, typed) = (DeletePlan::default(), RwSignal::new(String::new()));
    spawn(plan.ask(prefix.clone()));
    let expected = StoredValue::new(prefix.clone());
    // The number of keys, once the deletion is confirmed.
    let confirmed = move || {
        plan.count
            .get()
            .filter(|it| *it > 0 && *typed.read() == *expected.read_value())
    };
    let submit = move |event: web_sys::SubmitEvent| {
        event.prevent_default();
        if let Some(count) = untrack(confirmed) {
            erase.begin(expected.get_value(), count);
        }
    };
    let count = move || match plan.count.get() {
        Some(0) => "No keys match.".to_owned(),
        Some(count) if is_one_request(count) => format!("{}, deleted atomically.", counted(count)),
        Some(count) => format!(
            "{}, deleted in batches: other clients may see a partial result.",
            counted(count)
        ),
        None => "Counting keys".to_owned(),
    };
    view! {
        <form novalidate on:submit=submit>
            <h2>"Delete all keys starting with " <bdi class="mono keys-wrap">{prefix}</bdi></h2>
            <Line testid="erase-count" text=count />
            <ProblemBox text=plan.problem />
            <Names label="First matching keys" testid="erase-key" names=plan.named />
            <Names label="Locks with this prefix (not deleted)" testid="erase-lock" names=plan.locks />
            <Field label="Type the prefix to confirm" testid="confirm-name" autofocus=true value=typed />
            <div class="dialog-actions">
                <Button label="Cancel" on_click=move || erase.keys.erasing.set(None) />
                <Button
                    class="danger-button"
                    testid="confirm"
                    label=move || format!("Delete {}", plan.count.get().map_or("keys".to_owned(), counted))
                    writes=true
                    off=move || confirmed().is_none().then(String::new)
                />
            </div>
        </form>
    }
}

/// Shows the progress, then the result.
#[component]
fn Deleting(erase: Erase) -> impl IntoView {
    let progress = erase.progress;
    let failures = Memo::new(move |_| {
        let failure = |(key, why): &(String, String)| format!("{key}: {why}");
        progress
            .read()
            .failures
            .iter()
            .map(failure)
            .collect::<Vec<_>>()
    });
    view! {
        <div class="keys-erasing">
            <h2>
                "Deleting keys starting with "
                <bdi class="mono keys-wrap">{progress.get_untracked().prefix}</bdi>
            </h2>
            <progress
                aria-label="Keys deleted"
                max=move || progress.read().keys.to_string()
                value=move || (progress.read().deleted + progress.read().failed).to_string()
            ></progress>
            <Line role="status" testid="erase-said" text=move || progress.read().sentence() />
            <Names label="Keys that were not deleted" testid="erase-failure" names=failures />
            <div class="dialog-actions">
                <Button
                    label="Stop"
                    testid="erase-stop"
                    hidden=move || progress.read().is_over
                    off=move || progress.read().is_stopping.then(String::new)
                    on_click=move || progress.write().is_stopping = true
                />
                <Button
                    label="Close"
                    testid="erase-close"
                    hidden=move || !progress.read().is_over
                    on_click=move || erase.keys.erasing.set(None)
                />
            </div>
        </div>
    }
}

/// A list of names that the keyboard can scroll, hidden while empty.
#[component]
fn Names(
    label: &'static str,
    testid: &'static str,
    #[prop(into)] names: Signal<Vec<String>>,
) -> impl IntoView {
    let item = move |name: String| view! { <li class="mono keys-wrap" data-testid=testid><bdi>{name}</bdi></li> };
    view! {
        <div class="keys-section" hidden=move || names.read().is_empty()>
            <h3>{label}</h3>
            <ul class="keys-named" tabindex="0" aria-label=label>
                {move || names.get().into_iter().map(item).collect_view()}
            </ul>
        </div>
    }
}
