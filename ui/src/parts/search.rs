//! The search for keys by words of their names and values, which Keys and the palette share.

use leptos::prelude::*;

use super::Span;
use crate::{
    api::{Live, search::SearchRequest},
    browser::{Loaded, pause},
    model::search::SearchOutcome,
};

/// Pauses in typing after which names and values are searched, milliseconds.
const NAMES_MS: u32 = 60;
const VALUES_MS: u32 = 250;

/// The latest outcome, with the text that was searched.
type SearchResource = Loaded<(String, SearchOutcome)>;

/// A search that follows a text. Names do not wait for the slower values. Cheap to copy.
#[derive(Clone, Copy)]
pub(crate) struct KeySearch {
    text: Memo<String>,
    names: SearchResource,
    values: SearchResource,
}

impl KeySearch {
    /// Finds the first `most` keys by name, and as many by value. An empty text finds none.
    pub(crate) fn start(text: Memo<String>, most: usize, lists_prefix: bool) -> Self {
        let live = Live::from_context();
        let request = SearchRequest {
            live,
            text,
            most,
            lists_prefix,
        };
        let follow = |in_values, pause_ms| {
            Loaded::new(move || {
                let typed = text.get();
                async move {
                    pause(pause_ms).await;
                    let found = request.run(&typed, in_values).await;
                    (typed, found)
                }
            })
        };
        Self {
            text,
            names: follow(false, NAMES_MS),
            values: follow(true, VALUES_MS),
        }
    }

    fn outcome(self, resource: SearchResource) -> Option<SearchOutcome> {
        if self.text.read().is_empty() {
            return Some(SearchOutcome::default());
        }
        let (text, found) = resource.get()?;
        (text == *self.text.read()).then_some(found)
    }

    pub(crate) fn are_names_done(self) -> bool {
        self.outcome(self.names).is_some()
    }

    pub(crate) fn is_done(self) -> bool {
        self.are_names_done() && self.outcome(self.values).is_some()
    }

    /// The keys found so far, and why some may be missing.
    pub(crate) fn found(self) -> SearchOutcome {
        let mut found = self.outcome(self.names).unwrap_or_default();
        let rest = self.outcome(self.values).unwrap_or_default();
        for key in rest.keys {
            if !found.keys.contains(&key) {
                found.keys.push(key);
            }
        }
        found.gap = found.gap.or(rest.gap);
        found
    }
}

/// A found key's name, above the matching part of its value.
#[component]
pub(crate) fn MatchText(label: String, excerpt: String) -> impl IntoView {
    view! {
        <span class="match-text">
            <Span text=label />
            <Span class="cut mono" testid="match-excerpt" text=excerpt />
        </span>
    }
    .into_any()
}
