//! What can be done with a whole folder: export, import, copy, rename and delete.

use conclave_shared::{api::access::Permission, plan::Plan};
use leptos::prelude::*;
use web_sys::SubmitEvent;

use super::{OpenFolder, import};
use crate::{
    api::{
        Login, folders,
        plans::{PlanJob, read_folder},
    },
    browser::{TaskScope, after, download},
    model::folder::names,
    parts::{Button, Dialog, Field, Line, ProblemBox},
};

const IMPORT: &str = "Import";
const COPY: &str = "Copy";
const RENAME: &str = "Rename";

/// The content of a dialog that leads to the preview.
pub(super) struct PlanForm {
    pub(super) title: String,
    pub(super) fields: AnyView,
    /// The reason why there is no plan yet, which may be empty.
    pub(super) problem: Signal<Option<String>>,
    pub(super) job: Box<dyn Fn() -> Option<PlanJob> + Send>,
}

pub(super) fn toolbar(folder: OpenFolder, is_empty: Signal<bool>) -> AnyView {
    let (open, problem, is_exporting) = (
        RwSignal::new(""),
        RwSignal::new(String::new()),
        RwSignal::new(false),
    );
    let scope = TaskScope::current();
    let export = move || {
        if is_exporting.get_untracked() {
            return;
        }
        is_exporting.set(true);
        problem.set(String::new());
        scope.spawn(async move {
            let prefix = folder.prefix();
            match folders::export(&prefix).await {
                Ok(bytes) => download(
                    &format!(
                        "{:.100}export.jsonl",
                        prefix.trim_start_matches('/').replace('/', "-")
                    ),
                    &bytes,
                ),
                Err(why) => problem.set(format!("Not exported. {why}")),
            }
            is_exporting.set(false);
        });
    };
    let (hidden, off) = (
        Signal::derive(move || is_empty.get() || folder.prefix().is_empty()),
        folder.denied,
    );
    let read_only =
        || Login::of_tab().lacks_any(|it| matches!(it, Permission::Write(_)), "write:PREFIX");
    let shown = move || {
        let verb = open.get();
        untrack(|| match verb {
            "" => ().into_any(),
            IMPORT => dialog(folder, open, import::form(folder)),
            _ => dialog(folder, open, copy_form(folder, verb)),
        })
    };
    view! {
        <div class="toolbar">
            <Button icon="download" label=move || if is_exporting.get() { "Exporting…" } else { "Export" } testid="folder-export" hidden=is_empty on_click=export />
            <Button icon="upload" label="Import…" testid="folder-import" writes=true off on_click=move || open.set(IMPORT) />
            <Button label="Copy…" testid="folder-copy" writes=true off=read_only hidden on_click=move || open.set(COPY) />
            <Button label="Rename…" testid="folder-rename" writes=true off hidden on_click=move || open.set(RENAME) />
            <Button class="danger-button" label="Delete…" testid="folder-erase" writes=true off hidden on_click=move || folder.plans.open(PlanJob::delete(&folder.prefix())) />
        </div>
        <ProblemBox testid="folder-problem" text=problem />
        {shown}
    }
    .into_any()
}

fn dialog(folder: OpenFolder, open: RwSignal<&'static str>, form: PlanForm) -> AnyView {
    let PlanForm {
        title,
        fields,
        problem,
        job,
    } = form;
    let submit = move |event: SubmitEvent| {
        event.prevent_default();
        folder.scope.run(&mut || {
            if problem.get_untracked().is_none()
                && let Some(job) = job()
            {
                open.set("");
                // This dialog first returns the focus to its button, and the preview later does too.
                after(0, move || folder.plans.open(job));
            }
        });
    };
    view! {
        <Dialog label=open.get_untracked() on_close=move || open.set("")>
            <form on:submit=submit>
                <h2>{title}</h2>
                {fields}
                <ProblemBox testid="form-problem" text=move || problem.get().unwrap_or_default() />
                <div class="dialog-actions">
                    <Button label="Cancel" on_click=move || open.set("") />
                    <Button class="primary" label="Preview" testid="folder-preview" off=problem />
                </div>
            </form>
        </Dialog>
    }
    .into_any()
}

fn copy_form(folder: OpenFolder, verb: &'static str) -> PlanForm {
    let (typed, moves) = (RwSignal::new(String::new()), verb == RENAME);
    let target = move || names::completed(typed.read().trim(), &folder.prefix());
    let title = move || format!("{verb} {}", names::shown(&folder.prefix()));
    let problem = Signal::derive(move || {
        let target = target();
        let unfit = if target.is_empty() {
            Some("")
        } else {
            names::why_no_pair(&folder.prefix(), &target)
        };
        unfit
            .map(str::to_owned)
            .or_else(|| Login::of_tab().lacks(Permission::Write(&target)))
    });
    let job = move || {
        let (from, to, shown_next) = (folder.prefix(), target(), target());
        let job = PlanJob::planned(
            format!("{} to {}", title(), names::shown(&to)),
            verb,
            move || {
                let (from, to) = (from.clone(), to.clone());
                async move {
                    let (sources, targets) = (
                        read_folder(&from, None).await?.0,
                        read_folder(&to, None).await?.0,
                    );
                    Ok(Plan::copy(
                        sources,
                        targets,
                        |key| names::moved(key, &from, &to),
                        moves,
                    ))
                }
            },
        );
        Some(if moves {
            job.on_done(move || folder.go(&shown_next))
        } else {
            job
        })
    };
    let fields = view! {
        <Field label="To folder (whole path)" testid="folder-target" value=typed autofocus=true />
        <Line class="hint" text="Keys of the same name in that folder are overwritten. The preview lists them." />
    };
    PlanForm {
        title: title(),
        fields: fields.into_any(),
        problem,
        job: Box::new(job),
    }
}
