//! "Undo" in the toast after a write. It needs no history and outlives the pane, and it never
//! replaces a later write.

use std::sync::Arc;

use conclave_shared::{api::multi::MultiValue, limits};
use leptos::prelude::*;

use super::{
    forms::FormDrafts,
    write::{has_expired, keep_expiry},
};
use crate::{
    api::{multi, write::ApiWrite},
    browser::from_base64,
    model::{
        failure::{ApiError, UserMessage},
        invisible::visible,
        key_id,
        value::record::KeyRecord,
    },
    parts::{Toasts, toast},
};

/// A save, with the value that it replaced.
#[derive(Clone)]
pub(in crate::pages::keys) enum UndoableSave {
    Key {
        id: String,
        /// The revision of the save.
        revision: u64,
        /// `None` if the save created the key.
        replaced: Option<Arc<KeyRecord>>,
    },
    Multi {
        key: String,
        /// Names only the saved value.
        context: String,
        saved: Vec<u8>,
        replaced: Vec<MultiValue>,
    },
}

impl UndoableSave {
    /// Shows `text` in a toast with "Undo".
    pub(in crate::pages::keys) fn offer(self, text: UserMessage) {
        let scope = expect_context::<FormDrafts>().scope;
        let undo = move || scope.spawn(self.clone().undo());
        Toasts::from_context().show_saved(text, Box::new(undo));
    }

    async fn undo(self) {
        let (name, result) = match &self {
            Self::Key {
                id,
                revision,
                replaced,
            } => (
                key_id::label(id),
                undo_key(id, *revision, replaced.as_deref()).await,
            ),
            Self::Multi {
                key,
                context,
                saved,
                replaced,
            } => (
                visible(key),
                undo_multi(key, context, saved, replaced).await,
            ),
        };
        match result {
            Ok(true) => toast(format!("Undid the save of {name}.")),
            Ok(false) => toast(format!("Not undone: {name} has changed since the save.")),
            // A second attempt could not tell its own first write from another client's.
            Err(why) if why.is_unknown() => toast(format!(
                "The outcome of undoing the save of {name} is unknown. Check the key."
            )),
            Err(why) => self.offer(
                why.message()
                    .prefixed(&format!("Undoing the save of {name}: ")),
            ),
        }
    }
}

/// Returns the write that gives a key an earlier record again.
pub(super) fn put_back(id: &str, old: &KeyRecord) -> ApiWrite {
    // The etcd API stores keys and values that a put refuses. Those come back from the history.
    if old.bytes.len() > limits::VALUE_BYTES || key_id::why_not_editable(id).is_some() {
        return ApiWrite::restore(id, old.revision);
    }
    let write = ApiWrite::put(id)
        .content_type(&old.content_type)
        .body_bytes(&old.bytes);
    keep_expiry(write, Some(old))
}

/// Returns false if the key is no longer at `revision`.
async fn undo_key(id: &str, revision: u64, replaced: Option<&KeyRecord>) -> Result<bool, ApiError> {
    let write = match replaced {
        None => ApiWrite::delete(id),
        Some(old) if has_expired(old) => {
            let why = "The TTL of the earlier value has ended.".to_owned();
            return Err(ApiError::NotAllowed(why));
        }
        Some(old) => put_back(id, old),
    };
    match write.cas(revision).send(|_| ()).await {
        Ok(_) => Ok(true),
        Err(why) if why.status() == 412 => Ok(false),
        Err(why) => Err(why),
    }
}

/// Returns false if reads return a later value. These keys have no conditions, so a write that
/// follows this check stays as a concurrent value.
async fn undo_multi(
    key: &str,
    context: &str,
    saved: &[u8],
    replaced: &[MultiValue],
) -> Result<bool, ApiError> {
    let present = multi::key(key).await?.values;
    let present: Vec<Vec<u8>> = present.iter().map(multi_bytes).collect();
    let Some(newest) = present.first() else {
        return Ok(false);
    };
    // An Undo that has failed halfway has brought back only some of the values.
    let is_resumed = newest != saved;
    if is_resumed && !replaced.iter().any(|it| multi_bytes(it) == *newest) {
        return Ok(false);
    }
    if replaced.is_empty() {
        multi::write(key, context.to_owned(), None).await?;
    }
    // Reads return the value that was written last.
    for value in replaced.iter().rev() {
        let content = (multi_bytes(value), value.content_type.clone());
        if !(is_resumed && present.contains(&content.0)) {
            multi::write(key, context.to_owned(), Some(content)).await?;
        }
    }
    Ok(true)
}

/// Returns the bytes of one value of a multi-master key.
pub(in crate::pages::keys) fn multi_bytes(value: &MultiValue) -> Vec<u8> {
    match &value.value {
        Some(text) => text.clone().into_bytes(),
        None => from_base64(value.value_base64.as_deref().unwrap_or_default()),
    }
}
