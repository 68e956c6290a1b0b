//! The view state that the URL holds.
//!
//! The query is parsed by [`Address`], because the router's `ParamsMap` decodes values twice: the
//! key `a%41` would open `aA`.

use std::sync::Arc;

use leptos::prelude::*;
use leptos_router::{
    NavigateOptions,
    hooks::{use_location, use_navigate},
};

use crate::{
    api::http::member_origin,
    browser::{after, base},
    model::address::{Address, Screen},
};

/// Pause in typing after which a field changes the URL, milliseconds.
const TYPING_DELAY_MS: u32 = 250;

type Navigate = Arc<dyn Fn(&str, NavigateOptions) + Send + Sync>;

/// The address of the shell or of a screen. Cheap to copy.
#[derive(Clone, Copy)]
pub(crate) struct ViewState {
    pub(crate) address: Memo<Address>,
    navigate: StoredValue<Navigate>,
}

impl ViewState {
    /// Provides the state as context. That of a `screen` keeps its last address while the router
    /// replaces the screen.
    pub(crate) fn provide(screen: Option<Screen>) -> Self {
        let location = use_location();
        let address = Memo::new(move |last: Option<&Address>| {
            let now = Address::parse(&location.pathname.read(), &location.search.read());
            match last {
                Some(last) if screen.is_some_and(|own| own != now.screen) => last.clone(),
                _ => now,
            }
        });
        let navigate = StoredValue::new(Arc::new(use_navigate()) as Navigate);
        let state = Self { address, navigate };
        provide_context(state);
        state
    }

    pub(crate) fn from_context() -> Self {
        expect_context()
    }

    /// A query parameter.
    pub(crate) fn param(self, name: &'static str) -> Memo<Option<String>> {
        Memo::new(move |_| self.address.read().get(name).map(str::to_owned))
    }

    /// A query parameter for a text field. The URL follows the text after a pause in typing.
    pub(crate) fn field(self, name: &'static str) -> RwSignal<String> {
        let param = self.param(name);
        let text = RwSignal::new(param.get_untracked().unwrap_or_default());
        Effect::new(move || text.set(param.get().unwrap_or_default()));
        Effect::new(move || {
            let typed = text.get();
            after(TYPING_DELAY_MS, move || self.set(name, &typed));
        });
        text
    }

    /// Returns a link to this view with one parameter changed, with reactive tracking.
    pub(crate) fn link(self, name: &str, value: Option<&str>) -> String {
        href(&self.address.get().with(name, value))
    }

    /// Changes one parameter, and adds an entry to the browser's history.
    pub(crate) fn open(self, name: &str, value: Option<&str>) {
        self.go(&self.address.get_untracked().with(name, value), false);
    }

    /// Changes one parameter in place; an empty value removes it.
    pub(crate) fn set(self, name: &str, value: &str) {
        let value = Some(value).filter(|value| !value.is_empty());
        self.go(&self.address.get_untracked().with(name, value), true);
    }

    /// Navigates to an address.
    pub(crate) fn go(self, address: &Address, replace: bool) {
        let options = NavigateOptions {
            resolve: false,
            replace,
            scroll: false,
            ..NavigateOptions::default()
        };
        if *address != self.address.get_untracked() {
            self.navigate.get_value()(&href(address), options);
        }
    }
}

/// Returns the link to an address.
pub(crate) fn href(address: &Address) -> String {
    address.href(&base())
}

/// Returns the link to a screen with one query parameter.
pub(crate) fn link_to(screen: Screen, name: &str, value: &str) -> String {
    href(&Address::of(screen).with(name, Some(value)))
}

/// Returns the link to an address in the dashboard of the member at `http`.
pub(crate) fn member_href(http: &str, address: &Address) -> String {
    super::with_hiding(member_origin(http) + &address.href("/ui/"))
}
