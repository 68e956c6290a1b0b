//! Lazy loading of all screens except Overview. Release builds put them in a separate wasm file.
//!
//! The file is prefetched after the first paint, so every screen still opens if the node fails
//! later. It contains all code that is reachable only through [`file::page`]. Without the feature
//! `split`, as under `trunk serve`, there is no separate file.

use std::{cell::RefCell, rc::Rc};

use leptos::prelude::{Get, Owner, RwSignal, Set, document, untrack};

use super::{events, keys, lab, locks, metrics, nodes, overview};
use crate::{
    dom::{El, View, after, el, focus, pause, spawn, spawn_apart, switch},
    model::{address::Screen, failure::ApiError},
    parts::{problem, title},
};

/// Delay before each prefetch attempt, milliseconds. The first lets the page paint.
const AHEAD_MS: [u32; 4] = [50, 2_000, 10_000, 60_000];

/// Prefetches the other screens. If that fails, opening a screen tries again.
pub(crate) fn fetch_ahead() {
    spawn_apart(async {
        for ms in AHEAD_MS {
            pause(ms).await;
            if file::fetch().await.is_ok() {
                return;
            }
        }
    });
}

/// Shows a screen as soon as its code is loaded.
pub(super) fn show(screen: Screen) -> View {
    let opening = Rc::new(LazyScreen {
        screen,
        owner: Owner::current().unwrap_or_default(),
        title: title(screen.word()),
        is_here: RwSignal::new(false),
        failure: RwSignal::new(None),
        page: RefCell::default(),
    });
    opening.begin();
    let is_here = opening.is_here;
    switch(
        move || is_here.get(),
        move |is_here| {
            if is_here {
                return opening.page.take().into();
            }
            opening.waiting()
        },
    )
}

/// A screen that is loading.
struct LazyScreen {
    screen: Screen,
    /// The screen's reactive scope.
    owner: Owner,
    /// Placeholder for the screen's title.
    title: El,
    is_here: RwSignal<bool>,
    failure: RwSignal<Option<ApiError>>,
    /// The loaded screen, until it is mounted.
    page: RefCell<Option<View>>,
}

impl LazyScreen {
    /// Starts loading the screen.
    fn begin(self: &Rc<Self>) {
        let opening = Rc::clone(self);
        let task = async move {
            match file::page(opening.screen).await {
                Ok(page) => opening.end(page),
                Err(failure) => opening.failure.set(Some(failure)),
            }
        };
        self.owner.with(|| spawn(task));
    }

    fn end(&self, page: View) {
        self.page.replace(Some(page));
        let has_focus = document().active_element() == Some(self.title.element());
        self.is_here.set(true);
        if has_focus {
            after(0, || {
                focus("main h1");
            });
        }
    }

    fn waiting(self: &Rc<Self>) -> View {
        let opening = Rc::clone(self);
        let failure = self.failure;
        let retry = move || {
            failure.set(None);
            opening.begin();
        };
        el("section")
            .class("screen")
            .testid("opening")
            .child(el("div").class("screen-head").child(self.title.clone()))
            .child(problem(failure, retry))
            .into()
    }
}

fn page(screen: Screen) -> View {
    untrack(|| match screen {
        Screen::Overview => overview::page(),
        Screen::Nodes => nodes::page(),
        Screen::Keys => keys::page(),
        Screen::Locks => locks::page(),
        Screen::Events => events::page(),
        Screen::Lab => lab::page(),
        Screen::Metrics => metrics::page(),
    })
}

/// Entry point of the lazy wasm file. `cargo xtask` splits the linked binary here.
#[cfg(feature = "split")]
mod file {
    use wasm_split_helpers::{SplitLoaderError, wasm_split};

    use crate::{dom::View, model::address::Screen, model::failure::ApiError};

    #[wasm_split(screens, fallible, preload(fetch))]
    pub(super) fn page(screen: Screen) -> Result<View, ApiError> {
        Ok(super::page(screen))
    }

    impl From<SplitLoaderError> for ApiError {
        fn from(_: SplitLoaderError) -> Self {
            Self::NotLoaded
        }
    }
}

#[cfg(not(feature = "split"))]
mod file {
    use std::future::{Ready, ready};

    use crate::{dom::View, model::address::Screen, model::failure::ApiError};

    pub(super) fn page(screen: Screen) -> Ready<Result<View, ApiError>> {
        ready(Ok(super::page(screen)))
    }

    pub(super) fn fetch() -> Ready<Result<(), ApiError>> {
        ready(Ok(()))
    }
}
