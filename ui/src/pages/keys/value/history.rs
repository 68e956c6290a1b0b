//! A key's history: its versions, a diff of two of them, and restore.

use conclave_shared::{Envelope, KeyHistory, KeyVersion};
use leptos::prelude::*;

use super::{editors::KeyEditor, reading::MIN_PAUSE_MS, write};
use crate::{
    api::{LiveResource, values},
    browser::{focus, spawn},
    model::{
        failure::{ApiError, UserMessage},
        load::LoadState,
        plan::value_of,
        text::{grouped, size},
        value::versions::{
            append, is_replaced, join, next_page, replaced_revision, replaced_version, verb,
        },
    },
    parts::{Age, Button, ClientText, Line, MessageLine, Rows, ValueDiff},
};

/// Approximate limit on the value bytes in one page of history.
const PAGE_BYTES: usize = 1 << 20;
/// Pages by which writes may lengthen the list. After that, its oldest versions make room.
const MAX_NEW_PAGES: usize = 10;

/// The versions that are loaded, newest first.
#[derive(Clone, Copy)]
struct VersionList {
    work: KeyEditor,
    history: RwSignal<Option<KeyHistory>>,
    /// Why older versions could not be loaded.
    problem: RwSignal<UserMessage>,
    /// Length of the list when the user last loaded older versions.
    requested: StoredValue<usize>,
    /// Revisions of the two versions that are compared.
    older: RwSignal<u64>,
    newer: RwSignal<u64>,
    /// The oldest retained revision; 0 if unknown.
    oldest: RwSignal<u64>,
}

#[component]
pub(super) fn Versions(work: KeyEditor) -> impl IntoView {
    let list = VersionList {
        work,
        history: RwSignal::new(None),
        problem: RwSignal::default(),
        requested: StoredValue::new(0),
        older: RwSignal::new(0),
        newer: RwSignal::new(0),
        oldest: RwSignal::new(0),
    };
    let newest = LiveResource::<()>::of(work.key(), async move |_, _| list.load_newest().await)
        .with_pause(MIN_PAUSE_MS)
        .on_events(move |event| event.key_id() == Some(work.key()));
    let problem = move || match newest.failure() {
        Some(why) if why.status() == 404 && !why.is_temporary() => list.nothing().into(),
        _ => Some(newest.state().note())
            .filter(|it| !it.is_empty())
            .unwrap_or_else(|| list.problem.get()),
    };
    let names = move || {
        list.revisions()
            .iter()
            .map(u64::to_string)
            .collect::<Vec<_>>()
    };
    let row = move |name: Memo<String>| {
        let version = list.version(name.get_untracked().parse().ok()?)?;
        Some(view! { <VersionRow list version /> }.into_any())
    };
    let end = move || match &*list.history.read() {
        None if problem().is_empty() => "Loading history…".to_owned(),
        Some(history) if history.versions.is_empty() && newest.state() != LoadState::Current => {
            String::new()
        }
        Some(history) if !history.more => match (history.complete, history.versions.is_empty()) {
            (true, _) => "Complete history.".to_owned(),
            (false, true) => list.nothing(),
            (false, false) => list.start(),
        },
        _ => String::new(),
    };
    let older = move || spawn(async move { list.report(list.load_older().await) });
    view! {
        <div class="scroll value-version-list" hidden=move || list.revisions().is_empty()>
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
                <tbody><Rows each=names key=String::clone children=row /></tbody>
            </table>
        </div>
        <Button label="Load older versions" testid="history-more" hidden=move || list.next_page().is_none() on_click=older />
        <Line class="quiet" testid="history-replaced" text=move || list.replaced_note() />
        <Line class="quiet" testid="history-end" text=end />
        <MessageLine class="quiet" testid="history-failed" text=problem />
        {move || difference(list)}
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
    let change = verb(&version);
    let (is_known, moment_ms) = (
        !is_replaced(&version) || version.wall_time_ms > 0,
        version.wall_time_ms,
    );
    let when = match is_known {
        true => view! { <Age moment_ms /> }.into_any(),
        false => "unknown".into_any(),
    };
    let by = match version.client {
        _ if !is_known => "unknown".to_owned(),
        Some(client) => format!("{client} ({})", version.origin),
        None => version.origin,
    };
    let off = move || {
        let is_current = work.state.read().known_revision() == revision;
        work.write_off()
            .or_else(|| is_current.then(|| "This is the current version.".to_owned()))
    };
    let restore = version.record.is_some().then(|| {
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
            <td>{change}</td>
            <td class="mono">{size}</td>
            <td>{when}</td>
            <td><ClientText text=by /></td>
            <td>{restore}</td>
        </tr>
    }
}

fn difference(list: VersionList) -> Option<AnyView> {
    let (older, newer) = (list.older.get(), list.newer.get());
    let [old, new] = [list.version(older)?, list.version(newer)?].map(|it| it.record.map(value_of));
    let shown = view! {
        <div class="value-difference" data-testid="history-difference">
            <h2>{format!("From revision {} to {}", grouped(older), grouped(newer))}</h2>
            <ValueDiff id=list.work.key() old new />
        </div>
    };
    Some(shown.into_any())
}

impl VersionList {
    fn revisions(self) -> Vec<u64> {
        let history = self.history.read();
        let versions = history.as_ref().map_or(&[][..], |it| &it.versions);
        versions.iter().map(|version| version.revision).collect()
    }

    /// Does not track, because a version never changes.
    fn version(self, revision: u64) -> Option<KeyVersion> {
        let history = self.history.read_untracked();
        let versions = &history.as_ref()?.versions;
        versions.iter().find(|it| it.revision == revision).cloned()
    }

    fn next_page(self) -> Option<u64> {
        next_page(self.history.read().as_ref()?)
    }

    fn page_length(self) -> usize {
        let bytes = self.work.opened().map_or(0, |record| record.bytes.len());
        (PAGE_BYTES / bytes.max(1)).clamp(4, 50)
    }

    /// Reads a page. The last one of a trimmed history ends with the value before its oldest change.
    async fn page(self, before: Option<u64>) -> Result<KeyHistory, ApiError> {
        let key = self.work.key();
        let read = values::history(&key, before, self.page_length()).await;
        let oldest = match &read {
            Ok(history) => history.oldest,
            Err(why) => values::history_start(why),
        };
        if let Some(oldest) = oldest {
            self.oldest.set(oldest);
        }
        let mut page = read?;
        if let Some(revision) = replaced_revision(&page, before)
            && let Some(record) = values::earlier_record(&key, revision).await?
        {
            page.versions.push(replaced_version(revision, record));
        }
        Ok(page)
    }

    /// Reads back from the newest version to those that are loaded.
    async fn load_newest(self) -> Result<(), ApiError> {
        let mut fresh = self.page(None).await?;
        let known = untrack(|| self.revisions());
        for _ in 1..MAX_NEW_PAGES {
            let before = next_page(&fresh);
            if known.is_empty() || before <= known.first().copied() {
                break;
            }
            append(&mut fresh, self.page(before).await?);
        }
        let most = self.requested.get_value() + (MAX_NEW_PAGES + 1) * self.page_length();
        self.history.update(|shown| {
            if let Some(earlier) = shown.take() {
                join(&mut fresh, earlier, most);
            }
            *shown = Some(fresh);
        });
        self.choose(&known);
        Ok(())
    }

    async fn load_older(self) -> Result<(), ApiError> {
        let before = untrack(|| self.next_page());
        let page = self.page(before).await?;
        if !page.more {
            // The button is about to disappear.
            focus(".value:has([data-testid=history-more]:focus) #value-history");
        }
        self.history.update(|shown| {
            // A second click, or a write, may have changed the end of the list meanwhile.
            if let Some(shown) = shown
                .as_mut()
                .filter(|it| it.more && next_page(it) == before)
            {
                append(shown, page);
                self.requested.set_value(shown.versions.len());
            }
        });
        Ok(())
    }

    fn report(self, loaded: Result<(), ApiError>) {
        self.problem.set(match loaded {
            Ok(()) => UserMessage::default(),
            Err(why) if why.status() == 404 => self.nothing().into(),
            Err(why) => why.message(),
        });
    }

    /// Selects the two newest versions, unless the user has selected others that are still listed.
    fn choose(self, earlier: &[u64]) {
        let now = untrack(|| self.revisions());
        let chosen = [self.newer.get_untracked(), self.older.get_untracked()];
        if earlier.starts_with(&chosen) || !chosen.iter().all(|it| now.contains(it)) {
            self.newer.set(now.first().copied().unwrap_or(0));
            self.older.set(now.get(1).copied().unwrap_or(0));
        }
    }

    /// Explains the last row, if that is no kept change.
    fn replaced_note(self) -> String {
        let history = self.history.read();
        let last = history.as_ref().and_then(|it| it.versions.last());
        let note = match last.is_some_and(is_replaced) {
            true => "The last row is the value that the oldest kept change replaced.",
            false => "",
        };
        note.to_owned()
    }

    /// Describes where the history starts, if older versions were compacted.
    fn start(self) -> String {
        let last = self.revisions().last().copied().unwrap_or(u64::MAX);
        match self.oldest.get_untracked() {
            0 => "Older versions are not kept.".to_owned(),
            // The last row is one revision before its change.
            oldest if last < oldest - 1 => format!(
                "History starts at revision {}. Before that, only this key's last change is kept.",
                grouped(oldest)
            ),
            oldest => format!("History starts at revision {}.", grouped(oldest)),
        }
    }

    /// The message for an empty history.
    fn nothing(self) -> String {
        format!("No versions of this key are kept. {}", self.start())
    }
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
