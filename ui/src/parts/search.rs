//! The search for keys by any part of their name, which Keys and the palette share.

use leptos::prelude::*;

use crate::{api::keys::search, browser::pause, model::failure::ApiError};

/// Pause in typing after which the search begins, milliseconds.
const TYPED_MS: u32 = 60;

/// A text, and the keys that contain it.
type Found = (String, Result<Vec<String>, ApiError>);

/// A search that follows a text. Cheap to copy.
#[derive(Clone, Copy)]
pub(crate) struct KeySearch {
    text: Memo<String>,
    found: LocalResource<Found>,
}

impl KeySearch {
    /// Finds the first `most` keys. An empty text finds none.
    pub(crate) fn start(text: Memo<String>, most: usize) -> Self {
        let found = LocalResource::new(move || {
            let typed = text.get();
            async move {
                pause(TYPED_MS).await;
                let is_wanted =
                    !typed.is_empty() && text.try_get_untracked().as_ref() == Some(&typed);
                let mut keys = if is_wanted {
                    search(&typed, most).await
                } else {
                    Ok(Vec::new())
                };
                // The key of exactly this name comes first.
                if let Ok(keys) = &mut keys
                    && let Some(at) = keys.iter().position(|key| *key == typed)
                {
                    keys[..=at].rotate_right(1);
                }
                (typed, keys)
            }
        });
        Self { text, found }
    }

    /// The outcome for the present text; `None` while the search runs.
    pub(crate) fn outcome(self) -> Option<Result<Vec<String>, ApiError>> {
        let (text, keys) = self.found.get()?;
        (text == *self.text.read()).then_some(keys)
    }

    pub(crate) fn is_done(self) -> bool {
        self.text.read().is_empty() || self.outcome().is_some()
    }

    /// The keys found; none while the search runs, or if it has failed.
    pub(crate) fn keys(self) -> Vec<String> {
        self.outcome().and_then(Result::ok).unwrap_or_default()
    }
}
