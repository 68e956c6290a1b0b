//! Data that is loaded again whenever its inputs change.
#![expect(clippy::disallowed_types, reason = "this is the wrapper")]

use std::{future::poll_fn, pin::pin, rc::Rc};

use leptos::prelude::*;

use super::LocalTask;

/// A [`LocalResource`] whose readers subscribe to a signal instead. Cheap to copy.
///
/// In `reactive_graph` 0.2.16, a subscriber's `update_if_necessary` clears the resource's dirty flag.
/// An input that changes during a load would then never be loaded.
pub(crate) struct Loaded<T> {
    value: RwSignal<Option<T>>,
    loader: LocalResource<()>,
}

impl<T> Clone for Loaded<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Loaded<T> {}

impl<T: Clone + Send + Sync + 'static> Loaded<T> {
    /// Calls `load` now, and after a signal that it reads has changed. Loads never overlap.
    pub(crate) fn new<F: Future<Output = T> + 'static>(load: impl Fn() -> F + 'static) -> Self {
        let (value, load) = (RwSignal::new(None), Rc::new(load));
        // Boxed, because each type of resource adds much code to the page.
        let load: Box<dyn Fn() -> LocalTask> = Box::new(move || {
            let load = Rc::clone(&load);
            Box::pin(async move {
                // A memo that the resource itself recomputes does not mark it dirty. So the inputs are read
                // only once the task runs, and the rest is untracked.
                if !value.is_disposed() {
                    let mut loading = pin!(load());
                    let loaded =
                        poll_fn(|context| untrack(|| loading.as_mut().poll(context))).await;
                    value.try_set(Some(loaded));
                }
            })
        });
        let loader = LocalResource::new(load);
        Self { value, loader }
    }

    /// The result of the last finished load, with reactive tracking.
    pub(crate) fn get(self) -> Option<T> {
        self.value.try_get().flatten()
    }

    pub(crate) fn refetch(self) {
        self.loader.refetch();
    }
}
