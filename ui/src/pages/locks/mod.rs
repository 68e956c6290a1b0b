//! The Locks screen: who holds what under which token, who waits, and what this tab holds itself.

mod force;
mod mine;
mod queue;
mod table;
mod take;

use conclave_shared::{LockInfo, LockList};
use leptos::prelude::*;

use crate::{
    api::{Claims, Live, Login, http::FetchRequest},
    browser::{every, is_hidden, pause, spawn},
    model::{
        access::{BrowserToken, ListedNames},
        address::escape,
        failure::ApiError,
        locks::list::LockTable,
        news::{Interest, LiveEvent},
    },
    parts::{Icon, Title, ViewState},
};

/// The list's polling interval, needed because renewals produce no events.
const READ_MS: u64 = 1_000;
/// Delay that batches events before the list is reloaded, in milliseconds.
const TOGETHER_MS: u32 = 50;
/// Maximum number of locks listed for a prefix.
const MOST: u32 = 200;

/// State of the Locks screen.
#[derive(Debug, Clone, Copy)]
struct LocksScreen {
    locks: RwSignal<LockTable>,
    /// Why the last list could not be loaded.
    failure: RwSignal<Option<ApiError>>,
    /// The tab's clock, milliseconds; ticks twice a second.
    now: RwSignal<f64>,
    selected: Memo<Option<String>>,
    prefix: Memo<Option<String>>,
    /// The lock to force-release.
    force: RwSignal<Option<String>>,
    /// The selected lock, if the list omits it.
    beside: RwSignal<Option<LockInfo>>,
}

#[component]
pub(super) fn LocksPage() -> impl IntoView {
    let route = ViewState::from_context();
    let page = LocksScreen {
        locks: RwSignal::default(),
        failure: RwSignal::new(None),
        now: RwSignal::new(Claims::from_context().clock()),
        selected: route.param("lock"),
        prefix: route.param("prefix"),
        force: RwSignal::new(None),
        beside: RwSignal::new(None),
    };
    page.follow();
    view! {
        <div class="screen locks">
            <Title text="Locks">
                <label class="search lk-search">
                    <Icon name="search" />
                    <input
                        class="mono"
                        type="search"
                        data-testid="locks-prefix"
                        aria-label="Filter locks by prefix"
                        placeholder="Filter by prefix"
                        autocomplete="off"
                        spellcheck="false"
                        prop:value=move || page.prefix.get().unwrap_or_default()
                        on:change=move |event| route.set("prefix", &event_target_value(&event))
                    />
                </label>
            </Title>
            <div class="lk-body" data-open=move || page.selected.read().is_some()>
                <table::AllLocks page />
                {move || page.selected.get().map(|name| view! { <queue::Queue page name /> })}
            </div>
            <mine::OwnLocks />
            <take::TakeForm page />
            {move || page.force.get().map(|name| view! { <force::ForceDialog page name /> })}
        </div>
    }
}

impl LocksScreen {
    /// Reads the list now, on lock events, and every second.
    fn follow(self) {
        let (live, claims) = (Live::from_context(), Claims::from_context());
        Effect::new(move || {
            if Login::of_tab().read(BrowserToken::has_separate_locks) == Some(true) {
                let types = vec!["lock".to_owned()];
                live.want(Interest {
                    types,
                    ..Interest::default()
                });
            }
        });
        every(500, move || self.now.set(claims.clock()));
        every(READ_MS, move || {
            if !is_hidden() {
                spawn(self.read());
            }
        });
        Effect::new(move || {
            self.selected.with(|_| ());
            spawn(self.read_selected());
        });
        Effect::new(move || {
            self.prefix.with(|_| ());
            self.locks.set(LockTable::default());
            spawn(self.read());
        });
        let is_due = StoredValue::new(false);
        live.on_news(move |batch| {
            let is_news =
                |news: &LiveEvent| matches!(news, LiveEvent::Lock(_) | LiveEvent::Gap { .. });
            if batch.iter().any(is_news) && !std::mem::replace(&mut *is_due.write_value(), true) {
                spawn(async move {
                    pause(TOGETHER_MS).await;
                    is_due.set_value(false);
                    self.read().await;
                });
            }
        });
    }

    async fn read(self) {
        // Timestamp the list before the request, so that its age is never underestimated.
        let (requested_at, prefix) = (self.now.get_untracked(), self.prefix.get_untracked());
        match list(prefix.clone().unwrap_or_default()).await {
            _ if self.prefix.get_untracked() != prefix => return,
            Ok(list) => {
                self.failure.set(None);
                self.locks.write().take(list, requested_at);
            }
            Err(why) => self.failure.set(Some(why)),
        }
        self.read_selected().await;
    }

    /// Fetches the selected lock if the filtered or truncated list omits it.
    async fn read_selected(self) {
        let name = self.selected.get_untracked();
        let Some(name) = name.filter(|name| self.locks.read_untracked().get(name).is_none()) else {
            return self.beside.set(None);
        };
        if let Err(why) = Login::of_tab().check_listing(ListedNames::Locks, &name) {
            return self.failure.set(Some(why));
        }
        let target = format!("/api/locks?level=stale&name={}", escape(&name));
        if let Ok(lock) = FetchRequest::get(target).timeout(3_000).json().await {
            self.beside.set(Some(lock));
        }
    }

    /// Returns a lock's last known state, with reactive tracking; `None` until it is loaded.
    fn lock(self, name: &str) -> Option<LockInfo> {
        let listed = self.locks.read().get(name).cloned();
        listed.or_else(|| self.beside.get().filter(|lock| lock.name == name))
    }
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
            "/api/locks?level=stale&limit={MOST}&prefix={}",
            escape(&prefix)
        );
        let list: LockList = FetchRequest::get(target).timeout(3_000).json().await?;
        all.revision = all.revision.min(list.revision);
        all.locks.extend(list.locks);
        all.next = all.next.or(list.next);
    }
    Ok(all)
}
