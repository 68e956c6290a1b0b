//! What can be done with a folder or its selected keys: export, import, copy, rename and delete.

use std::collections::BTreeSet;

use conclave_shared::{api::access::Permission, plan::Plan};
use leptos::prelude::*;

use super::{OpenFolder, import};
use crate::{
    api::{
        Login, folders,
        plans::{PlanJob, read_folder},
    },
    browser::download,
    model::{failure::UserMessage, folder::names, plan::counted},
    pages::keys::plan_form::{COPY, PlanForm, RENAME, dialog},
    parts::{Button, Field, Line, Menu, ProblemBox, Span},
};

const IMPORT: &str = "Import";

/// The download of a folder or of some of its keys.
#[derive(Clone, Copy)]
pub(super) struct Export {
    folder: OpenFolder,
    is_running: RwSignal<bool>,
    problem: RwSignal<UserMessage>,
}

impl Export {
    pub(super) fn new(folder: OpenFolder) -> Self {
        Self {
            folder,
            is_running: RwSignal::default(),
            problem: RwSignal::default(),
        }
    }

    /// Without `selected` keys, exports the whole folder.
    fn run(self, selected: BTreeSet<String>) {
        if self.is_running.get_untracked() {
            return;
        }
        self.is_running.set(true);
        self.problem.set(UserMessage::default());
        self.folder.scope.spawn(async move {
            let prefix = self.folder.prefix();
            match folders::export(&prefix, &selected).await {
                Ok(bytes) => download(&(names::export_stem(&prefix) + ".jsonl"), &bytes),
                Err(why) => self.problem.set(why.message().prefixed("Not exported. ")),
            }
            self.is_running.set(false);
        });
    }

    pub(super) fn status(self) -> AnyView {
        view! {
            <Line class="waiting" role="status" text=move || if self.is_running.get() { "Exporting…" } else { "" } />
            <ProblemBox testid="folder-problem" text=self.problem />
        }
        .into_any()
    }
}

fn read_only() -> Option<String> {
    Login::of_tab().lacks_any(|it| matches!(it, Permission::Write(_)), "write:PREFIX")
}

/// "New key" and the menu.
pub(super) fn toolbar(
    folder: OpenFolder,
    export: Export,
    creating: RwSignal<Option<String>>,
) -> AnyView {
    let (open, route, off) = (RwSignal::new(""), folder.route, folder.denied);
    let shown = move || {
        let verb = open.get();
        untrack(|| match verb {
            "" => ().into_any(),
            IMPORT => dialog(folder.scope, open, import::form(folder)),
            _ => dialog(folder.scope, open, copy_form(folder, verb)),
        })
    };
    let is_flat = move || names::delimiter(&route.address.read()).is_empty();
    let switch = move || route.go(&names::other_view(&route.address.get_untracked()), true);
    let select = move || {
        route.set("tab", "");
        folder.is_selecting.set(true);
    };
    let whole = (!folder.prefix().is_empty()).then(|| view! {
        <hr />
        <Button label="Copy to…" testid="folder-copy" writes=true off=read_only on_click=move || open.set(COPY) />
        <Button label="Rename…" testid="folder-rename" writes=true off on_click=move || open.set(RENAME) />
        <hr />
        <Button class="danger" label="Delete folder…" testid="folder-erase" writes=true off on_click=move || folder.plans.open(PlanJob::delete(&folder.prefix())) />
    }.into_any());
    view! {
        <div class="toolbar push">
            <Button class="primary" icon="plus" label="New key" testid="key-new" writes=true off=read_only on_click=move || creating.set(Some(folder.prefix())) />
            <Menu label="More" testid="folder-menu">
                <Button label=move || if is_flat() { "Show as folders" } else { "Show as flat list" } testid="folder-view" on_click=switch />
                <Button label="Select keys" testid="folder-select" on_click=select />
                <hr />
                <Button label="Import…" testid="folder-import" writes=true off on_click=move || open.set(IMPORT) />
                <Button label="Export" testid="folder-export" on_click=move || export.run(BTreeSet::new()) />
                {whole}
            </Menu>
        </div>
        {shown}
    }
    .into_any()
}

/// The foot of the pane while keys are being selected.
pub(super) fn selection(folder: OpenFolder, export: Export) -> AnyView {
    let selected = folder.selected;
    let needs_keys = move || {
        selected
            .read()
            .is_empty()
            .then(|| "Select keys first.".to_owned())
    };
    let delete = move || {
        let job = PlanJob::delete_chosen(Vec::from_iter(selected.get_untracked()));
        folder
            .plans
            .open(job.on_done(move || selected.update(BTreeSet::clear)));
    };
    let end = move || {
        selected.update(BTreeSet::clear);
        folder.is_selecting.set(false);
        folder.focus("[data-testid=folder-menu]");
    };
    view! {
        <footer class="pane-foot">
            <Span text=move || format!("{} selected", counted(selected.read().len() as u64)) />
            <div class="toolbar push">
                <Button label="Export" testid="chosen-export" off=needs_keys on_click=move || export.run(selected.get_untracked()) />
                <Button
                    class="danger-button"
                    label="Delete…"
                    testid="chosen-delete"
                    writes=true
                    off=move || read_only().or_else(needs_keys)
                    on_click=move || folder.scope.run(&mut || delete())
                />
                <Button label="Done" testid="chosen-done" on_click=end />
            </div>
        </footer>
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
