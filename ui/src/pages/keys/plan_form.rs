//! The dialog that asks for the details of an action, and leads to its preview.

use leptos::prelude::*;
use web_sys::SubmitEvent;

use crate::{
    api::plans::{PlanJob, Plans},
    browser::{TaskScope, after},
    model::failure::UserMessage,
    parts::{Button, Dialog, ProblemBox},
};

pub(super) const COPY: &str = "Copy";
pub(super) const RENAME: &str = "Rename";

/// The content of a dialog that leads to the preview.
pub(super) struct PlanForm {
    pub(super) title: String,
    pub(super) fields: AnyView,
    /// The reason why there is no plan yet, which may be empty.
    pub(super) problem: Signal<Option<String>>,
    pub(super) job: Box<dyn Fn() -> Option<PlanJob> + Send>,
}

/// `scope` must outlive the dialog. `open` has its label, and is emptied to close it.
pub(super) fn dialog(scope: TaskScope, open: RwSignal<&'static str>, form: PlanForm) -> AnyView {
    let PlanForm {
        title,
        fields,
        problem,
        job,
    } = form;
    let plans = Plans::from_context();
    let submit = move |event: SubmitEvent| {
        event.prevent_default();
        scope.run(&mut || {
            if problem.get_untracked().is_none()
                && let Some(job) = job()
            {
                open.set("");
                // This dialog first returns the focus to its button, and the preview later does too.
                after(0, move || plans.open(job));
            }
        });
    };
    view! {
        <Dialog label=open.get_untracked() on_close=move || open.set("")>
            <form on:submit=submit>
                <h2>{title}</h2>
                {fields}
                <ProblemBox testid="form-problem" text=move || UserMessage::from(problem.get().unwrap_or_default()) />
                <div class="dialog-actions">
                    <Button label="Cancel" on_click=move || open.set("") />
                    <Button class="primary" label="Preview" testid="folder-preview" off=problem />
                </div>
            </form>
        </Dialog>
    }
    .into_any()
}
