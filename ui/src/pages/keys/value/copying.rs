//! Copies or renames one key, through the preview.

use conclave_shared::{
    api::access::Permission,
    plan::{Plan, is_reserved},
};
use leptos::prelude::*;

use super::editors::KeyEditor;
use crate::{
    api::{
        Login,
        plans::{PlanJob, read_keys},
    },
    browser::TaskScope,
    model::{
        folder::names::RESERVED,
        key_id,
        keys::name::{name_doubt, name_problem},
    },
    pages::keys::plan_form::{COPY, PlanForm, RENAME, dialog},
    parts::{Button, Field, Line, ViewState},
};

/// The buttons that set `open` to the verb of a [`CopyDialog`].
#[component]
pub(super) fn CopyButtons(work: KeyEditor, open: RwSignal<&'static str>) -> impl IntoView {
    let hidden = Signal::derive(move || work.state.read().opened().is_none());
    let unfit = move || {
        let state = work.state.read();
        let is_temporary = state
            .opened()
            .is_some_and(|it| it.ttl_ms.is_some() || it.lease.is_some());
        let why = is_temporary.then_some("A key with a TTL or lease belongs to a running program.");
        why.or(state
            .draft
            .as_ref()
            .map(|_| "Save or discard your changes first."))
            .map(str::to_owned)
    };
    let read_only =
        || Login::of_tab().lacks_any(|it| matches!(it, Permission::Write(_)), "write:PREFIX");
    view! {
        <Button label="Copy to…" testid="key-copy" hidden writes=true off=move || read_only().or_else(unfit) on_click=move || open.set(COPY) />
        <Button label="Rename…" testid="key-rename" hidden writes=true off=move || work.write_off().or_else(unfit) on_click=move || open.set(RENAME) />
    }.into_any()
}

#[component]
pub(super) fn CopyDialog(work: KeyEditor, open: RwSignal<&'static str>) -> impl IntoView {
    let scope = TaskScope::current();
    move || match open.get() {
        "" => ().into_any(),
        verb => untrack(|| dialog(scope, open, form(work.key(), verb))),
    }
}

fn form(from: String, verb: &'static str) -> PlanForm {
    let (route, typed) = (
        ViewState::from_context(),
        RwSignal::new(key_id::text(&from).to_owned()),
    );
    let (title, own) = (format!("{verb} {}", key_id::label(&from)), from.clone());
    let problem = Signal::derive(move || match typed.get() {
        name if key_id::of(name.as_bytes()) == own => Some(String::new()),
        name if is_reserved(name.as_bytes()) || is_reserved(own.as_bytes()) => {
            Some(RESERVED.to_owned())
        }
        name => name_problem(&name).or_else(|| Login::of_tab().lacks(Permission::Write(&name))),
    });
    let job = move || {
        let to = key_id::of(typed.read_untracked().as_bytes());
        let title = format!("{verb} {} to {}", key_id::label(&from), key_id::label(&to));
        let ids = [from.clone(), to.clone()];
        let plan = move || {
            let ids = ids.clone();
            async move {
                let (source, target) = (read_keys(&ids[..1]).await?, read_keys(&ids[1..]).await?);
                Ok(Plan::copy(
                    source,
                    target,
                    |_| key_id::bytes(&ids[1]).into_owned(),
                    verb == RENAME,
                ))
            }
        };
        Some(
            PlanJob::planned(title, verb, plan)
                .source(&from)
                .on_done(move || route.open("key", Some(&to))),
        )
    };
    let fields = view! {
        <Field label="New name (whole path)" testid="key-target" value=typed autofocus=true />
        <Line class="warn" text=move || name_doubt(&typed.read()).unwrap_or_default() />
        <Line class="hint" text="If a key of that name exists, the preview shows what is overwritten." />
    };
    PlanForm {
        title,
        fields: fields.into_any(),
        problem,
        job: Box::new(job),
    }
}
