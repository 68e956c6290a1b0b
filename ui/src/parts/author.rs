//! Asks once, before this browser's first write, for the name under which its changes appear.

use std::sync::Arc;

use leptos::prelude::*;

use super::{Button, Dialog, Field, Line};
use crate::{
    api::{Login, write::USER_NAME},
    browser::{TaskScope, store, stored},
};

type UnsignedWrite = Arc<dyn Fn() + Send + Sync>;

thread_local! {
    /// The write that waits for the name.
    static WAITING: ArcRwSignal<Option<(TaskScope, UnsignedWrite)>> = ArcRwSignal::new(None);
}

/// Calls `write` once the user has given or declined a name, unless `scope` has ended by then. A
/// token has its own name.
pub(crate) fn signed(scope: TaskScope, write: UnsignedWrite) {
    if stored(USER_NAME).is_none() && untrack(|| Login::of_tab().name()).is_none() {
        WAITING.with(|it| it.set(Some((scope, write))));
    } else {
        write();
    }
}

/// The dialog, while a write waits for the name.
pub(super) fn question() -> Option<AnyView> {
    let (scope, write) = WAITING.with(Get::get)?;
    let (name, close) = (RwSignal::new(String::new()), || {
        WAITING.with(|it| it.set(None))
    });
    let submit = move |event: web_sys::SubmitEvent| {
        event.prevent_default();
        store(USER_NAME, name.get_untracked().trim());
        close();
        scope.run(&mut || write());
    };
    let dialog = view! {
        <Dialog label="Your name" on_close=close>
            <form novalidate on:submit=submit>
                <h2>"Who is making this change?"</h2>
                <Field label="Your name (optional)" testid="user-name" autofocus=true value=name />
                <Line class="quiet" text="History and Events show it beside your changes. This browser asks only once." />
                <div class="dialog-actions">
                    <Button label="Cancel" on_click=close />
                    <Button label="Continue" class="primary" testid="user-name-save" writes=true />
                </div>
            </form>
        </Dialog>
    };
    Some(dialog.into_any())
}
