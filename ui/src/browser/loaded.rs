//! Data that is loaded again whenever its inputs change.
#![expect(clippy::disallowed_types, reason = "this is the wrapper")]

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
        let value = RwSignal::new(None);
        // Boxed, because each type of resource adds much code to the page.
        let load: Box<dyn Fn() -> LocalTask> = Box::new(move || {
            let loading = load();
            Box::pin(async move {
                value.try_set(Some(loading.await));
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
