//! The Compare tab: a folder beside another, whose differences can be copied over.

use std::{collections::BTreeSet, sync::Arc};

use conclave_shared::plan::Plan;
use leptos::prelude::*;
use web_sys::SubmitEvent;

use super::{
    OpenFolder,
    differences::{self, ChosenKeys},
    if_known, status,
};
use crate::{
    api::{
        self, LiveResource,
        plans::{PlanJob, read_folder},
    },
    model::{
        failure::{ApiError, UserMessage},
        folder::{
            compare::{self, ComparedValues, PAGE_DIFFERENCES},
            names,
        },
        key_id,
        plan::counted,
        text::{count, grouped},
    },
    parts::{Button, Check, Field, Line, ProblemBox, Rows},
};

/// Entries of the parent folder that are searched for folders to offer, and the most offers.
const MAX_NEIGHBOURS: usize = 200;
const MAX_OFFERS: usize = 12;

type FolderComparison = LiveResource<Vec<Arc<ComparedValues>>>;

pub(super) fn tab(folder: OpenFolder) -> AnyView {
    if folder.prefix().is_empty() {
        return view! { <Line class="quiet" text="Open a folder to compare it with another." /> }
            .into_any();
    }
    let typed = RwSignal::new(String::new());
    let submit = move |event: SubmitEvent| {
        event.prevent_default();
        let other = names::completed(typed.read().trim(), &folder.prefix());
        folder
            .route
            .open("with", Some(other.as_str()).filter(|it| !it.is_empty()));
    };
    let result = folder.by_param("with", move |other| {
        let other = names::completed(&other.unwrap_or_default(), &folder.prefix());
        typed.set(other.clone());
        match names::why_no_pair(&folder.prefix(), &other) {
            _ if other.is_empty() => offers(folder),
            Some(text) => {
                view! { <ProblemBox testid="folder-problem" text=UserMessage::from(text) /> }
                    .into_any()
            }
            None => comparison(folder, other),
        }
    });
    view! {
        <form class="toolbar folder-form" on:submit=submit>
            <Field label="Compare with folder" testid="compare-with" value=typed />
            <Button label="Compare" testid="compare-start" />
        </form>
        {result}
    }
    .into_any()
}

/// Buttons for the folders beside this one, if the token may list them.
fn offers(folder: OpenFolder) -> AnyView {
    let found = LiveResource::<Vec<String>>::of(folder.prefix(), async |prefix, _| {
        let page = api::keys::first(names::parent(prefix), "/", MAX_NEIGHBOURS).await?;
        let all = page.folders.into_iter().map(|it| it.prefix);
        Ok(all
            .filter(|it| names::why_no_pair(prefix, it).is_none())
            .take(MAX_OFFERS)
            .collect())
    })
    .on_folder(names::parent(&folder.prefix()).to_owned());
    let offer = move |other: Memo<String>| {
        let choose = move || folder.show("with", Some(&other.get()), "[data-testid=compare-start]");
        view! { <Button class="keys-offer mono" testid="compare-offer" label=names::shown(&other.get()) on_click=choose /> }
    };
    view! { <div class="keys-offers"><Rows each=move || found.look(Vec::clone) key=String::clone children=offer /></div> }.into_any()
}

/// Returns the plan that makes `prefix` equal to `other`.
async fn read_plan(prefix: &str, other: &str) -> Result<Plan, ApiError> {
    let (others, _) = read_folder(other, None).await?;
    if others.is_empty() {
        return Err(ApiError::NotAllowed(format!(
            "{} has no keys. Check the name.",
            names::shown(other)
        )));
    }
    Ok(compare::equalize(
        prefix,
        read_folder(prefix, None).await?.0,
        other,
        others,
    ))
}

fn comparison(folder: OpenFolder, other: String) -> AnyView {
    let (here, there, stored) = (
        names::shown(&folder.prefix()),
        names::shown(&other),
        StoredValue::new(other.clone()),
    );
    let found = folder
        .load(async move |prefix, _| read_plan(prefix, &other).await.map(compare::differences))
        .on_folder(stored.get_value());
    let (chosen, page) = (ChosenKeys::default(), RwSignal::new(0_u64));
    let total = move || found.look(Vec::len);
    let skipped =
        move || page.get() as usize % total().div_ceil(PAGE_DIFFERENCES).max(1) * PAGE_DIFFERENCES;
    let summary = move || {
        found.look(|keys| match keys.len() as u64 {
            0 => format!("{here} and {there} have the same keys and values."),
            keys => format!(
                "{}. Lines with - are in {here}, lines with + in {there}.",
                count(keys, "key differs", "keys differ")
            ),
        })
    };
    let listed = move || {
        found.look(|keys| {
            keys.iter()
                .skip(skipped())
                .take(PAGE_DIFFERENCES)
                .cloned()
                .collect()
        })
    };
    let turn = move || {
        let left = total().saturating_sub(skipped() + PAGE_DIFFERENCES);
        if left == 0 {
            "First keys".to_owned()
        } else {
            format!("Next keys ({} more)", grouped(left as u64))
        }
    };
    view! {
        {status(*found)}
        <Line class="keys-wrap" testid="compare-summary" role="status" text=move || if_known(*found, total() == 0, summary()) />
        {toolbar(folder, stored, found, chosen)}
        {differences::list(folder, Arc::new(listed), ["missing here", "different", "only here: a copy deletes it"], Some(chosen), None)}
        <Button label=turn testid="compare-next" hidden={move || total() <= PAGE_DIFFERENCES} on_click=move || page.set(page.get_untracked() + 1) />
    }
    .into_any()
}

fn toolbar(
    folder: OpenFolder,
    other: StoredValue<String>,
    found: FolderComparison,
    chosen: ChosenKeys,
) -> AnyView {
    // Chooses from the keys that differ now.
    let choose = move |is_chosen: &dyn Fn(&String) -> bool| {
        let mut ids = BTreeSet::new();
        found.look(|keys| ids.extend(keys.iter().map(|it| it.id.clone()).filter(is_chosen)));
        chosen.set(ids);
    };
    Effect::new(move || choose(&|id| chosen.read_untracked().contains(id)));
    let number = move || chosen.read().len();
    let label = move || {
        let (mut copied, mut deleted, name) = (0, 0, names::shown(&folder.prefix()));
        for key in found
            .look(Vec::clone)
            .iter()
            .filter(|it| !it.is_skipped && chosen.read().contains(&it.id))
        {
            *if key.new.is_some() {
                &mut copied
            } else {
                &mut deleted
            } += 1;
        }
        match (copied, deleted) {
            (_, 0) => format!("Copy {} to {name}", counted(copied)),
            (0, _) => format!("Delete {} from {name}", counted(deleted)),
            _ => format!(
                "Copy {} to {name} and delete {}",
                counted(copied),
                grouped(deleted)
            ),
        }
    };
    let swap = move || {
        let address = names::address_of(
            folder.route.address.get_untracked(),
            Some(&other.get_value()),
        );
        folder
            .route
            .go(&address.with("with", Some(&folder.prefix())), false);
    };
    view! {
        <div class="toolbar folder-copying" hidden=move || found.look(Vec::len) == 0>
            <Check label="Choose all" testid="compare-all" checked=move || number() == found.look(Vec::len).max(1) on_change=move |is_on: bool| choose(&|_| is_on) />
            <Button label="Swap folders" testid="compare-swap" on_click=swap />
            <Button
                class="primary"
                label
                testid="compare-copy"
                writes=true
                off=move || folder.denied.get().or_else(|| (number() == 0).then(|| "Choose the keys to copy.".to_owned()))
                on_click=move || folder.plans.open(copy_job(folder.prefix(), other.get_value(), chosen.get_untracked()))
            />
        </div>
    }
    .into_any()
}

fn copy_job(prefix: String, other: String, ids: BTreeSet<String>) -> PlanJob {
    PlanJob::planned(
        format!(
            "Copy from {} to {}",
            names::shown(&other),
            names::shown(&prefix)
        ),
        "Copy",
        move || {
            let (prefix, other, ids) = (prefix.clone(), other.clone(), ids.clone());
            async move {
                let mut plan = read_plan(&prefix, &other).await?;
                plan.entries
                    .retain(|entry| ids.contains(&key_id::of(&entry.key)));
                Ok(plan)
            }
        },
    )
}
