//! The History tab: a folder's revisions, what has changed since one of them, and the rollback.

use std::sync::Arc;

use leptos::prelude::*;
use web_sys::SubmitEvent;

use super::{OpenFolder, differences, if_known, status};
use crate::{
    api::{folders, plans::PlanJob},
    browser::{iso_time, now_ms, time_of, zone_of},
    model::{
        folder::{
            compare::ChangesSince,
            timeline::{FolderTimeline, TimelineRevision},
        },
        text::{count, grouped, with_readable_names},
    },
    parts::{Age, Button, ClientText, Field, Line, Rows, Span, aria},
};

const HOUR_MS: f64 = 3_600_000.0;
const CHANGES: &str = "[data-testid=folder-changes]";

pub(super) fn tab(folder: OpenFolder) -> AnyView {
    folder
        .by_param("unfold", move |unfold| {
            let folds = unfold.is_none();
            folder
                .by_param("before", move |before| page(folder, before, folds))
                .into_any()
        })
        .into_any()
}

/// Formats a moment without its milliseconds.
fn time(moment_ms: u64) -> String {
    format!("{:.19} {}", time_of(moment_ms), zone_of(moment_ms))
}

/// Parses a time of the URL, or one of the form, which is in the user's time zone.
fn moment(text: &str) -> Option<u64> {
    let moment_ms = js_sys::Date::parse(text);
    (text.contains('T') && moment_ms >= 0.0).then_some(moment_ms as u64)
}

fn reach(timeline: &FolderTimeline) -> String {
    let Some(oldest_ms) = timeline.oldest_ms else {
        return "This node keeps no earlier changes.".to_owned();
    };
    let advice = match (timeline.revisions.len(), &timeline.next) {
        (0, None) => "It has no changes of this folder.",
        (0, Some(_)) => "The part that was searched has no changes of this folder.",
        _ => "Choose a revision to see what it did.",
    };
    format!("The history reaches back to {}. {advice}", time(oldest_ms))
}

fn page(folder: OpenFolder, before: Option<String>, folds: bool) -> AnyView {
    let is_newest = before.is_none();
    let timeline = folder.load::<FolderTimeline>(async move |prefix, known| {
        folders::timeline(prefix, before.clone(), folds, known).await
    });
    let next = move || timeline.look(|it| it.next.clone());
    let turn =
        move |before: Option<String>| folder.show("before", before.as_deref(), "#folder-history");
    let start = move || timeline.look(|it| it.revisions.last().map(|it| it.first - 1));
    let first = point(
        folder,
        "since",
        Arc::new(move || start().unwrap_or(0)),
        view! { <Span text="All changes of this list" /> }.into_any(),
    );
    let since = folder.by_param("since", move |since| {
        since.map(|since| changes(folder, since, None)).into_any()
    });
    let one = folder.by_param("revision", move |text| {
        let revision = text.and_then(|it| it.parse::<u64>().ok());
        revision
            .map(|it| changes(folder, it.saturating_sub(1).to_string(), Some(it)))
            .into_any()
    });
    view! {
        {status(*timeline)}
        <Line class="quiet" testid="folder-reach" text=move || if_known(*timeline, start().is_none(), timeline.look(reach)) />
        <ol class="folder-timeline" aria-label="Revisions, the newest first" hidden=move || start().is_none()>
            <Rows each=move || timeline.look(|it| it.revisions.clone()) key={|it| format!("{} {}", it.first, it.revisions > 1)} children=move |it| row(folder, it) />
            <li>{first}</li>
        </ol>
        <div class="toolbar folder-form">
            {time_form(folder)}
            <Button label="Newest revisions" hidden=is_newest on_click=move || turn(None) />
            <Button label="Older revisions" testid="folder-older" hidden=move || next().is_none() on_click=move || turn(next()) />
            <Button label="Fold writes with a TTL or lease" hidden=folds on_click=move || folder.show("unfold", None, "#folder-history") />
        </div>
        {since}
        {one}
    }
    .into_any()
}

fn time_form(folder: OpenFolder) -> AnyView {
    let chosen_ms = folder.route.address.read().get("since").and_then(moment);
    let first = time_of(chosen_ms.unwrap_or((now_ms() - HOUR_MS) as u64)).replace(' ', "T");
    let typed = RwSignal::new(format!("{first:.16}"));
    let submit = move |event: SubmitEvent| {
        event.prevent_default();
        choose(
            folder,
            "since",
            &moment(&typed.read()).map(iso_time).unwrap_or_default(),
        );
    };
    view! {
        <form class="toolbar folder-form" on:submit=submit>
            <Field label="Or choose a local time" kind="datetime-local" testid="folder-time" value=typed />
            <Button label="Show changes" testid="folder-time-show" off=move || moment(&typed.read()).is_none().then(String::new) />
        </form>
    }
    .into_any()
}

/// Chooses which changes are shown. `name` is the URL parameter: `since` or `revision`.
fn choose(folder: OpenFolder, name: &str, value: &str) {
    let address = folder
        .route
        .address
        .get_untracked()
        .with("since", None)
        .with("revision", None);
    folder.route.go(&address.with(name, Some(value)), false);
    folder.focus(CHANGES);
}

/// The button that sets the parameter `name` to a revision.
fn point(
    folder: OpenFolder,
    name: &'static str,
    revision: Arc<dyn Fn() -> u64 + Send + Sync>,
    label: AnyView,
) -> AnyView {
    let own = Arc::clone(&revision);
    let is_chosen = move || aria(folder.route.address.read().get(name) == Some(&own().to_string()));
    let choose = move |_| choose(folder, name, &revision().to_string());
    view! { <button type="button" class="folder-point" data-testid="folder-point" aria-pressed=is_chosen on:click=choose>{label}</button> }.into_any()
}

fn row(folder: OpenFolder, item: Memo<TimelineRevision>) -> AnyView {
    let TimelineRevision {
        revision,
        time_ms,
        author,
        revisions,
        ..
    } = item.get();
    if revisions > 1 {
        let label = move || {
            format!(
                "{}, by {}. Unfold",
                item.read().summary(""),
                with_readable_names(&item.read().author)
            )
        };
        return view! { <li><Button class="folder-point quiet" testid="folder-folded" label on_click=move || folder.show("unfold", Some("true"), "#folder-history") /></li> }.into_any();
    }
    let label = view! {
        <Age moment_ms=time_ms />
        <ClientText class="strong" text=author />
        <Span class="quiet" text=format!("revision {}", grouped(revision)) />
        <Span class="folder-what cut" text=move || item.read().summary(&folder.prefix()) />
    };
    view! {
        <li data-testid="folder-revision">
            {point(folder, "revision", Arc::new(move || revision), label.into_any())}
            <Button
                class="quiet-button"
                label="Undo…"
                name=format!("Undo revision {revision}")
                testid="revision-undo"
                writes=true
                off=folder.denied
                on_click=move || folder.plans.open(PlanJob::revision(revision))
            />
        </li>
    }
    .into_any()
}

/// The keys that differ after the point `since`: until now, or in the one revision `only`.
fn changes(folder: OpenFolder, since: String, only: Option<u64>) -> AnyView {
    let title = match (only, since.parse()) {
        (Some(revision), _) => format!("What revision {} did", grouped(revision)),
        (None, Ok(revision)) => format!("Changes after revision {}", grouped(revision)),
        (None, Err(_)) => format!(
            "Changes after {}",
            moment(&since).map_or_else(|| since.clone(), time)
        ),
    };
    let changes = folder.load::<ChangesSince>(async move |prefix, _| {
        folders::changes_since(prefix, &since, only).await
    });
    let differs = |it: &ChangesSince| it.is_partial || !it.keys.is_empty();
    let summary = move |it: &ChangesSince| {
        if !differs(it) {
            return only
                .map_or(
                    "The folder is the same as at this point.",
                    |_| "This revision changed no value in this folder.",
                )
                .to_owned();
        }
        let (bound, rest) = if it.is_partial {
            ("At least ", " The preview of the rollback counts all keys.")
        } else {
            ("", "")
        };
        format!(
            "{bound}{}.{rest}",
            count(it.keys.len() as u64, "key differs", "keys differ")
        )
    };
    let roll_back = move || {
        changes.look(|it| {
            folder
                .plans
                .open(PlanJob::rollback(&folder.prefix(), it.from))
        })
    };
    let off = move || {
        folder
            .denied
            .get()
            .or_else(|| (!changes.look(differs)).then(String::new))
    };
    view! {
        <div class="folder-head folder-changes">
            <h2 tabindex="-1" data-testid="folder-changes">{title}</h2>
            <Button label="Show later changes" testid="folder-later" hidden=only.is_none() on_click=move || choose(folder, "since", &only.unwrap_or(0).to_string()) />
            <Button class="primary" label=only.map_or("Roll back to here", |_| "Roll back to before it") testid="folder-rollback" writes=true off on_click=roll_back />
        </div>
        {status(*changes)}
        <Line class="keys-wrap" testid="changes-summary" role="status" text=move || if_known(*changes, !changes.look(differs), changes.look(summary)) />
        {differences::list(folder, Arc::new(move || changes.look(|it| it.keys.clone())), ["added", "changed", "deleted"], None, Some(Signal::derive(move || changes.look(|it| it.to))))}
    }
    .into_any()
}
