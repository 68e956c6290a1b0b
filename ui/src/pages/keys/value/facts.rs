//! A value's metadata: who changed it, how fresh it is, and its size and revisions.

use conclave_shared::{KeyVersion, ReadLevel};
use leptos::prelude::*;

use super::{editors::KeyEditor, questions::PaneQuestion, reading, write::clock};
use crate::{
    api::{Health, Live, LiveResource, multi, values},
    model::{
        address::Screen,
        events::row::author,
        key_id,
        news::LiveEvent,
        text::{age, grouped, size},
        value::{
            editing::KeyState,
            kubernetes,
            record::{KeyRecord, LineEndings},
        },
    },
    pages::keys::path::path_links,
    parts::{Button, Fact, Line, ViewState, link_to},
};

/// Looks up the change of a key at a revision. The history may no longer have it.
fn version_at(work: KeyEditor, pick: fn(&KeyRecord) -> u64) -> LiveResource<Option<KeyVersion>> {
    let revision = move || work.state.read().opened().map(|it| pick(it).to_string());
    let subject = Signal::derive(move || revision().unwrap_or_default());
    LiveResource::new(subject, async move |revision, _| match revision.parse() {
        Ok(revision) => values::version(&work.key(), revision).await,
        Err(_) => Ok(None),
    })
}

/// Follows the holder and the fencing token of the lock that has the same name as the key.
fn lock_holder(key: String) -> LiveResource<Option<(String, u64)>> {
    let is_alone = reading::is_alone();
    LiveResource::of(key.clone(), async |key, _| values::lock_holder(key).await)
        .with_pause(reading::PAUSE_MS)
        .on_events(move |event| matches!(event, LiveEvent::Lock(change) if change.lock == key))
        .on_signal(move || is_alone.with(|_| ()))
}

/// The key's name and its last change.
#[component]
pub(super) fn Head(work: KeyEditor) -> impl IntoView {
    let (live, key) = (Live::from_context(), work.key());
    let last = version_at(work, |record| record.revision);
    let changed = move || {
        let (found, revision) = (last.get()?, work.state.read().known_revision());
        if found.is_none() && work.state.read().opened().is_some() {
            return Some("Changed before the history starts: author and time unknown".to_owned());
        }
        let version = Option::as_ref(&found).filter(|it| it.revision == revision)?;
        let ago = age(live.now.get().saturating_sub(version.wall_time_ms));
        Some(format!(
            "Changed {ago} ago by {}",
            author(version.client.as_deref())
        ))
    };
    let object = move || kubernetes::title(&work.state.read().opened()?.bytes);
    let name = path_links(&key);
    let note = key_id::why_not_editable(&key).unwrap_or_default();
    view! {
        <div class="value-head">
            <h2 class="value-key mono" id="value-key" tabindex=(!note.is_empty()).then_some("0")><bdi>{name}</bdi></h2>
            <Line testid="value-object" text=move || object().unwrap_or_default() />
            <Line testid="value-key-note" text=note />
            <Line class="quiet" testid="value-author" text=move || changed().unwrap_or_default() />
        </div>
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
    .with_pause(reading::PAUSE_MS)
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
                " Enter a value to create it."
            } else {
                ""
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
}

/// The read levels, and the source and age of the value that is shown.
#[component]
pub(super) fn LevelSwitch(work: KeyEditor) -> impl IntoView {
    let route = ViewState::from_context();
    let chosen = route.param("level");
    let choice = move |level: ReadLevel| {
        let served = move || work.source.get().map(|source| source.level);
        let pressed = move || chosen.get().or_else(served).as_deref() == Some(level.as_str());
        let choose = move || match chosen.get_untracked().as_deref() == Some(level.as_str()) {
            true => work.read(),
            false => route.set("level", level.as_str()),
        };
        view! { <Button class="mono" label=level.as_str() pressed on_click=choose /> }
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
    let key = work.key();
    let (compare, is_binary) = (
        link_to(Screen::Lab, "key", key_id::text(&key)),
        key_id::is_binary(&key),
    );
    view! {
        <div class="toolbar">
            <span class="hint">"Read level"</span>
            <div class="segments" role="group" aria-label="Read level" data-testid="value-levels">
                {ReadLevel::ALL.map(choice)}
            </div>
            <Line class="hint" testid="value-source" text=move || source().unwrap_or_default() />
            <a class="hint" data-testid="value-compare-nodes" hidden=is_binary href=compare>"Compare on all nodes"</a>
        </div>
    }
    .into_any()
}

/// The opened record's metadata.
#[component]
pub(super) fn Facts(work: KeyEditor) -> impl IntoView {
    let now = Live::from_context().now;
    let of = move |text: fn(&KeyRecord) -> String| {
        Signal::derive(move || {
            work.state
                .read()
                .opened()
                .map(|record| text(record))
                .unwrap_or_default()
        })
    };
    let (creation, created_at) = (
        version_at(work, |it| it.create_revision),
        of(|it| grouped(it.create_revision)),
    );
    let created = move || match creation.look(|it| Some(it.as_ref()?.wall_time_ms)) {
        Some(moment_ms) => format!(
            "{} ago (revision {})",
            age(now.get().saturating_sub(moment_ms)),
            created_at.get()
        ),
        None => format!("revision {}", created_at.get()),
    };
    let holder = lock_holder(work.key());
    let lock = move || {
        let (owner, token) = holder.look(Clone::clone)?;
        let (href, holder) = (
            link_to(Screen::Locks, "lock", &work.key()),
            format!("{owner}, token {}", grouped(token)),
        );
        Some(view! {
            <div>
                <dt>"Lock (same name)"</dt>
                <dd class="mono" data-testid="value-lock"><a href=href>{holder}</a></dd>
            </div>
        })
    };
    view! {
        <dl class="value-facts" data-testid="value-facts">
            <Fact class="mono" label="Size" testid="value-size" value=of(|it| size(it.bytes.len() as u64)) />
            <Fact class="mono" label="Content" testid="value-guess" value=of(content) />
            <Fact class="mono" label="Revision" testid="value-revision" value=of(|it| grouped(it.revision)) />
            <Fact class="mono" label="Created" testid="value-created" value=created />
            <Fact class="mono" label="Version" testid="value-version" value=of(|it| grouped(it.version)) />
            <Expiry work />
            {lock}
        </dl>
    }
}

/// The remaining TTL, or a link to the lease. A TTL would take the key from its lease's owner.
#[component]
fn Expiry(work: KeyEditor) -> impl IntoView {
    let now = Live::from_context().now;
    let lease = Memo::new(move |_| work.state.read().opened()?.lease.clone());
    let left = move || {
        now.track();
        let state = work.state.read();
        match state.opened().and_then(|it| it.ttl_left_ms(clock())) {
            None if lease.read().is_some() => "with lease ".to_owned(),
            None => "never".to_owned(),
            Some(0) => "about now".to_owned(),
            Some(left) => format!("in {}", age(left)),
        }
    };
    let link = |id: String| {
        let href = link_to(Screen::Leases, "lease", &id);
        view! { <a data-testid="value-lease" href=href>{id}</a> }
    };
    view! {
        <div>
            <dt>"Expires"</dt>
            <dd>
                <span class="mono" data-testid="value-ttl">{left} {move || lease.get().map(link)}</span>
                <Button
                    class="link-button"
                    label="Change TTL…"
                    testid="ttl-change"
                    hidden=move || lease.read().is_some() || work.is_read_only()
                    writes=true
                    off=move || work.write_off()
                    on_click=move || work.ask(PaneQuestion::Ttl)
                />
            </dd>
        </div>
    }
}

fn content(record: &KeyRecord) -> String {
    let ends = match record.ends() {
        LineEndings::Lf => "",
        LineEndings::CrLf => ", CRLF",
        LineEndings::Mixed => ", mixed line endings",
    };
    let guess = record.guess().word();
    match record.content_type.as_str() {
        "" => format!("{guess}{ends}"),
        declared => format!("{guess}{ends} ({declared})"),
    }
}
