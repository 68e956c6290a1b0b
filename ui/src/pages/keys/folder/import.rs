//! The form that imports a file into a folder.

use std::sync::Arc;

use conclave_shared::{
    api::access::Permission,
    limits::PAGE_ENTRIES,
    plan::{KeySet, Plan},
};
use leptos::prelude::*;

use super::OpenFolder;
use crate::{
    api::{
        self, Login,
        plans::{PlanJob, read_folder},
    },
    browser::{chosen_file, spawn},
    model::{
        failure::ApiError,
        folder::{
            import::{ImportFile, MAX_FILE_BYTES},
            names,
        },
        key_id,
    },
    pages::keys::plan_form::PlanForm,
    parts::{Button, Check, Field, Line, Span},
};

/// The chosen file, or why it cannot be used. The reason is empty until a file is chosen.
type ParsedImport = Result<Arc<ImportFile>, String>;

pub(super) fn form(folder: OpenFolder) -> PlanForm {
    let file = RwSignal::<ParsedImport>::new(Err(String::new()));
    let (name, typed, prunes) = (
        RwSignal::new(String::new()),
        RwSignal::new(String::new()),
        RwSignal::new(false),
    );
    let into = RwSignal::new(folder.prefix());
    let target = move || match into.get() {
        own if own == folder.prefix() => own,
        other => names::completed(other.trim(), &folder.prefix()),
    };
    let source = move || names::completed(&typed.read(), &folder.prefix());
    let choose = move |event| {
        spawn(async move {
            let Some(chosen) = chosen_file(event, MAX_FILE_BYTES + 1).await else {
                return file.set(Err("The file cannot be read. Choose it again.".to_owned()));
            };
            let parsed = ImportFile::parse(&chosen.name, &chosen.bytes);
            if let Ok(parsed) = &parsed {
                typed.set(propose(parsed, &chosen.name, &untrack(target)).await);
            }
            name.set(chosen.name);
            file.set(parsed.map(Arc::new));
        });
    };
    let problem = Memo::new(move |_| {
        let wanted = file
            .get()
            .and_then(|it| it.wanted(&source(), &target(), &KeySet::new()));
        Login::of_tab()
            .lacks(Permission::Write(&target()))
            .or(wanted.err())
    });
    let summary = move || {
        file.get()
            .map(|it| it.summary(&source(), &target()))
            .unwrap_or_default()
    };
    let fields = view! {
        <Line class="quiet" text="Choose an export, a JSON object or a .env file. Inner objects become subfolders. Variables such as $HOME are not replaced." />
        <Field label="Into folder (whole path; it may be new)" testid="import-target" value=into />
        <div class="toolbar">
            <label class="button folder-file">"Choose file" <input type="file" data-testid="import-file" on:change=choose /></label>
            <Span class="mono keys-wrap" text=name />
        </div>
        <div class="folder-sources" role="group" aria-label="Folders of the file">{move || file.get().ok().map(|it| offers(&it, &target(), typed))}</div>
        <Field label="Use only this folder of the file (optional)" testid="import-source" value=typed />
        <Check label="Delete keys that the file lacks" testid="import-prune" checked=prunes on_change=move |is_on| prunes.set(is_on) />
        <Line class="keys-wrap" testid="import-summary" role="status" text=summary />
    };
    PlanForm {
        title: "Import keys".to_owned(),
        fields: fields.into_any(),
        problem: problem.into(),
        job: Box::new(move || {
            let to = target();
            let job = job(
                file.get().ok()?,
                &name.read(),
                source(),
                to.clone(),
                prunes.get(),
            );
            Some(if to == folder.prefix() {
                job
            } else {
                job.on_done(move || folder.go(&to))
            })
        }),
    }
}

async fn propose(file: &ImportFile, name: &str, folder: &str) -> String {
    let page = api::keys::first(folder, "", PAGE_ENTRIES).await;
    let present = page
        .iter()
        .flat_map(|it| &it.keys)
        .map(|it| key_id::bytes(&key_id::of_record(it)).into_owned());
    file.source_folder(name, folder, &Vec::from_iter(present))
}

/// A button for each folder of the file that may be meant, if there is a choice.
fn offers(file: &ImportFile, folder: &str, typed: RwSignal<String>) -> AnyView {
    let offer = |(source, example): (String, String)| {
        let name = if source.is_empty() {
            "The whole file".to_owned()
        } else {
            names::shown(&source)
        };
        let own = source.clone();
        view! { <Button testid="import-offer" label=format!("{name} gives {example}") pressed=move || *typed.read() == own on_click=move || typed.set(source.clone()) /> }
    };
    let all = file.source_folders(folder);
    (all.len() > 1)
        .then(|| all.into_iter().map(offer).collect_view())
        .into_any()
}

fn job(file: Arc<ImportFile>, name: &str, source: String, prefix: String, prunes: bool) -> PlanJob {
    PlanJob::planned(
        format!("Import {name} into {}", names::shown(&prefix)),
        "Import",
        move || {
            let (file, source, prefix) = (Arc::clone(&file), source.clone(), prefix.clone());
            async move {
                let (current, _) = read_folder(&prefix, None).await?;
                let wanted = file
                    .wanted(&source, &prefix, &current)
                    .map_err(ApiError::NotAllowed)?;
                Ok(Plan::between(current, wanted, prunes))
            }
        },
    )
}
