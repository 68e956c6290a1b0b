//! Tasks and timers that end with the component that started them.

use std::{future::poll_fn, pin::Pin, rc::Rc, task::Poll};

use gloo_timers::future::TimeoutFuture;
use leptos::{prelude::*, reactive::owner::WeakOwner};
use leptos_use_interval_fn::use_interval_fn;

const VISIBILITY_INTERVAL_MS: u32 = 250;

/// A boxed local future.
type LocalTask = Pin<Box<dyn Future<Output = ()>>>;

/// A handle to an owner, for work that starts outside it. Unlike Leptos' scoped futures, the handle
/// does not keep the owner alive, so a polling task ends when its row or screen is removed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TaskScope(StoredValue<Option<WeakOwner>>);

impl TaskScope {
    /// The current owner. Outside any owner, the handle never expires.
    pub(crate) fn current() -> Self {
        Self(StoredValue::new(
            Owner::current().map(|owner| owner.downgrade()),
        ))
    }

    /// Calls `run` with the owner's contexts and lifetime, unless the owner was cleaned up.
    pub(crate) fn run(self, run: &mut dyn FnMut()) {
        match self
            .0
            .try_get_value()
            .map(|owner| owner.map(|it| it.upgrade()))
        {
            Some(Some(Some(owner))) => owner.with(run),
            Some(None) => run(),
            _ => {}
        }
    }

    /// Runs a task until it completes or the owner is cleaned up.
    pub(crate) fn spawn(self, task: impl Future<Output = ()> + 'static) {
        self.spawn_boxed(Box::pin(task), false);
    }

    fn spawn_boxed(self, mut task: LocalTask, is_own: bool) {
        spawn_apart(poll_fn(move |context| {
            let mut polled = Poll::Ready(());
            self.run(&mut || polled = task.as_mut().poll(context));
            if is_own && polled.is_ready() {
                self.0.dispose();
            }
            polled
        }));
    }
}

/// Runs a task until it completes or the current owner is cleaned up.
pub(crate) fn spawn(task: impl Future<Output = ()> + 'static) {
    TaskScope::current().spawn_boxed(Box::pin(task), true);
}

/// Runs a task to its end, whatever becomes of the current owner.
pub(crate) fn spawn_apart(task: impl Future<Output = ()> + 'static) {
    let task: LocalTask = Box::pin(task);
    leptos::task::spawn_local(task);
}

/// Sleeps for `ms` milliseconds.
pub(crate) fn pause(ms: u32) -> TimeoutFuture {
    TimeoutFuture::new(ms)
}

/// Waits while the tab is hidden.
pub(crate) async fn until_visible() {
    while super::is_hidden() {
        pause(VISIBILITY_INTERVAL_MS).await;
    }
}

/// Calls `run` once after `ms`, unless the current owner is cleaned up first.
pub(crate) fn after(ms: u32, run: impl FnOnce() + 'static) {
    let run: Box<dyn FnOnce()> = Box::new(run);
    after_boxed(ms, run);
}

fn after_boxed(ms: u32, run: Box<dyn FnOnce()>) {
    spawn(async move {
        pause(ms).await;
        run();
    });
}

/// Calls `run` periodically until the current owner is cleaned up.
pub(crate) fn every(ms: u64, run: impl Fn() + 'static) {
    every_boxed(ms, Rc::new(run));
}

fn every_boxed(ms: u64, run: Rc<dyn Fn()>) {
    let scope = TaskScope::current();
    use_interval_fn(move || scope.run(&mut || run()), ms);
}
