//! The diff of a key event. Events carry no values, so the old and new value are fetched when the
//! row is expanded.

use conclave_shared::Envelope;

use crate::{
    api::http::FetchRequest,
    dom::{El, View, el, spawn},
    model::{
        address::escape, events::row::EventRow, failure::ApiError, news::LiveEvent, text::size,
    },
    parts::diff,
};

/// Maximum value size to diff, bytes. For larger values only the size is shown.
const LONGEST: usize = 64 << 10;

/// Shows the change of a row.
pub(super) fn detail(row: &EventRow) -> El {
    let body = el("div").class("ev-more").testid("event-detail");
    let LiveEvent::Key(_, change) = &row.news else {
        return body;
    };
    let (key, now, before) = (
        change.key.clone(),
        change.bytes.map(|_| change.revision),
        change.previous_revision,
    );
    let waiting = el("p").class("waiting").text("Loading values…");
    let (container, gone) = (body.element(), waiting.element());
    spawn(async move {
        let before = value(&key, before).await;
        let after = value(&key, now).await;
        gone.remove();
        shown(before, after).mount(&container);
    });
    body.child(waiting)
}

fn shown(before: Result<String, ApiError>, after: Result<String, ApiError>) -> View {
    match (before, after) {
        (Ok(before), Ok(after)) => diff(&before, &after),
        (Err(failure), _) | (_, Err(failure)) => {
            let text = format!(
                "Could not load the old and new value. {}",
                failure.sentence()
            );
            el("p").class("quiet").text(&text).into()
        }
    }
}

/// Reads a key's value at a revision; empty without a revision. Binary and oversized values yield a
/// placeholder.
async fn value(key: &str, revision: Option<u64>) -> Result<String, ApiError> {
    let Some(revision) = revision else {
        return Ok(String::new());
    };
    let key = escape(key);
    let target = format!("/api/keys?key={key}&revision={revision}&format=json");
    let record: Envelope = FetchRequest::get(target).json().await?;
    Ok(match (record.value, record.value_base64) {
        (Some(text), _) if text.len() <= LONGEST => text,
        (Some(text), _) => format!("({}, too long to compare here)", size(text.len() as u64)),
        (None, base64) => {
            let bytes = base64.map_or(0, |text| text.len() / 4 * 3);
            format!("(binary, about {})", size(bytes as u64))
        }
    })
}
