//! The search for keys by words of their names and values, which Keys and the palette share.

use leptos::prelude::*;

use super::{Name, Span, unless_hidden};
use crate::{
    api::{Live, LiveResource, Loader, multi, search::SearchRequest},
    browser::pause,
    model::{
        folder::names::parent,
        search::{SearchGap, SearchOutcome, can_change},
    },
};

/// Pauses in typing after which names and values are searched, milliseconds.
const NAMES_DELAY_MS: u32 = 60;
const VALUES_DELAY_MS: u32 = 250;

/// The search in names, or the one in values.
#[derive(Clone, Copy)]
struct SearchPart {
    /// The latest outcome, with the text that was searched. A failed search has one too.
    latest: RwSignal<(String, SearchOutcome)>,
    loader: Loader,
}

impl SearchPart {
    fn start(request: SearchRequest, text: Memo<String>, in_values: bool) -> Self {
        let (latest, hash) = (
            RwSignal::<(String, SearchOutcome)>::default(),
            multi::hash(),
        );
        let search = LiveResource::<()>::new(text.into(), async move |text, _| {
            let is_repeated = latest.read_untracked().0 == text;
            if !is_repeated {
                pause(if in_values {
                    VALUES_DELAY_MS
                } else {
                    NAMES_DELAY_MS
                })
                .await;
            }
            let (mut found, error) = request.run(text, in_values).await;
            if is_repeated && error.as_ref().is_some_and(|it| it.is_temporary()) {
                found = found.or_earlier(latest.get_untracked().1);
            }
            latest.set((text.to_owned(), found));
            error.map_or(Ok(()), Err)
        })
        .on_events(move |event| can_change(&text.read_untracked(), in_values, event))
        .on_signal(move || hash.with(|_| ()));
        Self {
            latest,
            loader: *search,
        }
    }
}

/// A search that follows a text, and the changes of the keys. Names do not wait for the slower
/// values. Cheap to copy.
#[derive(Clone, Copy)]
pub(crate) struct KeySearch {
    text: Memo<String>,
    names: SearchPart,
    values: SearchPart,
}

impl KeySearch {
    /// Finds the first `most` keys by name, and as many by value. An empty text finds none.
    pub(crate) fn start(text: Memo<String>, most: usize, lists_prefix: bool) -> Self {
        let request = SearchRequest {
            live: Live::from_context(),
            most,
            lists_prefix,
        };
        Self {
            text,
            names: SearchPart::start(request, text, false),
            values: SearchPart::start(request, text, true),
        }
    }

    /// Searches again at once.
    pub(crate) fn refetch(self) {
        self.names.loader.refetch();
        self.values.loader.refetch();
    }

    fn outcome(self, part: SearchPart) -> Option<SearchOutcome> {
        if self.text.read().is_empty() {
            return Some(SearchOutcome::default());
        }
        let (text, found) = part.latest.get();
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
        let [names, values] = [self.names, self.values];
        let mut found = self.outcome(names).unwrap_or_default();
        found.append(self.outcome(values).unwrap_or_default());
        if !found.has_failed() && (names.loader.is_late() || values.loader.is_late()) {
            found.gap = Some(SearchGap::Outdated);
        }
        found
    }
}

/// A found key's name, above the matching part of its value.
#[component]
pub(crate) fn MatchText(
    mut label: String,
    excerpt: String,
    /// The key's folder has a line of its own.
    #[prop(optional)]
    is_narrow: bool,
) -> impl IntoView {
    let name = label.split_off(if is_narrow { parent(&label).len() } else { 0 });
    view! {
        <span class="match-text">
            {is_narrow.then(|| view! { <Name text=label /> })}
            <Name text=name />
            <Span class="cut mono" testid="match-excerpt" text=move || unless_hidden(excerpt.clone()) />
        </span>
    }
    .into_any()
}
