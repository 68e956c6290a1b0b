//! Resources that are read again when a key of their folders changes.

use std::{any::Any, marker::PhantomData, pin::Pin, rc::Rc, sync::Arc};

use leptos::prelude::*;

use crate::{
    api::{Live, Login},
    browser::{Loaded, every, is_hidden, monotonic_ms},
    model::{
        failure::{ApiError, UserMessage},
        key_id,
        news::LiveEvent,
    },
    parts::{Line, ProblemBox},
};

/// The pause after a read is at least this long, in milliseconds, and a multiple of the read's
/// duration. So a large, busy folder takes a small share of the node's time.
const PAUSE_MS: f64 = 1_000.0;
const PAUSE_FACTOR: f64 = 5.0;
const LONGEST_PAUSE_MS: f64 = 30_000.0;
const CHECK_MS: u64 = 200;

// The type of the data is erased, because each type of resource adds much code to the page.
type ErasedData = Arc<dyn Any + Send + Sync>;
type ErasedRead = Pin<Box<dyn Future<Output = Result<ErasedData, ApiError>>>>;
type ErasedResource = Loaded<(Option<ErasedData>, UserMessage)>;

/// The last data that was read, and the error of the latest read. Cheap to copy.
pub(super) struct FolderResource<T>(ErasedResource, PhantomData<T>);

impl<T> Clone for FolderResource<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for FolderResource<T> {}

impl<T: Send + Sync + 'static> FolderResource<T> {
    /// Follows `folders`, of which there is at least one. `read` gets the first, and its own last result.
    pub(super) fn new(
        folders: Vec<String>,
        read: impl AsyncFn(&str, Option<&T>) -> Result<T, ApiError> + 'static,
    ) -> Self {
        let read = Rc::new(read);
        let erased = move |folder: String, last: Option<ErasedData>| -> ErasedRead {
            let read = Rc::clone(&read);
            Box::pin(async move {
                let data = read(&folder, last.as_ref().and_then(|it| it.downcast_ref())).await?;
                Ok(Arc::new(data) as ErasedData)
            })
        };
        Self(follow(folders, Box::new(erased)), PhantomData)
    }

    pub(super) fn get(self) -> Option<Arc<T>> {
        self.0.get()?.0?.downcast().ok()
    }

    /// Reads from the data; the default while there is none.
    pub(super) fn look<R: Default>(self, look: impl FnOnce(&T) -> R) -> R {
        self.get().map(|data| look(&data)).unwrap_or_default()
    }

    /// Shows that the data is being loaded, or why it could not be.
    pub(super) fn status(self) -> AnyView {
        status(self.0, self.0)
    }

    /// As [`Self::status`], with one message for two resources.
    pub(super) fn status_with<U>(self, other: FolderResource<U>) -> AnyView {
        status(self.0, other.0)
    }
}

fn follow(
    folders: Vec<String>,
    read: Box<dyn Fn(String, Option<ErasedData>) -> ErasedRead>,
) -> ErasedResource {
    let (is_outdated, due_ms, last) = (
        StoredValue::new(false),
        StoredValue::new(0.0),
        StoredValue::new(None),
    );
    let folder = folders[0].clone();
    let resource = Loaded::new(move || {
        Login::of_tab().token.track();
        is_outdated.set_value(false);
        due_ms.set_value(f64::INFINITY);
        let (began_ms, reading) = (
            monotonic_ms(),
            read(folder.clone(), last.try_get_value().flatten()),
        );
        async move {
            let error = reading.await.map(|data| last.set_value(Some(data))).err();
            let now_ms = monotonic_ms();
            due_ms.set_value(
                now_ms + ((now_ms - began_ms) * PAUSE_FACTOR).clamp(PAUSE_MS, LONGEST_PAUSE_MS),
            );
            if let Some(
                ApiError::Unreachable(_)
                | ApiError::TimedOut(_)
                | ApiError::Refused {
                    status: 429 | 500..,
                    ..
                },
            ) = error
            {
                is_outdated.set_value(true);
            } else if error.is_some() {
                // The data is no longer valid: the history is gone, or the token may not read it.
                last.set_value(None);
            }
            (
                last.try_get_value().flatten(),
                error.as_ref().map(message).unwrap_or_default(),
            )
        }
    });
    Live::from_context().on_news(move |news| {
        let matters = |event: &LiveEvent| match event.key_id() {
            Some(id) => folders
                .iter()
                .any(|it| key_id::text(&id).starts_with(it.as_str())),
            None => matches!(event, LiveEvent::Gap { .. }),
        };
        if news.iter().any(matters) {
            is_outdated.set_value(true);
        }
    });
    every(CHECK_MS, move || {
        if is_outdated.get_value() && monotonic_ms() >= due_ms.get_value() && !is_hidden() {
            resource.refetch();
        }
    });
    resource
}

fn message(error: &ApiError) -> UserMessage {
    if error.code() == Some(conclave_shared::ErrorCode::RevisionGone) {
        error
            .message()
            .prefixed("This point is not in the history: ")
            .suffixed(".")
    } else {
        error.message()
    }
}

fn status(first: ErasedResource, second: ErasedResource) -> AnyView {
    let failure = |resource: ErasedResource| resource.get().filter(|(_, why)| !why.is_empty());
    let problem = move || match failure(first)
        .or_else(|| failure(second))
        .unwrap_or_default()
    {
        (Some(_), why) => why.prefixed("This may be out of date. "),
        (None, why) => why,
    };
    view! {
        <Line class="waiting" text=move || if first.get().is_none() { "Loading…" } else { "" } />
        <ProblemBox testid="folder-problem" text=problem retry=move || { first.refetch(); second.refetch(); } />
    }
    .into_any()
}
