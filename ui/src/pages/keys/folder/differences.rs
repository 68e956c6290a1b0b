//! A live list of differing keys. A row stays open while the other rows change.

use std::{collections::BTreeSet, sync::Arc};

use leptos::prelude::*;

use super::OpenFolder;
use crate::{
    api::{LiveResource, values},
    model::{
        events::row::{EXPIRY, author},
        folder::{compare::ComparedValues, names},
    },
    parts::{Age, Check, ClientText, Icon, Rows, Span, ValueDiff, aria},
};

/// In a list of at most this length, the rows begin open.
const MAX_OPEN_ROWS: usize = 5;

/// The ids of the keys whose checkbox is set.
pub(super) type ChosenKeys = RwSignal<BTreeSet<String>>;

/// `words` describe a key that has only the new value, both values, and only the old value. With
/// `until`, which gives the revision of the new values, each key names its last change.
pub(super) fn list(
    folder: OpenFolder,
    keys: Arc<dyn Fn() -> Vec<Arc<ComparedValues>> + Send + Sync>,
    words: [&'static str; 3],
    chosen: Option<ChosenKeys>,
    until: Option<Signal<u64>>,
) -> AnyView {
    let each = Arc::clone(&keys);
    let row = move |key: Memo<Arc<ComparedValues>>| {
        let first = key.get();
        let is_open = RwSignal::new(keys().len() <= MAX_OPEN_ROWS);
        let name = names::relative(&folder.prefix(), &first.id);
        let check = chosen.map(|chosen| checkbox(chosen, first.id.clone(), name.clone()));
        let word = move || {
            let key = key.get();
            let word = words[usize::from(key.old.is_some()) + usize::from(key.new.is_none())];
            format!(
                "{word}{}",
                if key.is_skipped {
                    "; has a TTL or lease"
                } else {
                    ""
                }
            )
        };
        let written = move || {
            let (key, until) = (key.get(), until?.get_untracked());
            Some(last_change(
                key.id.clone(),
                key.new.as_ref().map_or(until, |it| it.revision),
            ))
        };
        let diff = move || {
            is_open.get().then(|| {
                let key = key.get();
                view! { <ValueDiff id=key.id.clone() old=key.old.clone() new=key.new.clone() /> }
                    .into_any()
            })
        };
        view! {
            <li data-testid="folder-difference">
                <div class="folder-difference">
                    {check}
                    <button type="button" class="quiet-button" aria-expanded=move || aria(is_open.get()) on:click=move |_| is_open.set(!is_open.get_untracked())>
                        <Icon name="chevron-right" />
                        <Span class="mono" text=name />
                        <Span class="badge" text=word />
                        {written}
                    </button>
                </div>
                {diff}
            </li>
        }
    };
    view! { <ul class="folder-differences"><Rows each=move || each() key=|key| key.id.clone() children=row /></ul> }.into_any()
}

/// The time and the author of a key's last change up to a revision.
pub(super) fn last_change(id: String, revision: u64) -> AnyView {
    let change = LiveResource::of(id, async move |id, _| {
        let version = values::versions_for_row(id, revision, 1).await?.pop();
        Ok(version.map(|it| match it.change.as_str() {
            "expire" => (it.wall_time_ms, EXPIRY.to_owned()),
            _ => (it.wall_time_ms, author(it.client.as_deref())),
        }))
    });
    let time = move || change.look(Clone::clone).map(|it| it.0);
    let text = move || match change.look(Clone::clone) {
        Some((_, author)) => format!(" by {author}"),
        None if change.has_data() || change.failure().is_some() => "author unknown".to_owned(),
        None => String::new(),
    };
    view! { <span class="quiet" data-testid="last-change">{move || time().map(|moment_ms| view! { <Age moment_ms /> })} <ClientText text /></span> }.into_any()
}

pub(super) fn checkbox(chosen: ChosenKeys, id: String, label: String) -> AnyView {
    let own = id.clone();
    let change = move |is_on: bool| {
        if is_on {
            chosen.write().insert(id.clone());
        } else {
            chosen.write().retain(|it| *it != id);
        }
    };
    view! { <Check label testid="difference-choose" checked=move || chosen.read().contains(&own) on_change=change /> }.into_any()
}
