//! A resource that is read again at intervals, for data whose changes make no events.

use std::{
    any::Any, future::poll_fn, marker::PhantomData, pin::Pin, rc::Rc, sync::Arc, task::Poll,
};

use leptos::prelude::*;

use crate::{
    browser::{Loaded, is_hidden, monotonic_ms, pause, spawn},
    model::failure::ApiError,
};

/// The usual interval between two reads, milliseconds. It also applies before the first success.
pub(crate) const POLL_MS: u32 = 1_000;
/// The pause after a read that took longer than its interval, milliseconds.
const SHORTEST_PAUSE_MS: u32 = 100;

// The type of the data is erased, because each type of resource adds much code to the page.
type PolledData = Arc<dyn Any + Send + Sync>;
type PolledRead = Pin<Box<dyn Future<Output = Result<(PolledData, u32), ApiError>>>>;

#[derive(Clone, Default)]
struct PollState {
    subject: Option<String>,
    /// The last data that was read, with its interval.
    data: Option<(PolledData, u32)>,
    read_ms: u64,
    failure: Option<ApiError>,
    pause_ms: u32,
}

/// The result of [`use_polled`]. Its getters track. Cheap to copy.
pub(crate) struct Polled<T>(Signal<PollState>, Trigger, PhantomData<T>);

impl<T> Clone for Polled<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Polled<T> {}

/// Calls `read` with `subject` now, and then at intervals while the tab is visible. Reads never
/// overlap. A new subject discards the data, and the end of the component ends a running read.
pub(crate) fn use_polled<T: Send + Sync + 'static>(
    subject: Signal<Option<String>>,
    interval_ms: fn(&T) -> u32,
    read: impl AsyncFn(&str) -> Result<T, ApiError> + 'static,
) -> Polled<T> {
    let (read, again) = (Rc::new(read), Trigger::new());
    let erased = move |subject: String| -> PolledRead {
        let read = Rc::clone(&read);
        Box::pin(async move {
            let data = read(&subject).await?;
            let interval_ms = interval_ms(&data);
            Ok((Arc::new(data) as PolledData, interval_ms))
        })
    };
    Polled(follow(subject, again, Box::new(erased)), again, PhantomData)
}

impl<T: Send + Sync + 'static> Polled<T> {
    /// The last data that was read. It stays while later reads fail.
    pub(crate) fn get(self) -> Option<Arc<T>> {
        self.0.try_get()?.data?.0.downcast().ok()
    }

    /// When that data was requested, on the monotonic clock. So its age is never underestimated.
    pub(crate) fn read_ms(self) -> u64 {
        self.0.get().read_ms
    }

    /// The error of the latest read.
    pub(crate) fn failure(self) -> Option<ApiError> {
        self.0.try_get()?.failure
    }

    /// Reads again without waiting for the interval.
    pub(crate) fn refetch(self) {
        self.1.notify();
    }
}

fn follow(
    subject: Signal<Option<String>>,
    again: Trigger,
    read: Box<dyn Fn(String) -> PolledRead>,
) -> Signal<PollState> {
    let last = StoredValue::new(PollState::default());
    let resource = Loaded::new(move || {
        again.track();
        let (own, began_ms) = (subject.try_get().flatten(), monotonic_ms());
        let mut reading = read(own.clone().unwrap_or_default());
        poll_fn(move |context| {
            let is_wanted = subject.try_get_untracked().as_ref() == Some(&own);
            let Some(mut state) = last.try_get_value().filter(|_| is_wanted) else {
                return Poll::Ready(PollState::default());
            };
            let result = std::task::ready!(reading.as_mut().poll(context));
            if state.subject != own {
                (state.subject, state.data) = (own.clone(), None);
            }
            let keep = |data| (state.data, state.read_ms) = (Some(data), began_ms as u64);
            state.failure = result.map(keep).err();
            let interval_ms = state.data.as_ref().map_or(POLL_MS, |(_, ms)| *ms);
            state.pause_ms = interval_ms.saturating_sub((monotonic_ms() - began_ms) as u32);
            last.set_value(state.clone());
            Poll::Ready(state)
        })
    });
    Effect::new(move || {
        let Some(PollState { pause_ms, .. }) = resource.get() else {
            return;
        };
        spawn(async move {
            pause(pause_ms.max(SHORTEST_PAUSE_MS)).await;
            while is_hidden() {
                pause(POLL_MS).await;
            }
            again.notify();
        });
    });
    Signal::derive(move || {
        let state = resource.get();
        state
            .filter(|it| it.subject == subject.get())
            .unwrap_or_default()
    })
}
