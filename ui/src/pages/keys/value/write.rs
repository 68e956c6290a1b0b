//! The value pane's writes. Each is conditional on the revision that the user saw, and is reported
//! as applied or refused only when that is certain.

use std::sync::Arc;

use conclave_shared::{ErrorCode, limits};
use leptos::prelude::*;

use super::{
    editors::KeyEditor,
    menu::MAX_FILE_BYTES,
    questions::PaneQuestion,
    undo::{UndoableSave, put_back},
};
use crate::{
    api::{
        Live,
        http::HttpReply,
        values,
        write::{ApiWrite, WritePhase},
    },
    browser::{after, focus, monotonic_ms},
    model::{
        failure::ApiError,
        news::KeyEvent,
        text::{above_limit, grouped, size},
        value::{
            editing::{Deletion, RemoteEdit, SaveState},
            record::{KeyRecord, RecordStamps},
            syntax::SyntaxLoss,
        },
    },
};

/// How long a deletion can be undone, milliseconds.
pub(super) const UNDO_WINDOW_MS: u32 = 10_000;

/// The outcome of a write.
enum SaveOutcome {
    Done(HttpReply),
    /// The key changed after the user saw it.
    Conflict,
    /// Failed, and already reported to the user.
    Over,
}

/// The page's monotonic clock.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a clock that starts at 0 with the page"
)]
pub(super) fn clock() -> u64 {
    monotonic_ms() as u64
}

/// Saves the draft over the revision that was opened.
pub(super) fn save(work: KeyEditor) {
    let known_revision = work.state.with_untracked(|state| state.known_revision());
    save_over(work, known_revision);
}

/// Saves the draft if the key is at revision `over`; 0 means that the key must not exist.
/// Asks first if the key would stop being JSON or YAML.
pub(super) fn save_over(work: KeyEditor, over: u64) {
    if untrack(|| Live::from_context().writes_off.read().is_some() || work.is_read_only()) {
        return;
    }
    let state = work.state.read_untracked();
    if state.draft.is_none() || state.is_writing() {
        return;
    }
    let theirs = state.compared.as_ref().and_then(|it| it.theirs.as_ref());
    let replaced = theirs.or_else(|| state.opened()).map(Arc::as_ref);
    let fault = SyntaxLoss::of(&work.key(), replaced, state.text());
    drop(state);
    match fault {
        Some(fault) => work
            .question
            .set(Some(PaneQuestion::InvalidSyntax { over, fault })),
        None => work.signed(Arc::new(move || save_unchecked(work, over))),
    }
}

pub(super) fn save_unchecked(work: KeyEditor, over: u64) {
    let now = work.state.with_untracked(|state| {
        let theirs = state.compared.as_ref().and_then(|c| c.theirs.clone());
        let base = theirs.filter(|theirs| theirs.revision == over);
        let base = base.or_else(|| state.opened().cloned());
        let draft = state.draft.clone().filter(|_| !state.is_writing());
        draft.map(|draft| (draft, base, state.opened().cloned()))
    });
    let Some((draft, base, opened)) = now else {
        return;
    };
    let (bytes, content_type) = draft.bytes_and_type(&work.key(), opened.as_ref());
    let write = ApiWrite::put(&work.key())
        .cas(over)
        .content_type(&content_type)
        .body_bytes(&bytes);
    let base = base.filter(|_| over != 0);
    let write = keep_expiry(write, base.as_deref());
    work.update(|state| state.saving = SaveState::Sent);
    work.spawn(async move {
        match run(work, write, "Not saved").await {
            SaveOutcome::Done(answer) => {
                let record = saved(&answer, bytes, content_type, base.as_deref());
                offer_undo(work, record.revision, base, "Saved");
                work.update(|state| state.saved(Arc::new(record), Some(&draft)));
                // Fetch the remaining metadata and any later change.
                work.read();
            }
            SaveOutcome::Conflict => compare(work).await,
            SaveOutcome::Over => {}
        }
    });
}

/// Reports the write of `revision` in a toast whose "Undo" brings back `replaced`.
fn offer_undo(work: KeyEditor, revision: u64, replaced: Option<Arc<KeyRecord>>, what: &str) {
    let id = work.key();
    let text = format!("{what} as revision {}.", grouped(revision));
    UndoableSave::Key {
        id,
        revision,
        replaced,
    }
    .offer(text.into());
}

/// Writes a record again with another TTL, or with none. A draft stays a draft.
pub(super) fn set_ttl(work: KeyEditor, record: &Arc<KeyRecord>, ttl_ms: Option<u64>) {
    let mut write = ApiWrite::put(&work.key())
        .cas(record.revision)
        .content_type(&record.content_type)
        .body_bytes(&record.bytes);
    if let Some(ttl_ms) = ttl_ms {
        write = write.query("ttl", &format!("{ttl_ms}ms"));
    }
    let old = Arc::clone(record);
    work.update(|state| state.saving = SaveState::Sent);
    work.spawn(async move {
        match run(work, write, "TTL not changed").await {
            SaveOutcome::Done(answer) => {
                let mut record = saved(&answer, old.bytes.clone(), old.content_type.clone(), None);
                record.ttl_ms = ttl_ms;
                let what = ttl_ms.map_or("TTL removed", |_| "TTL changed");
                offer_undo(work, record.revision, Some(old), what);
                work.update(|state| state.saved(Arc::new(record), None));
                work.read();
            }
            SaveOutcome::Conflict => report_conflict(work, "TTL not changed"),
            SaveOutcome::Over => {}
        }
    });
}

/// Builds the saved record from the write's response.
fn saved(
    answer: &HttpReply,
    bytes: Vec<u8>,
    content_type: String,
    base: Option<&KeyRecord>,
) -> KeyRecord {
    let revision = answer
        .revision()
        .ok()
        .or_else(|| answer.number("conclave-revision"));
    let revision = revision.unwrap_or(0);
    let stamps = RecordStamps {
        revision,
        create_revision: answer
            .number("conclave-create-revision")
            .unwrap_or(revision),
        version: answer.number("conclave-version").unwrap_or(1),
        ttl_ms: base.and_then(|base| base.ttl_left_ms(clock())),
        lease: base.and_then(|base| base.lease.clone()),
        read_at_ms: clock(),
        copy_age: None,
    };
    KeyRecord::new(bytes, content_type, stamps)
}

/// Resends the lease or the remaining TTL of `base`: a put without them removes the key's expiry.
pub(super) fn keep_expiry(write: ApiWrite, base: Option<&KeyRecord>) -> ApiWrite {
    match base.map(|base| (&base.lease, base.ttl_left_ms(clock()))) {
        Some((Some(lease), _)) => write.query("lease", lease),
        Some((None, Some(left_ms))) => {
            let left_ms = left_ms.max(*limits::KEY_TTL_MS.start());
            write.query("ttl", &format!("{left_ms}ms"))
        }
        _ => write,
    }
}

/// Returns true if the record's TTL has ended since it was read.
pub(super) fn has_expired(record: &KeyRecord) -> bool {
    record.ttl_left_ms(clock()) == Some(0)
}

/// Compares the draft with the current value.
pub(super) async fn compare(work: KeyEditor) {
    match values::value(&work.key()).await {
        Ok(read) => work.update(|state| {
            state.saving = SaveState::Idle;
            state.compare(read);
        }),
        Err(why) => work.update(|state| state.saving = SaveState::Refused(why.sentence())),
    }
}

/// Deletes the key if it still has this record.
pub(super) fn delete(work: KeyEditor, record: Arc<KeyRecord>) {
    let write = ApiWrite::delete(&work.key()).cas(record.revision);
    work.update(|state| state.saving = SaveState::Sent);
    work.spawn(async move {
        match run(work, write, "Not deleted").await {
            SaveOutcome::Done(answer) => {
                let revision = answer
                    .number("conclave-revision")
                    .unwrap_or(record.revision);
                let until_ms = clock() + u64::from(UNDO_WINDOW_MS);
                let mut is_back = false;
                work.update(|state| is_back = state.gone(revision, Deletion { record, until_ms }));
                after(0, || {
                    focus(".value:focus-within [data-testid=undo-delete]");
                });
                after(UNDO_WINDOW_MS, move || {
                    work.update(|state| state.deleted = None)
                });
                if is_back {
                    work.read();
                }
            }
            SaveOutcome::Conflict => report_conflict(work, "Not deleted"),
            SaveOutcome::Over => {}
        }
    });
}

/// Creates a deleted key again, unless somebody else has.
pub(super) fn undo(work: KeyEditor) {
    let deleted = work.state.with_untracked(|state| state.deleted.clone());
    let Some(Deletion { record, .. }) = deleted else {
        return;
    };
    if has_expired(&record) {
        let sentence = "Undo failed: the key's TTL has ended.".to_owned();
        return work.update(|state| state.saving = SaveState::Refused(sentence));
    }
    let write = put_back(&work.key(), &record);
    work.update(|state| state.saving = SaveState::Sent);
    work.spawn(async move {
        match run(work, write.cas(0), "Undo failed").await {
            SaveOutcome::Done(answer) => {
                work.update(|state| {
                    state.saving = SaveState::Idle;
                    state.deleted = None;
                });
                let revision = answer.number("conclave-revision").unwrap_or_default();
                offer_undo(work, revision, None, "Key restored");
                work.read();
            }
            SaveOutcome::Conflict => {
                work.update(|state| state.deleted = None);
                report_conflict(work, "Undo failed");
            }
            SaveOutcome::Over => {}
        }
    });
}

/// Restores the version at `revision`, unless the key has changed since it was opened.
pub(super) fn restore(work: KeyEditor, revision: u64) {
    let shown = work.opened();
    work.signed(Arc::new(move || {
        restore_over(work, revision, shown.clone())
    }));
}

fn restore_over(work: KeyEditor, revision: u64, replaced: Option<Arc<KeyRecord>>) {
    let over = replaced.as_ref().map_or(0, |it| it.revision);
    let write = ApiWrite::restore(&work.key(), revision).cas(over);
    work.update(|state| state.saving = SaveState::Sent);
    work.spawn(async move {
        match run(work, write, "Not restored").await {
            SaveOutcome::Done(answer) => {
                let restored = answer.number("conclave-revision").unwrap_or_default();
                work.restored.set(restored);
                work.update(|state| {
                    state.saving = SaveState::Idle;
                    // The read below may overtake the event, which would then show no notice.
                    state.on_change(RemoteEdit {
                        event: KeyEvent::Put,
                        revision: restored,
                        origin: String::new(),
                        wall_time_ms: 0,
                    });
                });
                let what = format!("Restored revision {}", grouped(revision));
                offer_undo(work, restored, replaced, &what);
                work.read();
            }
            SaveOutcome::Conflict => report_conflict(work, "Not restored"),
            SaveOutcome::Over => {}
        }
    });
}

fn report_conflict(work: KeyEditor, what: &str) {
    let sentence = format!("{what}: somebody else changed the key first. Check its current value.");
    work.update(|state| state.saving = SaveState::Refused(sentence));
    work.read();
}

/// Resolves an unknown write outcome by reading the key.
pub(super) fn look(work: KeyEditor) {
    work.spawn(async move {
        let Ok(read) = values::value(&work.key()).await else {
            return;
        };
        let mut undoable = None;
        work.update(|state| {
            let bytes = state.exact_bytes().into_owned();
            let draft = state.draft.clone();
            state.saving = SaveState::Idle;
            match read {
                Ok(record) if draft.is_some() && record.bytes == bytes => {
                    let replaced = state.opened().cloned();
                    // After any further write, Undo would skip that one.
                    if record.version == replaced.as_ref().map_or(0, |it| it.version) + 1 {
                        undoable = Some((record.revision, replaced));
                    }
                    state.saved(record, draft.as_ref());
                }
                read => state.arrived(read),
            }
        });
        if let Some((revision, replaced)) = undoable {
            offer_undo(work, revision, replaced, "Saved");
        }
    });
}

/// Sends a write; `undone` starts the message if it is refused.
async fn run(work: KeyEditor, write: ApiWrite, undone: &str) -> SaveOutcome {
    let tell = move |phase| {
        work.update(|state| {
            state.saving = match phase {
                WritePhase::Sent => SaveState::Sent,
                WritePhase::Asking => SaveState::Asking,
                WritePhase::Retrying => SaveState::Retrying,
            }
        });
    };
    match write.send(tell).await {
        Ok(answer) => SaveOutcome::Done(answer),
        Err(why) if why.status() == 412 => SaveOutcome::Conflict,
        Err(why) => {
            work.update(|state| {
                state.saving = if why.is_unknown() {
                    SaveState::Unknown(why.sentence())
                } else {
                    SaveState::Refused(refusal(undone, &why))
                };
            });
            SaveOutcome::Over
        }
    }
}

fn refusal(undone: &str, why: &ApiError) -> String {
    let (limit, count) = match why {
        ApiError::Refused {
            problem: Some(problem),
            ..
        } => (problem.limit, problem.count),
        _ => (None, None),
    };
    match (why.code(), limit) {
        (Some(ErrorCode::DiskFull), _) => {
            format!("{undone}: the cluster's disks are full. Reads still work.")
        }
        (Some(ErrorCode::LeaseGone), _) => format!("{undone}: the key's lease has ended."),
        (Some(ErrorCode::TooLarge), Some(limit)) => match count {
            Some(bytes) => {
                // Only the first `MAX_FILE_BYTES` of a larger file were read and sent.
                let is_truncated = bytes == u64::from(MAX_FILE_BYTES);
                format!("{undone}: {}.", above_limit(bytes, limit, is_truncated))
            }
            None => format!("{undone}: too large, the limit is {}.", size(limit)),
        },
        (_, Some(limit)) => format!("{undone}. {} The limit is {}.", why.sentence(), size(limit)),
        (_, None) => format!("{undone}. {}", why.sentence()),
    }
}
