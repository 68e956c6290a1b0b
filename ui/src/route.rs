//! Keeps the URL and the displayed screen in sync.

use leptos::prelude::{
    Get, GetUntracked, Memo, RwSignal, Set, With, provide_context, use_context, window,
};
use wasm_bindgen::{JsCast, JsValue};
use web_sys::{Event, MouseEvent};

use crate::{
    dom::{El, el, listen},
    model::address::{Address, Screen},
};

/// The current URL as a signal.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Route(RwSignal<Address>);

impl Route {
    /// Follows the address bar from now on; to be called once.
    pub(crate) fn start() -> Self {
        let route = Self(RwSignal::new(now()));
        let back = move |_: Event| route.0.set(now());
        listen(&window(), "popstate", Box::new(back));
        provide_context(route);
        route
    }

    /// Returns the shared route.
    ///
    /// # Panics
    ///
    /// If called outside the reactive scope that provides this context.
    pub(crate) fn from_context() -> Self {
        use_context().expect("the shell starts the route")
    }

    /// Returns the current screen, with reactive tracking.
    pub(crate) fn screen(self) -> Screen {
        self.0.with(|address| address.screen)
    }

    /// Returns a query parameter, with reactive tracking.
    pub(crate) fn get(self, name: &str) -> Option<String> {
        self.0.with(|address| address.get(name).map(str::to_owned))
    }

    /// A query parameter as a memo.
    pub(crate) fn query(self, name: &'static str) -> Memo<Option<String>> {
        Memo::new(move |_| self.get(name))
    }

    /// Returns the current URL, with reactive tracking.
    pub(crate) fn address(self) -> Address {
        self.0.get()
    }

    /// Returns the current URL, without reactive tracking.
    pub(crate) fn current(self) -> Address {
        self.0.get_untracked()
    }

    /// Navigates and adds a history entry.
    pub(crate) fn go(self, address: Address) {
        self.change(address, true);
    }

    /// Navigates and replaces the current history entry.
    pub(crate) fn replace(self, address: Address) {
        self.change(address, false);
    }

    fn change(self, address: Address, is_new: bool) {
        if self.0.get_untracked() == address {
            return;
        }
        let href = address.href();
        if let Ok(history) = window().history() {
            // Browsers rate-limit these calls. On failure the screen changes but the URL does not.
            drop(if is_new {
                history.push_state_with_url(&JsValue::NULL, "", Some(&href))
            } else {
                history.replace_state_with_url(&JsValue::NULL, "", Some(&href))
            });
        }
        self.0.set(address);
    }
}

/// An internal link whose target is computed by `to`.
pub(crate) fn link(to: impl Fn() -> Address + 'static) -> El {
    let to = std::rc::Rc::new(to);
    let target = std::rc::Rc::clone(&to);
    let route = Route::from_context();
    el("a")
        .attr_of("href", move || Some(to().href()))
        .on("click", move |event| {
            let event: MouseEvent = event.unchecked_into();
            let is_plain = event.button() == 0
                && !(event.ctrl_key() || event.meta_key() || event.shift_key() || event.alt_key());
            if is_plain && !event.default_prevented() {
                event.prevent_default();
                route.go(leptos::prelude::untrack(|| target()));
            }
        })
}

fn now() -> Address {
    let location = window().location();
    let path = location.pathname().unwrap_or_default();
    Address::parse(&path, &location.search().unwrap_or_default())
}
