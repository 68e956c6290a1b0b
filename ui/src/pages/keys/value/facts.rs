//! A value's metadata: who changed it, how fresh it is, and its size and revisions.

use conclave_shared::{KeyVersion, ReadLevel};
use leptos::prelude::*;

use super::{editors::KeyEditor, reading, showing::ValueView, write::clock};
use crate::{
    api::{Health, Live, LiveResource, folders, multi, values},
    browser::{day_of, time_of_day},
    model::{
        address::Screen,
        events::row::author,
        key_id,
        keys::name::name_doubt,
        news::LiveEvent,
        text::{age, grouped, size},
        value::{
            editing::KeyState,
            record::{KeyRecord, LineEndings},
            syntax::ValueFormat,
        },
    },
    parts::{Button, Fact, Line, Span, ViewState, link_to},
};

/// The time and the author of the opened version. The outer `None` means that there is nothing to
/// say yet, the inner one that neither the history nor the record has them.
pub(super) type LastChange = Signal<Option<Option<(u64, String)>>>;

/// Looks up the change of a key at a revision. Without it in the history, the record may know it.
fn version_at(work: KeyEditor, pick: fn(&KeyRecord) -> u64) -> LiveResource<Option<KeyVersion>> {
    let revision = move || work.state.read().opened().map(|it| pick(it).to_string());
    let subject = Signal::derive(move || revision().unwrap_or_default());
    LiveResource::new(subject, async move |revision, _| match revision.parse() {
        Ok(revision) => {
            let key = work.key();
            match values::version(&key, revision).await? {
                None => folders::last_write(&key, revision).await,
                kept => Ok(kept),
            }
        }
        Err(_) => Ok(None),
    })
}

/// Follows the holder and the fencing token of the lock that has the same name as the key.
fn lock_holder(key: String) -> LiveResource<Option<(String, u64)>> {
    let is_alone = reading::is_alone();
    LiveResource::of(key.clone(), async |key, _| values::lock_holder(key).await)
        .with_pause(reading::MIN_PAUSE_MS)
        .on_events(move |event| matches!(event, LiveEvent::Lock(change) if change.lock == key))
        .on_signal(move || is_alone.with(|_| ()))
}

pub(super) fn last_change(work: KeyEditor) -> LastChange {
    let last = version_at(work, |record| record.revision);
    Signal::derive(move || {
        let (found, revision) = (last.get()?, work.state.read().opened()?.revision);
        let Some(version) = Option::as_ref(&found) else {
            return Some(None);
        };
        let by = author(version.client.as_deref()).to_owned();
        (version.revision == revision).then_some(Some((version.wall_time_ms, by)))
    })
}

/// Says when the key expires. The id of a lease must follow the text. Empty without a value.
pub(super) fn expiry(work: KeyEditor, now: Signal<u64>) -> String {
    let Some(record) = work.state.read().opened().cloned() else {
        return String::new();
    };
    now.track();
    match record.ttl_left_ms(clock()) {
        None if record.lease.is_some() => "With lease ".to_owned(),
        None => "Never".to_owned(),
        Some(0) => "About now".to_owned(),
        Some(left) => format!("In {}", age(left)),
    }
}

/// Says that the key does not exist, or leads to the multi-master key of its name.
#[component]
pub(super) fn Absence(work: KeyEditor) -> impl IntoView {
    let (route, hash) = (ViewState::from_context(), multi::hash());
    let is_editable = key_id::why_not_editable(&work.key()).is_none();
    let exists = LiveResource::of(work.key(), async move |key, _| {
        Ok(is_editable && hash.read().is_some() && multi::exists(key).await?)
    })
    .with_pause(reading::MIN_PAUSE_MS)
    .on_signal(move || hash.with(|_| ()));
    let is_multi = Memo::new(move |_| exists.look(|it| *it));
    let text = move || {
        match work.state.read().found {
        _ if is_multi.get() => {
            "This is a multi-master key. A value saved here creates an ordinary key of the same name."
                .to_owned()
        }
        KeyState::Absent(revision) => {
            let can_create = !work.is_read_only() && route.address.read().get("past").is_none();
            let advice = if can_create {
                let doubt = name_doubt(&work.key()).unwrap_or_default();
                format!(" Enter a value to create it. {doubt}").trim_end().to_owned()
            } else {
                String::new()
            };
            format!(
                "This key does not exist at revision {}.{advice}",
                grouped(revision)
            )
        }
        _ => String::new(),
    }
    };
    view! {
        <Line class="quiet" testid="value-absent" text />
        <Button
            class="primary"
            label="Open the multi-master key"
            testid="value-multi"
            hidden=move || !is_multi.get()
            on_click=move || route.open("space", Some("multi"))
        />
    }
    .into_any()
}

/// The choice of the read level, and the source and age of the value that is shown.
#[component]
fn Level(work: KeyEditor) -> impl IntoView {
    let route = ViewState::from_context();
    let chosen = route.param("level");
    let choice = move |level: ReadLevel| {
        let served = move || work.source.get().map(|source| source.level);
        let is_selected = move || {
            let shown = chosen.get().or_else(served);
            shown.as_deref().unwrap_or("consistent") == level.as_str()
        };
        view! { <option prop:selected=is_selected>{level.as_str()}</option> }
    };
    let health = Health::from_context();
    let source = move || {
        let source = work.source.get()?;
        Some(
            match (
                source.level == "stale",
                health.is_stale.get(),
                source.age_ms,
            ) {
                (false, ..) => format!("Current when {} served it.", source.node),
                (true, true, _) => {
                    let old = health
                        .age_ms
                        .get()
                        .map_or("of unknown age".to_owned(), |ms| age(ms) + " old");
                    format!("Served by {}, {old}.", source.node)
                }
                (true, false, Some(ms)) => format!(
                    "Served by {}, up to {} old when read.",
                    source.node,
                    age(ms)
                ),
                (true, false, None) => format!("Served by {}, of unknown age.", source.node),
            },
        )
    };
    view! {
        <div>
            <dt>"Read level"</dt>
            <dd class="toolbar">
                <select aria-label="Read level" data-testid="value-levels" on:change=move |event| route.set("level", &event_target_value(&event))>
                    {ReadLevel::ALL.map(choice)}
                </select>
                <Span class="hint" testid="value-source" text=move || source().unwrap_or_default() />
            </dd>
        </div>
    }
    .into_any()
}

/// The tab "Details". The read level is there also without a value, because a level may refuse.
#[component]
pub(super) fn Details(shown: ValueView, last: LastChange) -> impl IntoView {
    let (work, now) = (shown.work, Live::from_context().now);
    let of = move |text: Box<dyn Fn(&KeyRecord) -> String + Send + Sync>| {
        Signal::derive(move || {
            let record = work.state.read().opened().cloned();
            record.map(|it| text(&it)).unwrap_or_default()
        })
    };
    let moment = move |ms: u64| format!("{}, {}", day_of(ms, now.get()), time_of_day(ms));
    let changed = move |record: &KeyRecord| {
        let known = last.get().flatten();
        dated(
            known.map(|(ms, by)| format!("{}, by {by}", moment(ms))),
            record.revision,
        )
    };
    let creation = version_at(work, |it| it.create_revision);
    let created = move |record: &KeyRecord| {
        let known = creation.look(|it| Some(it.as_ref()?.wall_time_ms));
        dated(known.map(moment), record.create_revision)
    };
    let expires =
        move |it: &KeyRecord| expiry(work, now.into()) + it.lease.as_deref().unwrap_or_default();
    let holder = lock_holder(work.key());
    let lock = move || {
        let (owner, token) = holder.look(Clone::clone)?;
        let (href, holder) = (
            link_to(Screen::Locks, "lock", &work.key()),
            format!("{owner}, token {token}"),
        );
        Some(view! {
            <div>
                <dt>"Lock (same name)"</dt>
                <dd data-testid="value-lock"><a href=href>{holder}</a></dd>
            </div>
        })
    };
    view! {
        <dl class="properties value-facts" data-testid="value-facts">
            <Fact label="Size" testid="value-size" value=of(Box::new(|it| size(it.bytes.len() as u64))) />
            <Fact label="Content" testid="value-guess" value=of(Box::new(move |it| format_label(it, shown.rule.get().format))) />
            <Fact label="Last change" testid="value-revision" value=of(Box::new(changed)) />
            <Fact label="Created" testid="value-created" value=of(Box::new(created)) />
            <Fact label="Version" testid="value-version" value=of(Box::new(|it| grouped(it.version))) />
            <Fact label="Expires" value=of(Box::new(expires)) />
            {lock}
            <Level work />
        </dl>
    }
    .into_any()
}

/// Names a revision, after its time if the history still has that.
fn dated(time: Option<String>, revision: u64) -> String {
    match time {
        Some(time) => format!("{time} (revision {})", grouped(revision)),
        None => format!("Revision {}", grouped(revision)),
    }
}

fn format_label(record: &KeyRecord, format: Option<ValueFormat>) -> String {
    let ends = match record.ends() {
        LineEndings::Lf => "",
        LineEndings::CrLf => ", CRLF",
        LineEndings::Mixed => ", mixed line endings",
    };
    let format = format.filter(|_| record.text().is_some_and(|it| !it.is_empty()));
    let guess = format.map_or(record.guess().word(), ValueFormat::word);
    match record.content_type.as_str() {
        "" => format!("{guess}{ends}"),
        declared => format!("{guess}{ends} ({declared})"),
    }
}
