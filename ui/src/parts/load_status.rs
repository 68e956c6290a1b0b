//! Says that data is being loaded, could not be loaded, or is out of date.

use leptos::prelude::*;

use super::{Button, Line, ProblemBox};
use crate::api::Loader;

/// One message for all `loaders`. The first one decides whether the data is still being loaded.
#[component]
pub(crate) fn LoadStatus(
    loaders: Vec<Loader>,
    #[prop(default = "problem")] testid: &'static str,
) -> impl IntoView {
    let (first, all) = (loaders[0], StoredValue::new(loaders));
    let failed = move || {
        all.get_value()
            .into_iter()
            .find(|it| it.failure().is_some())
    };
    let is_loading = move || !first.has_data() && first.failure().is_none();
    let is_late = move || failed().is_none() && all.get_value().into_iter().any(Loader::is_late);
    let refetch = move || all.get_value().into_iter().for_each(Loader::refetch);
    view! {
        <Line class="waiting" text=move || if is_loading() { "Loading…" } else { "" } />
        <ProblemBox testid text=move || failed().map(Loader::note).unwrap_or_default() retry=refetch />
        <p class="hint" data-testid="load-late" hidden=move || !is_late()>
            "This is out of date. Large data, and data on a slow connection, is updated less often. "
            <Button class="link-button" label="Update now" on_click=refetch />
        </p>
    }
    .into_any()
}
