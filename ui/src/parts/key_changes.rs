//! A list of changed keys, each of which opens to its diff. Values are read only then.

use conclave_shared::plan::{Difference, PlanValue};
use leptos::prelude::*;

use super::{Button, Line, MessageLine, ValueDiff, aria};
use crate::{
    api::{LiveResource, values},
    model::{
        failure::ApiError,
        key_id,
        plan::{ChangedKey, ValueSource},
        text::count,
    },
};

/// Keys that are shown at first, and added by each "Show more".
const PAGE_KEYS: usize = 50;
/// A list of up to this many keys begins with its diffs open.
const MAX_OPEN_DIFFS: usize = 5;

#[component]
pub(crate) fn KeyChanges(
    rows: Vec<ChangedKey>,
    /// The number of all keys, if `rows` has only the first.
    #[prop(optional)]
    total: u64,
    /// The changes have not been made yet.
    #[prop(optional)]
    is_planned: bool,
) -> impl IntoView {
    let unlisted = total.saturating_sub(rows.len() as u64);
    view! { <div class="key-changes">{page(StoredValue::new(rows), 0, unlisted, is_planned)}</div> }
        .into_any()
}

/// Shows the rows from `first` on, and the following page on demand.
fn page(
    rows: StoredValue<Vec<ChangedKey>>,
    first: usize,
    unlisted: u64,
    is_planned: bool,
) -> AnyView {
    let (all, goes_on) = (rows.read_value(), RwSignal::new(false));
    let end = all.len().min(first + PAGE_KEYS);
    let items: Vec<_> = (first..end)
        .map(|at| {
            item(
                all[at].clone(),
                all.len() <= MAX_OPEN_DIFFS,
                at == first && at > 0,
                is_planned,
            )
        })
        .collect();
    let listed = (all.len() - end) as u64;
    let rest = move || {
        let more = count(listed + unlisted, "more key", "more keys");
        if goes_on.get() {
            page(rows, end, unlisted, is_planned)
        } else if listed > 0 {
            view! { <Button class="quiet-button" testid="plan-more" label=format!("{more}…") on_click=move || goes_on.set(true) /> }.into_any()
        } else {
            let text = if unlisted > 0 {
                format!("Not shown: {more}.")
            } else {
                String::new()
            };
            view! { <Line class="quiet" text /> }.into_any()
        }
    };
    (items, rest).into_any()
}

fn item(row: ChangedKey, is_open: bool, takes_focus: bool, is_planned: bool) -> AnyView {
    let (is_open, name) = (RwSignal::new(is_open), key_id::label(&row.id));
    let (change, planned) = match row.change {
        Difference::Added => ("added", "to add"),
        Difference::Changed => ("changed", "to change"),
        Difference::Removed => ("deleted", "to delete"),
    };
    let button = NodeRef::<leptos::html::Button>::new();
    if takes_focus {
        Effect::new(move || drop(button.get().map(|it| it.focus())));
    }
    view! {
        <div class="key-change" data-testid="plan-key" data-change=change>
            <button type="button" node_ref=button aria-expanded=move || aria(is_open.get()) on:click=move |_| is_open.set(!is_open.get())>
                <span class="badge">{if is_planned { planned } else { change }}</span>
                <bdi class="mono">{name}</bdi>
            </button>
            {move || is_open.get().then(|| view! { <ChangeDiff row=row.clone() /> }.into_any())}
        </div>
    }
    .into_any()
}

/// The diff of one key.
#[component]
pub(crate) fn ChangeDiff(row: ChangedKey) -> impl IntoView {
    let id = row.id.clone();
    let sides = LiveResource::of(id.clone(), async move |id, _| {
        Ok((
            value(id, row.old.clone()).await?,
            value(id, row.new.clone()).await?,
        ))
    });
    move || match (sides.get().as_deref().cloned(), sides.failure()) {
        (Some((old, new)), _) => view! { <ValueDiff id=id.clone() old new /> }.into_any(),
        (None, Some(why)) => {
            let text = why
                .message()
                .prefixed("Could not load the old and new value. ");
            view! { <MessageLine class="quiet" text /> }.into_any()
        }
        (None, None) => view! { <Line class="waiting" text="Loading values…" /> }.into_any(),
    }
}

async fn value(key: &str, source: ValueSource) -> Result<Option<PlanValue>, ApiError> {
    Ok(match source {
        ValueSource::Absent => None,
        ValueSource::Known(value) => Some(value),
        ValueSource::At(revision) => Some(values::earlier(key, revision).await?.plan_value()),
    })
}
