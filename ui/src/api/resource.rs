//! Loaded data that follows changes, has one read in flight, retries, and knows when it is old.

use std::{any::Any, marker::PhantomData, ops::Deref, pin::Pin, rc::Rc, sync::Arc};

use futures::future::{AbortHandle, abortable};
use leptos::prelude::*;

use super::{Health, Live, Login, keys::stream_revision, transfer};
use crate::{
    browser::{TaskScope, monotonic_ms, pause, until_visible},
    model::{failure::ApiError, key_id, load::LoadState, news::LiveEvent, schedule::ReadSchedule},
};

/// The usual interval for data whose changes make no events, milliseconds.
pub(crate) const POLL_INTERVAL_MS: u32 = 1_000;

// The type of the data is erased, because each type of resource adds much code to the page.
type ErasedData = Arc<dyn Any + Send + Sync>;
type ErasedRead = Pin<Box<dyn Future<Output = Result<ErasedData, ApiError>>>>;
type ReadFunction = Rc<dyn Fn(String, Option<ErasedData>) -> ErasedRead>;
type IntervalFunction = Box<dyn Fn(Option<&ErasedData>) -> u32>;

/// Data of type `T`, which is kept current until the current owner is cleaned up. Cheap to copy.
pub(crate) struct LiveResource<T>(Loader, PhantomData<T>);

impl<T> Clone for LiveResource<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for LiveResource<T> {}

impl<T> Deref for LiveResource<T> {
    type Target = Loader;

    fn deref(&self) -> &Loader {
        &self.0
    }
}

impl<T: Send + Sync + 'static> LiveResource<T> {
    /// Calls `read` with the subject, and with its own last result for that subject. Another subject
    /// ends a running read and discards the data. Signals that `read` uses are not tracked.
    pub(crate) fn new(
        subject: Signal<String>,
        read: impl AsyncFn(&str, Option<&T>) -> Result<T, ApiError> + 'static,
    ) -> Self {
        let read = Rc::new(read);
        let erased = move |subject: String, last: Option<ErasedData>| -> ErasedRead {
            let read = Rc::clone(&read);
            Box::pin(async move {
                let data = read(&subject, last.as_ref().and_then(|it| it.downcast_ref())).await?;
                Ok(Arc::new(data) as ErasedData)
            })
        };
        Self(Loader::start(subject, Rc::new(erased)), PhantomData)
    }

    /// As [`Self::new`], for a subject that never changes.
    pub(crate) fn of(
        subject: String,
        read: impl AsyncFn(&str, Option<&T>) -> Result<T, ApiError> + 'static,
    ) -> Self {
        Self::new(Signal::stored(subject), read)
    }

    /// Reads again after an event that `matters`, and after lost events.
    pub(crate) fn on_events(self, matters: impl Fn(&LiveEvent) -> bool + 'static) -> Self {
        self.0.follow_events(Box::new(matters));
        self
    }

    /// Reads again after a change of a key in a folder.
    pub(crate) fn on_folder(self, folder: String) -> Self {
        self.0.follow_folder(folder);
        self
    }

    /// Reads again after a change of a signal that `track` reads.
    pub(crate) fn on_signal(self, track: impl Fn() + 'static) -> Self {
        self.0.follow_signal(Box::new(track));
        self
    }

    /// Reads again at intervals, which may depend on the data.
    pub(crate) fn every(self, interval_ms: fn(Option<&T>) -> u32) -> Self {
        let erased: IntervalFunction =
            Box::new(move |data| interval_ms(data.and_then(|it| it.downcast_ref())));
        self.0.state.write_value().interval_ms = Some(erased);
        self
    }

    /// Follows changes more closely than once a second.
    pub(crate) fn with_pause(self, shortest_ms: u32) -> Self {
        self.0.state.write_value().schedule.shortest_pause_ms = shortest_ms.into();
        self
    }

    /// The last data that was read. It stays while later reads fail for a temporary reason.
    pub(crate) fn get(self) -> Option<Arc<T>> {
        self.0.data.try_get()??.0.downcast().ok()
    }

    /// Reads from the data; the default while there is none.
    pub(crate) fn look<R: Default>(self, look: impl FnOnce(&T) -> R) -> R {
        self.get().map(|data| look(&data)).unwrap_or_default()
    }
}

/// The part of a [`LiveResource`] that does not depend on the type of its data. Its getters track.
/// After its owner was cleaned up, it has no data and does nothing.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Loader {
    state: StoredValue<LoaderState, LocalStorage>,
    /// The data, and when it was requested.
    data: RwSignal<Option<(ErasedData, u64)>>,
    failure: RwSignal<Option<ApiError>>,
    scope: TaskScope,
    live: Live,
    is_stale: Memo<bool>,
}

struct LoaderState {
    read: ReadFunction,
    interval_ms: Option<IntervalFunction>,
    follows_events: bool,
    subject: Option<String>,
    schedule: ReadSchedule,
    task: Option<ReadTask>,
}

/// The task that waits for the next read, or runs it. Dropping this ends the task and its request.
struct ReadTask(AbortHandle);

impl Drop for ReadTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Loader {
    fn start(subject: Signal<String>, read: ReadFunction) -> Self {
        let loader = Self {
            state: StoredValue::new_local(LoaderState {
                read,
                interval_ms: None,
                follows_events: false,
                subject: None,
                schedule: ReadSchedule::default(),
                task: None,
            }),
            data: RwSignal::new(None),
            failure: RwSignal::new(None),
            scope: TaskScope::current(),
            live: Live::from_context(),
            is_stale: Health::from_context().is_stale,
        };
        let subject = Memo::new(move |_| subject.get());
        Effect::new(move || {
            Login::of_tab().token.track();
            let subject = subject.get();
            let last = loader.state.write_value().subject.replace(subject.clone());
            if last.is_some_and(|last| last != subject) {
                loader.data.set(None);
                loader.failure.set(None);
            }
            loader.refetch();
        });
        loader
    }

    fn follow_events(self, matters: Box<dyn Fn(&LiveEvent) -> bool>) {
        self.state.write_value().follows_events = true;
        self.live.on_news(move |news| {
            let is_gap = |event: &LiveEvent| matches!(event, LiveEvent::Gap { .. });
            if news.iter().any(|event| is_gap(event) || matters(event)) {
                self.outdate();
            }
        });
    }

    fn follow_folder(self, folder: String) {
        self.follow_events(Box::new(move |event| {
            let id = event.key_id();
            id.is_some_and(|id| key_id::text(&id).starts_with(&folder))
        }));
    }

    fn follow_signal(self, track: Box<dyn Fn()>) {
        Effect::new(move |earlier: Option<()>| {
            track();
            if earlier.is_some() {
                self.outdate();
            }
        });
    }

    /// Reads again at once, in place of a running read.
    pub(crate) fn refetch(self) {
        self.schedule(&|schedule| {
            schedule.restart(monotonic_ms());
            true
        });
    }

    /// Reads again after the running read and its pause.
    pub(crate) fn outdate(self) {
        self.schedule(&|schedule| schedule.outdate(monotonic_ms()));
    }

    /// Changes the schedule, and starts the task for the next read if `change` returns true.
    fn schedule(self, change: &dyn Fn(&mut ReadSchedule) -> bool) {
        let Some(mut state) = self.state.try_write_value() else {
            return;
        };
        if change(&mut state.schedule)
            && state.subject.is_some()
            && let Some(due_ms) = state.schedule.due_ms()
        {
            let (task, handle) = abortable(self.read_at(due_ms));
            state.task = Some(ReadTask(handle));
            self.scope.spawn(async move { _ = task.await });
        }
    }

    async fn read_at(self, due_ms: f64) -> Option<()> {
        if due_ms > monotonic_ms() {
            pause((due_ms - monotonic_ms()) as u32).await;
        }
        until_visible().await;
        // A change between this read and the start of the stream would never be noticed.
        let needs_stream = self
            .state
            .try_with_value(|it| it.follows_events && it.interval_ms.is_none())?;
        let is_too_early = needs_stream && stream_revision().await.is_err();
        let (began_ms, last) = (monotonic_ms(), self.data.try_get_untracked()?);
        let reading = self.state.try_update_value(|state| {
            state.schedule.begin(began_ms);
            if is_too_early {
                state.schedule.outdate(began_ms);
            }
            let subject = state.subject.clone().unwrap_or_default();
            (state.read)(subject, last.map(|it| it.0))
        })?;
        let (result, cost) = transfer::with_cost(reading).await;
        let must_retry = result.as_ref().is_err_and(ApiError::is_temporary);
        let failure = result.as_ref().err().cloned();
        if self.failure.try_get_untracked()? != failure {
            self.failure.set(failure);
        }
        // After a final refusal the data is not valid: it is gone, or the token may not read it.
        if result.is_ok() || (!must_retry && self.data.read_untracked().is_some()) {
            self.data.set(result.ok().map(|it| (it, began_ms as u64)));
        }
        let data = self.data.get_untracked().map(|it| it.0);
        let interval_ms = self
            .state
            .try_with_value(|state| Some(state.interval_ms.as_ref()?(data.as_ref())))?;
        self.schedule(&|schedule| {
            schedule.end(monotonic_ms(), cost, must_retry, interval_ms);
            true
        });
        Some(())
    }

    pub(crate) fn has_data(self) -> bool {
        self.data.try_with(Option::is_some) == Some(true)
    }

    /// When the data was requested, on the monotonic clock. So its age is never underestimated.
    pub(crate) fn read_ms(self) -> u64 {
        self.data.try_get().flatten().map_or(0, |it| it.1)
    }

    /// The error of the latest read.
    pub(crate) fn failure(self) -> Option<ApiError> {
        self.failure.try_get()?
    }

    /// Returns true while there is data that has been outdated for some seconds.
    pub(crate) fn is_late(self) -> bool {
        self.live.now.track();
        let is_late = |state: &LoaderState| state.schedule.is_late(monotonic_ms());
        self.has_data() && self.state.try_with_value(is_late) == Some(true)
    }

    /// What the page knows about the data. The caller adds [`LoadState::or_empty`].
    pub(crate) fn state(self) -> LoadState {
        let state = LoadState::of(self.has_data(), self.failure().as_ref());
        state.or_old(self.is_stale.get() || self.is_late())
    }
}
