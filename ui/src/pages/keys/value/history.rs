//! A key's history: its versions, a diff of two of them, and restore.

use std::sync::Arc;

use conclave_shared::{Envelope, KeyHistory, KeyVersion};
use leptos::prelude::*;

use super::{editors::KeyEditor, write};
use crate::{
    api::values,
    browser::{from_base64, spawn},
    model::{
        text::{grouped, size},
        value::{binary, record::text_of},
    },
    parts::{Age, Button, Diff, Line, ViewState, aria},
};

/// Approximate limit on the value bytes in one page of history.
const PAGE_BYTES: usize = 1 << 20;

/// The versions that are loaded, newest first.
#[derive(Clone, Copy)]
struct VersionList {
    work: KeyEditor,
    history: RwSignal<Option<Result<Arc<KeyHistory>, String>>>,
    /// Revisions of the two versions that are compared.
    older: RwSignal<u64>,
    newer: RwSignal<u64>,
    /// The oldest retained revision; 0 if unknown.
    oldest: RwSignal<u64>,
}

/// Shows the history behind a toggle.
#[component]
pub(super) fn VersionHistory(work: KeyEditor) -> impl IntoView {
    let route = ViewState::from_context();
    let requested = route.param("past");
    let is_open = move || requested.read().is_some();
    view! {
        <div class="value-past">
            <button
                type="button"
                class="value-past-toggle"
                data-testid="value-history"
                aria-expanded=move || aria(is_open())
                on:click=move |_| route.set("past", if is_open() { "" } else { "open" })
            >
                "History"
            </button>
            <Show when=is_open>
                <Versions work />
            </Show>
        </div>
    }
}

#[component]
fn Versions(work: KeyEditor) -> impl IntoView {
    let list = VersionList {
        work,
        history: RwSignal::new(None),
        older: RwSignal::new(0),
        newer: RwSignal::new(0),
        oldest: RwSignal::new(0),
    };
    let known_revision = Memo::new(move |_| work.state.read().known_revision());
    Effect::new(move || {
        known_revision.with(|_| ());
        list.load(None);
    });
    let loaded = move || list.history.get().and_then(Result::ok);
    let versions = move || {
        loaded()
            .map(|history| history.versions.clone())
            .unwrap_or_default()
    };
    let has_more = move || loaded().is_some_and(|history| history.more);
    let end = move || match list.history.get() {
        None => "Loading history…".to_owned(),
        Some(Ok(history)) if !history.more => match (history.complete, history.versions.is_empty())
        {
            (true, _) => "Complete history.".to_owned(),
            (false, true) => list.nothing(),
            (false, false) => list.start(),
        },
        Some(_) => String::new(),
    };
    let expires = move || {
        let state = work.state.read();
        state
            .opened()
            .is_some_and(|it| it.ttl_ms.is_some() || it.lease.is_some())
    };
    let older =
        move || list.load(untrack(loaded).and_then(|it| Some(it.versions.last()?.revision)));
    view! {
        <div class="scroll" hidden=move || loaded().is_none_or(|it| it.versions.is_empty())>
            <table class="table value-versions" aria-label="Versions">
                <thead>
                    <tr>
                        <th scope="col">"From"</th>
                        <th scope="col">"To"</th>
                        <th scope="col">"Revision"</th>
                        <th scope="col">"Change"</th>
                        <th scope="col">"Size"</th>
                        <th scope="col">"When"</th>
                        <th scope="col">"By"</th>
                        <td></td>
                    </tr>
                </thead>
                <tbody>{move || versions().into_iter().map(|version| view! { <VersionRow list version /> }).collect_view()}</tbody>
            </table>
        </div>
        <Button label="Load older versions" testid="history-more" hidden=move || !has_more() on_click=older />
        <Line class="quiet" testid="history-end" text=end />
        <Line class="hint" text=move || if expires() { "A restored version has no TTL or lease." } else { "" } />
        <Line class="quiet" testid="history-failed" text=move || list.history.get().and_then(Result::err).unwrap_or_default() />
        {move || difference(&*loaded()?, list.older.get(), list.newer.get())}
    }
}

#[component]
fn VersionRow(list: VersionList, version: KeyVersion) -> impl IntoView {
    let (work, revision) = (list.work, version.revision);
    let pick = move |chosen: RwSignal<u64>, name: &str| {
        view! {
            <td>
                <input
                    type="radio"
                    name=format!("history-{name}")
                    aria-label=format!("Compare {} as the {name} revision", grouped(revision))
                    prop:checked=move || chosen.get() == revision
                    on:change=move |_| chosen.set(revision)
                />
            </td>
        }
    };
    let size = version.record.as_ref().map(|record| size(length(record)));
    let by = match version.client {
        Some(client) => format!("{client} ({})", version.origin),
        None => version.origin,
    };
    let off = move || {
        let is_current = work.state.read().known_revision() == revision;
        work.write_off()
            .or_else(|| is_current.then(|| "This is the current version.".to_owned()))
    };
    let restore = version.record.map(|_| {
        view! {
            <Button
                label="Restore"
                testid="history-restore"
                name=format!("Restore {}", grouped(revision))
                writes=true
                off
                on_click=move || write::restore(work, revision)
            />
        }
    });
    view! {
        <tr data-testid="history-row" data-revision=revision.to_string()>
            {pick(list.older, "older")}
            {pick(list.newer, "newer")}
            <th scope="row" class="mono">{grouped(revision)}</th>
            <td>{version.change}</td>
            <td class="mono">{size}</td>
            <td><Age moment_ms=version.wall_time_ms /></td>
            <td>{by}</td>
            <td>{restore}</td>
        </tr>
    }
}

fn difference(history: &KeyHistory, older: u64, newer: u64) -> Option<impl IntoView + use<>> {
    let find = |revision: u64| {
        history
            .versions
            .iter()
            .find(|version| version.revision == revision)
    };
    let (old, new) = (find(older)?, find(newer)?);
    let body = match (text(old), text(new)) {
        (Some(old), Some(new)) => view! { <Diff old new /> }.into_any(),
        _ => {
            let [old, new] =
                [old, new].map(|version| size(version.record.as_ref().map_or(0, length)));
            let text = format!("No diff for binary values. Sizes: {old} and {new}.");
            view! { <Line class="quiet" text /> }.into_any()
        }
    };
    Some(view! {
        <div class="value-difference" data-testid="history-difference">
            <h3>{format!("From {} to {}", grouped(older), grouped(newer))}</h3>
            {body}
        </div>
    })
}

impl VersionList {
    fn load(self, before: Option<u64>) {
        let bytes = self
            .work
            .state
            .with_untracked(|state| state.opened().map_or(0, |record| record.bytes.len()));
        let limit = (PAGE_BYTES / bytes.max(1)).clamp(4, 50);
        spawn(async move {
            let key = self.work.key();
            let read = values::history(&key, before, limit).await;
            let is_cut = match &read {
                Ok(history) => !history.more && !history.complete,
                Err(why) => why.status() == 404,
            };
            if is_cut {
                self.oldest.set(values::oldest(&key).await.unwrap_or(0));
            }
            let read = match (read, before, self.history.get_untracked()) {
                (Ok(more), Some(_), Some(Ok(shown))) => {
                    let mut all = KeyHistory::clone(&shown);
                    all.versions.extend(more.versions);
                    (all.more, all.complete) = (more.more, more.complete);
                    Ok(Arc::new(all))
                }
                (Err(why), ..) if why.status() == 404 => Err(self.nothing()),
                (read, ..) => read.map(Arc::new).map_err(|why| why.sentence()),
            };
            if let Ok(history) = &read {
                self.choose(history);
            }
            self.history.set(Some(read));
        });
    }

    /// Selects the two newest versions, unless the user's selection still exists.
    fn choose(self, history: &KeyHistory) {
        let revisions: Vec<u64> = history
            .versions
            .iter()
            .map(|version| version.revision)
            .collect();
        let is_there = |chosen: RwSignal<u64>| revisions.contains(&chosen.get_untracked());
        let was_newest = self.history.with_untracked(|shown| match shown {
            Some(Ok(shown)) => {
                let newest = shown.versions.first().map(|version| version.revision);
                newest == Some(self.newer.get_untracked())
            }
            _ => true,
        });
        if was_newest || !is_there(self.older) || !is_there(self.newer) {
            let at = |position: usize| revisions.get(position).copied().unwrap_or(0);
            self.newer.set(at(0));
            self.older.set(at(1));
        }
    }

    /// Describes where the history starts, if older versions were compacted.
    fn start(self) -> String {
        match self.oldest.get_untracked() {
            0 => "Older versions are not kept.".to_owned(),
            oldest => format!("History starts at revision {}.", grouped(oldest)),
        }
    }

    /// The message for an empty history.
    fn nothing(self) -> String {
        format!("No versions of this key are kept. {}", self.start())
    }
}

/// Returns a version's text: empty for a deletion, the fields of a Kubernetes object, and `None`
/// for any other binary value.
fn text(version: &KeyVersion) -> Option<String> {
    let Some(record) = &version.record else {
        return Some(String::new());
    };
    let bytes = match &record.value {
        Some(text) => text.clone().into_bytes(),
        None => from_base64(record.value_base64.as_deref()?),
    };
    let text = text_of(&bytes, &record.content_type).map(str::to_owned);
    text.or_else(|| binary::fields(&bytes))
}

/// Returns the size of a version's value in bytes.
fn length(record: &Envelope) -> u64 {
    match (&record.value, &record.value_base64) {
        (Some(text), _) => text.len() as u64,
        (None, Some(base64)) => {
            let digits = base64.trim_end_matches('=').len() as u64;
            digits * 3 / 4
        }
        (None, None) => 0,
    }
}
