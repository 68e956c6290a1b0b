//! Keyed lists whose rows follow their items.

use std::{collections::BTreeSet, sync::Arc};

use leptos::prelude::*;

type RowView = Arc<dyn Fn(String) -> AnyView + Send + Sync>;

/// A `<For>` that gives each row its item as a memo, so that a row keeps its elements while the
/// item changes. Items with a duplicate key are skipped.
#[component]
pub(crate) fn Rows<T, Each, Row, View>(
    each: Each,
    key: fn(&T) -> String,
    children: Row,
) -> impl IntoView
where
    T: Clone + PartialEq + Send + Sync + 'static,
    Each: Fn() -> Vec<T> + Send + Sync + 'static,
    Row: Fn(Memo<T>) -> View + Send + Sync + 'static,
    View: IntoView + 'static,
{
    let items = Memo::new(move |_| each());
    let keys = Memo::new(move |_| items.read().iter().map(key).collect::<Vec<_>>());
    let row = move |name: String| {
        let item = Memo::new(move |last: Option<&T>| {
            let index = keys.read().iter().position(|key| *key == name);
            let item = index.and_then(|index| items.read().get(index).cloned());
            item.or_else(|| last.cloned())
                .expect("a row begins with an item")
        });
        // The memo must have a value before its item can disappear.
        item.with_untracked(|_| ());
        children(item).into_any()
    };
    keyed(keys, Arc::new(row))
}

// Not generic, so that all lists share the code of one `<For>`.
fn keyed(keys: Memo<Vec<String>>, row: RowView) -> AnyView {
    let distinct = move || {
        let (mut keys, mut seen) = (keys.get(), BTreeSet::new());
        keys.retain(|key| seen.insert(key.clone()));
        keys
    };
    view! { <For each=distinct key=String::clone children=move |key| untrack(|| row(key)) /> }
        .into_any()
}
