//! The Locks screen: who holds what under which token, who waits, and what this tab holds itself.

mod force;
mod mine;
mod queue;
mod table;
mod take;

use std::{cell::Cell, rc::Rc};

use conclave_shared::{LockInfo, LockList};
use leptos::prelude::{
    Get, GetUntracked, Memo, RwSignal, Set, Update, With, WithUntracked, document, untrack,
};

use crate::{
    api::{Claims, Live, Login, http::FetchRequest},
    dom::{View, effect, el, every, pause, spawn, switch, target_value},
    model::{
        access::{BrowserToken, ListedNames},
        address::escape,
        locks::list::LockTable,
        news::{Interest, LiveEvent},
    },
    parts::title,
    route::Route,
};

/// The list's polling interval, needed because renewals produce no events.
const READ_MS: u32 = 1_000;
/// Delay that batches events before the list is reloaded, in milliseconds.
const TOGETHER_MS: u32 = 50;
/// Maximum number of locks listed.
const MOST: u32 = 200;

/// State of the Locks screen.
#[derive(Debug, Clone, Copy)]
struct LocksScreen {
    locks: RwSignal<LockTable>,
    /// Why the last list could not be loaded.
    failure: RwSignal<Option<String>>,
    /// The tab's clock, milliseconds; ticks twice a second.
    now: RwSignal<f64>,
    selected: Memo<Option<String>>,
    prefix: Memo<Option<String>>,
    /// The lock to force-release.
    force: RwSignal<Option<String>>,
    /// The selected lock, if the list omits it.
    beside: RwSignal<Option<LockInfo>>,
}

/// Shows the screen.
pub(crate) fn page() -> View {
    let route = Route::from_context();
    let page = LocksScreen {
        locks: RwSignal::new(LockTable::default()),
        failure: RwSignal::new(None),
        now: RwSignal::new(Claims::from_context().clock()),
        selected: route.query("lock"),
        prefix: Memo::new(move |_| {
            let address = route.address();
            let prefix = Login::of_tab().listed_prefix(
                ListedNames::Locks,
                address.get("prefix"),
                address.get("lock"),
            );
            Some(prefix).filter(|prefix| !prefix.is_empty())
        }),
        force: RwSignal::new(None),
        beside: RwSignal::new(None),
    };
    page.follow();
    let selected = page.selected;
    let queue = switch(
        move || selected.get(),
        move |name| name.map_or_else(View::none, |name| queue::queue(page, name)),
    );
    el("div")
        .class("screen locks")
        .child(
            el("div")
                .class("screen-head")
                .child(title("Locks"))
                .child(search(page)),
        )
        .child(mine::mine())
        .child(take::form(page))
        .child(
            el("div")
                .class("lk-body")
                .attr_of("data-open", move || selected.get().map(|_| String::new()))
                .child(table::table(page))
                .child(queue),
        )
        .child(force::dialog_of(page))
        .into()
}

fn search(page: LocksScreen) -> View {
    let route = Route::from_context();
    let listen = move |event: web_sys::Event| {
        let text = target_value(&event);
        let text = Some(text.as_str()).filter(|text| !text.is_empty());
        route.replace(route.current().with("prefix", text));
    };
    el("label")
        .class("search lk-search")
        .child(crate::dom::icon("search"))
        .child(
            el("input")
                .class("mono")
                .attr("type", "search")
                .attr("aria-label", "Filter locks by prefix")
                .attr("placeholder", "Filter by prefix")
                .attr("autocomplete", "off")
                .attr("spellcheck", "false")
                .testid("locks-prefix")
                .value_of(move || page.prefix.get().unwrap_or_default())
                .on("change", listen),
        )
        .into()
}

impl LocksScreen {
    /// Reads the list now, on lock events, and every second.
    fn follow(self) {
        let live = Live::from_context();
        let claims = Claims::from_context();
        effect(move || {
            if Login::of_tab().read(BrowserToken::has_separate_locks) == Some(true) {
                live.want(Interest {
                    prefixes: Vec::new(),
                    types: vec!["lock".to_owned()],
                });
            }
        });
        every(500, move || self.now.set(claims.clock()));
        every(READ_MS, move || {
            if !document().hidden() {
                spawn(self.read());
            }
        });
        effect(move || {
            self.selected.get();
            spawn(self.read_selected());
        });
        effect(move || {
            self.prefix.get();
            self.locks.set(LockTable::default());
            spawn(self.read());
        });
        let is_due = Rc::new(Cell::new(false));
        live.on_news(move |batch| {
            let is_news =
                |news: &LiveEvent| matches!(news, LiveEvent::Lock(_) | LiveEvent::Gap { .. });
            if batch.iter().any(is_news) && !is_due.replace(true) {
                let is_due = Rc::clone(&is_due);
                spawn(async move {
                    pause(TOGETHER_MS).await;
                    is_due.set(false);
                    self.read().await;
                });
            }
        });
    }

    async fn read(self) {
        let prefix = self.prefix.get_untracked().unwrap_or_default();
        if let Err(why) = Login::of_tab().check_listing(ListedNames::Locks, &prefix) {
            return self.failure.set(Some(why.sentence()));
        }
        let target = format!(
            "/api/locks?level=stale&limit={MOST}&prefix={}",
            escape(&prefix)
        );
        // Timestamp the list before the request, so that its age is never underestimated.
        let requested_at = self.now.get_untracked();
        let list = FetchRequest::get(target)
            .timeout(3_000)
            .json::<LockList>()
            .await;
        match list {
            Ok(list) => {
                self.failure.set(None);
                self.locks.update(|locks| locks.take(list, requested_at));
            }
            Err(failure) => self.failure.set(Some(failure.sentence())),
        }
        self.read_selected().await;
    }

    /// Fetches the selected lock if the filtered or truncated list omits it.
    async fn read_selected(self) {
        let name = self.selected.get_untracked();
        let name = name.filter(|name| self.locks.with_untracked(|locks| locks.get(name).is_none()));
        let Some(name) = name else {
            return self.beside.set(None);
        };
        if let Err(why) = Login::of_tab().check_listing(ListedNames::Locks, &name) {
            return self.failure.set(Some(why.sentence()));
        }
        let target = format!("/api/locks?level=stale&name={}", escape(&name));
        let read = FetchRequest::get(target).header("accept", "application/json");
        if let Ok(lock) = read.timeout(3_000).json::<LockInfo>().await {
            self.beside.set(Some(lock));
        }
    }

    /// Returns a lock's last known state, with reactive tracking; `None` until it is loaded.
    fn lock(self, name: &str) -> Option<LockInfo> {
        let listed = self.locks.with(|locks| locks.get(name).cloned());
        listed.or_else(|| self.beside.get().filter(|lock| lock.name == name))
    }

    /// Returns a lock's fencing token and owner, without reactive tracking.
    fn holder(self, name: &str) -> Option<(u64, String)> {
        let holder = untrack(|| self.lock(name))?.holder?;
        Some((holder.token, holder.owner))
    }
}
