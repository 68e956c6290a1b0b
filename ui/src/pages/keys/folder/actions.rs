//! What can be done with a whole folder: export, import, copy, rename and delete.

use std::collections::BTreeSet;

use conclave_shared::{api::access::Permission, plan::Plan};
use leptos::prelude::*;

use super::{OpenFolder, differences::ChosenKeys, import};
use crate::{
    api::{
        Login, folders,
        plans::{PlanJob, read_folder},
    },
    browser::{TaskScope, download},
    model::{failure::UserMessage, folder::names, plan::counted},
    pages::keys::plan_form::{COPY, PlanForm, RENAME, dialog},
    parts::{Button, Field, Line, ProblemBox},
};

const IMPORT: &str = "Import";

fn export_button(
    folder: OpenFolder,
    chosen: ChosenKeys,
    hidden: Signal<bool>,
    problem: RwSignal<UserMessage>,
) -> AnyView {
    let (scope, is_exporting) = (TaskScope::current(), RwSignal::new(false));
    let export = move || {
        if is_exporting.get_untracked() {
            return;
        }
        is_exporting.set(true);
        problem.set(UserMessage::default());
        scope.spawn(async move {
            let prefix = folder.prefix();
            match folders::export(&prefix, &chosen.get_untracked()).await {
                Ok(bytes) => download(&(names::export_stem(&prefix) + ".jsonl"), &bytes),
                Err(why) => problem.set(why.message().prefixed("Not exported. ")),
            }
            is_exporting.set(false);
        });
    };
    let label = move || match chosen.read().len() as u64 {
        _ if is_exporting.get() => "Exporting…".to_owned(),
        0 => "Export".to_owned(),
        keys => format!("Export {}", counted(keys)),
    };
    view! { <Button icon="download" label testid="folder-export" hidden on_click=export /> }
        .into_any()
}

fn delete_chosen(chosen: ChosenKeys) -> PlanJob {
    let ids = Vec::from_iter(chosen.get_untracked());
    PlanJob::delete_chosen(ids).on_done(move || chosen.update(BTreeSet::clear))
}

/// While keys are chosen, the buttons are for those.
pub(super) fn toolbar(folder: OpenFolder, is_empty: Signal<bool>, chosen: ChosenKeys) -> AnyView {
    let open = RwSignal::new("");
    let problem = RwSignal::new(UserMessage::default());
    let is_whole = move || chosen.read().is_empty();
    let (hidden, off) = (
        Signal::derive(move || is_empty.get() || folder.prefix().is_empty() || !is_whole()),
        folder.denied,
    );
    let read_only =
        || Login::of_tab().lacks_any(|it| matches!(it, Permission::Write(_)), "write:PREFIX");
    let shown = move || {
        let verb = open.get();
        untrack(|| match verb {
            "" => ().into_any(),
            IMPORT => dialog(folder.scope, open, import::form(folder)),
            _ => dialog(folder.scope, open, copy_form(folder, verb)),
        })
    };
    view! {
        <div class="toolbar">
            {export_button(folder, chosen, is_empty, problem)}
            <Button
                class="danger-button"
                label=move || format!("Delete {}…", counted(chosen.read().len() as u64))
                testid="chosen-delete"
                writes=true
                off=read_only
                hidden=is_whole
                on_click=move || folder.scope.run(&mut || folder.plans.open(delete_chosen(chosen)))
            />
            <Button label="Choose none" hidden=is_whole on_click=move || chosen.update(BTreeSet::clear) />
            <Button icon="upload" label="Import…" testid="folder-import" hidden=move || !is_whole() writes=true off on_click=move || open.set(IMPORT) />
            <Button label="Copy…" testid="folder-copy" writes=true off=read_only hidden on_click=move || open.set(COPY) />
            <Button label="Rename…" testid="folder-rename" writes=true off hidden on_click=move || open.set(RENAME) />
            <Button class="danger-button" label="Delete…" testid="folder-erase" writes=true off hidden on_click=move || folder.plans.open(PlanJob::delete(&folder.prefix())) />
        </div>
        <ProblemBox testid="folder-problem" text=problem />
        {shown}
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
        )
        .source(&folder.prefix());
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
