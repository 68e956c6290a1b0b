//! The Locks screen: who holds what under which token, who waits, and what this tab holds itself.

mod etcd;
mod force;
mod mine;
mod queue;
mod table;
mod take;

use conclave_shared::{LockHolder, LockInfo, LockList};
use leptos::prelude::*;

use crate::{
    api::{
        Claims, Live, LiveResource, Loader, Login, POLL_INTERVAL_MS, etcd_locks, http::FetchRequest,
    },
    browser::every,
    model::{
        access::{BrowserToken, ListedNames},
        address::escape,
        failure::ApiError,
        locks::{etcd::EtcdQueues, list::LockTable},
        news::{Interest, LiveEvent},
    },
    parts::{SearchBox, Title, ViewState, WhyOff},
};

/// The shortest pause between two reads of the list, in milliseconds.
const MIN_PAUSE_MS: u32 = 50;
/// Maximum number of locks listed for a prefix.
const MAX_LOCKS: u32 = 200;

/// State of the Locks screen.
#[derive(Clone, Copy)]
struct LocksScreen {
    locks: RwSignal<LockTable>,
    /// Fills `locks`.
    polled: Loader,
    /// The selected lock, if the list omits it.
    omitted: LiveResource<Option<LockInfo>>,
    etcd: LiveResource<EtcdQueues>,
    /// The tab's clock, milliseconds; ticks twice a second.
    now: RwSignal<f64>,
    selected: Memo<Option<String>>,
    prefix: Memo<Option<String>>,
    /// The lock and its holder to force-release.
    force: RwSignal<Option<(String, LockHolder)>>,
}

#[component]
pub(super) fn LocksPage() -> impl IntoView {
    let route = ViewState::from_context();
    let (selected, prefix) = (route.param("lock"), route.param("prefix"));
    let (locks, claims) = (RwSignal::new(LockTable::default()), Claims::from_context());
    let now = RwSignal::new(claims.clock());
    every(500, move || now.set(claims.clock()));
    let subject = Signal::derive(move || prefix.get().unwrap_or_default());
    let polled = *LiveResource::<()>::new(subject, async move |prefix, _| {
        // Timestamp the list before the request, so that its age is never underestimated.
        let requested_at = now.get();
        let listed = list(prefix.to_owned()).await?;
        locks.write().take(listed, requested_at);
        Ok(())
    })
    .every(|_| POLL_INTERVAL_MS)
    .with_pause(MIN_PAUSE_MS)
    .on_events(is_of_lock);
    let unlisted = Signal::derive(move || {
        let name = selected
            .get()
            .filter(|name| locks.read().get(name).is_none());
        name.unwrap_or_default()
    });
    let omitted = LiveResource::new(unlisted, async |name, _| one(name).await)
        .every(|_| POLL_INTERVAL_MS)
        .on_events(is_of_lock);
    let page = LocksScreen {
        locks,
        polled,
        omitted,
        etcd: LiveResource::new(subject, async |prefix, _| etcd_locks::find(prefix).await)
            .every(|found| found.map_or(POLL_INTERVAL_MS, EtcdQueues::interval_ms)),
        now,
        selected,
        prefix,
        force: RwSignal::new(None),
    };
    page.follow();
    view! {
        <div class="screen locks">
            <Title text="Locks">
                <div class="toolbar lk-tools">
                    <SearchBox param="prefix" testid="locks-prefix" label="Filter locks by prefix" placeholder="Filter by prefix" />
                    <take::TakeButton page />
                </div>
            </Title>
            <mine::OwnLocks />
            <div class="lk-body" data-open=move || page.selected.read().is_some()>
                <div class="screen">
                    <table::AllLocks page />
                    <etcd::EtcdLocks found=page.etcd />
                </div>
                {move || page.selected.get().map(|name| view! { <queue::Queue page name /> })}
            </div>
            <Show when=move || page.selected.read().is_none()><WhyOff denied=take::lacks_locks /></Show>
            {move || page.force.get().map(|(name, holder)| view! { <force::ForceDialog page name holder /> })}
        </div>
    }
}

impl LocksScreen {
    /// Subscribes to lock events, and empties the list when the prefix changes.
    fn follow(self) {
        let live = Live::from_context();
        Effect::new(move || {
            if Login::of_tab().read(BrowserToken::has_separate_locks) == Some(true) {
                let types = vec!["lock".to_owned()];
                live.want(Interest {
                    types,
                    ..Interest::default()
                });
            }
        });
        Effect::new(move || {
            self.prefix.with(|_| ());
            self.locks.set(LockTable::default());
        });
    }

    /// Returns a lock's last known state, with reactive tracking; `None` until it is loaded.
    fn lock(self, name: &str) -> Option<LockInfo> {
        let listed = self.locks.read().get(name).cloned();
        listed.or_else(|| Option::clone(&*self.omitted.get()?).filter(|lock| lock.name == name))
    }
}

const fn is_of_lock(event: &LiveEvent) -> bool {
    matches!(event, LiveEvent::Lock(_))
}

/// Reads one lock, which need not be held; `None` for an empty name.
async fn one(name: &str) -> Result<Option<LockInfo>, ApiError> {
    if name.is_empty() {
        return Ok(None);
    }
    Login::of_tab().check_listing(ListedNames::Locks, name)?;
    let target = format!("/api/locks?level=stale&name={}", escape(name));
    FetchRequest::get(target)
        .timeout(3_000)
        .json()
        .await
        .map(Some)
}

/// Lists the locks with a prefix. For a narrow token, these are its own prefixes within that one.
async fn list(prefix: String) -> Result<LockList, ApiError> {
    let token = Login::of_tab().token.get_untracked();
    let mut prefixes = token
        .map(|token| token.prefixes(ListedNames::Locks))
        .unwrap_or_default();
    prefixes.retain(|own| own.starts_with(&prefix));
    prefixes.sort_unstable();
    if prefixes.is_empty() {
        Login::of_tab().check_listing(ListedNames::Locks, &prefix)?;
        prefixes.push(prefix);
    }
    let mut all = LockList {
        revision: u64::MAX,
        locks: Vec::new(),
        next: None,
    };
    for prefix in prefixes {
        let target = format!(
            "/api/locks?level=stale&limit={MAX_LOCKS}&prefix={}",
            escape(&prefix)
        );
        let list: LockList = FetchRequest::get(target).timeout(3_000).json().await?;
        all.revision = all.revision.min(list.revision);
        all.locks.extend(list.locks);
        all.next = all.next.or(list.next);
    }
    Ok(all)
}
