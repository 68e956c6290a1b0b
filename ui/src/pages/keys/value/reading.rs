//! Keeps the open key's value current.

use conclave_shared::ReadLevel;
use leptos::prelude::*;

use super::editors::KeyEditor;
use crate::{
    api::{Live, LiveResource, Loader, values},
    model::{failure::ApiError, value::editing::KeyState},
    parts::ViewState,
};

/// The shortest pause between two reads of a key, milliseconds.
pub(super) const MIN_PAUSE_MS: u32 = 250;

/// Returns whether the serving node is known to have no leader.
pub(super) fn is_alone() -> Memo<bool> {
    let live = Live::from_context();
    Memo::new(move |_| {
        live.status.track();
        values::is_leader_gone()
    })
}

/// Reads the key at the level of the URL, until the current owner is cleaned up.
pub(super) fn follow(work: KeyEditor) -> Loader {
    let (live, level) = (
        Live::from_context(),
        ViewState::from_context().param("level"),
    );
    let is_behind = Memo::new(move |_| work.state.read().is_behind());
    let subject = Signal::derive(move || level.get().unwrap_or_default());
    let loader = *LiveResource::<()>::new(subject, async move |level, _| {
        let level = ReadLevel::ALL.into_iter().find(|it| it.as_str() == level);
        read(work, live, level).await
    })
    .with_pause(MIN_PAUSE_MS)
    // Only lost events matter here. The others reach the editor, which knows of a draft.
    .on_events(|_| false);
    work.loader.set_value(Some(loader));
    Effect::new(move || {
        if is_behind.get() {
            loader.outdate();
        }
    });
    let is_alone = is_alone();
    Effect::new(move |earlier: Option<()>| {
        let is_alone = is_alone.get();
        let is_due = match &work.state.read_untracked().found {
            KeyState::Present(record) => record.copy_age.is_some() && !is_alone,
            // The read began before the page knew whether a leader will answer.
            KeyState::Loading | KeyState::Failed(_) => true,
            KeyState::Absent(_) => false,
        };
        if is_due && earlier.is_some() {
            loader.refetch();
        }
    });
    loader
}

async fn read(work: KeyEditor, live: Live, level: Option<ReadLevel>) -> Result<(), ApiError> {
    let asked = level.or_else(|| values::is_leader_gone().then_some(ReadLevel::Stale));
    let delivered = live.cursor();
    let (read, source) = values::value_at(&work.key(), asked)
        .await
        .inspect_err(|why| {
            work.source.set(None);
            work.update(|state| {
                // A value must not stay on the page as if the chosen level had returned it.
                if level.is_some() && !state.is_needed() {
                    state.found = KeyState::Loading;
                }
                state.failed(why.sentence());
            });
        })?;
    // Behind a load balancer, the answering node may lack changes that the stream has delivered.
    let is_old_copy = source.revision.is_some_and(|it| Some(it) < delivered);
    let can_be_confirmed = level.is_none() && !values::is_leader_gone();
    let is_unsettled = source.level == "stale" && (is_old_copy || can_be_confirmed);
    work.source.set(Some(source));
    work.update(|state| state.arrived(read));
    if (is_unsettled || work.state.read_untracked().is_behind())
        && let Some(loader) = work.loader.get_value()
    {
        loader.outdate();
    }
    Ok(())
}
