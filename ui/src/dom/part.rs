//! Reactive scopes ("parts" of the page), and tasks that are cancelled with their scope.

use std::{
    collections::BTreeMap,
    future::{Future, poll_fn},
    pin::Pin,
    task::Poll,
};

use leptos::{
    prelude::{
        IsDisposed, LocalStorage, Owner, StoredValue, UpdateValue, provide_context, use_context,
    },
    reactive::{computed::ScopedFuture, owner::WeakOwner},
};

/// A handle for re-entering a reactive scope. Timer and event stream callbacks start outside any
/// scope.
#[derive(Clone)]
pub(crate) struct PageScope(Option<WeakOwner>);

impl PageScope {
    /// The current scope. Outside any scope, returns a handle that never expires.
    pub(crate) fn from_context() -> Self {
        Self(Owner::current().map(|owner| owner.downgrade()))
    }

    /// Calls `run` in this scope, with its contexts and lifetime. Does nothing if the scope is
    /// gone.
    pub(crate) fn act(&self, run: impl FnOnce()) {
        match self.0.as_ref().map(WeakOwner::upgrade) {
            Some(Some(owner)) => owner.with(run),
            Some(None) => {}
            None => run(),
        }
    }
}

/// A boxed local future.
pub(crate) type LocalTask = Pin<Box<dyn Future<Output = ()>>>;

/// Runs a task until it completes or the current scope ends. Outside any scope, acts like
/// [`spawn_apart`].
pub(crate) fn spawn(task: impl Future<Output = ()> + 'static) {
    spawn_boxed(Box::pin(task));
}

fn spawn_boxed(task: LocalTask) {
    let Some(part) = Owner::current() else {
        spawn_apart(task);
        return;
    };
    let tasks = Tasks::of(&part);
    let number = tasks.keep(Box::pin(ScopedFuture::new(task)));
    spawn_apart(poll_fn(move |context| {
        // Take the task out while polling: it may spawn other tasks or dispose of its own scope.
        let Some(mut task) = tasks.take(number) else {
            return Poll::Ready(());
        };
        if task.as_mut().poll(context).is_ready() || !tasks.put_back(number, task) {
            return Poll::Ready(());
        }
        Poll::Pending
    }));
}

/// Spawns a detached task, which no reactive scope cancels.
pub(crate) fn spawn_apart(task: impl Future<Output = ()> + 'static) {
    let task: LocalTask = Box::pin(task);
    leptos::task::spawn_local(task);
}

/// The running tasks of one scope, dropped with it. Finished tasks are removed, so long-lived
/// scopes do not leak.
#[derive(Debug, Clone, Copy)]
struct Tasks {
    /// Distinguishes this scope from its ancestors, whose contexts it inherits.
    part: usize,
    running: StoredValue<TaskTable, LocalStorage>,
}

#[derive(Default)]
struct TaskTable {
    last: u64,
    tasks: BTreeMap<u64, LocalTask>,
}

impl Tasks {
    /// Returns the tasks of `part`, which must be the current scope.
    fn of(part: &Owner) -> Self {
        let part = part.debug_id();
        let known = use_context::<Self>();
        // An effect's scope is cleaned up before each run but keeps its contexts, so the task table
        // found here may already be disposed.
        let known = known.filter(|tasks| tasks.part == part && !tasks.running.is_disposed());
        known.unwrap_or_else(|| {
            let running = StoredValue::new_local(TaskTable::default());
            let tasks = Self { part, running };
            provide_context(tasks);
            tasks
        })
    }

    fn keep(self, task: LocalTask) -> u64 {
        let number = self.running.try_update_value(|running| {
            running.last += 1;
            running.tasks.insert(running.last, task);
            running.last
        });
        number.unwrap_or(0)
    }

    /// Takes a task out for polling; `None` if the scope has ended.
    fn take(self, number: u64) -> Option<LocalTask> {
        self.running
            .try_update_value(|running| running.tasks.remove(&number))?
    }

    /// Stores a task after polling. Drops it and returns false if the scope has ended.
    fn put_back(self, number: u64, task: LocalTask) -> bool {
        self.running
            .try_update_value(|running| running.tasks.insert(number, task))
            .is_some()
    }
}
