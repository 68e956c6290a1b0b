//! The preview of every action on several keys, its progress, and the notice at its end.

use std::sync::Arc;

use leptos::prelude::*;
use wasm_bindgen::JsCast;
use web_sys::{BeforeUnloadEvent, Event, SubmitEvent};

use super::{
    Button, Check, Dialog, Field, KeyChanges, Line, ProblemBox, Toasts, WhyOff, author, signed,
};
use crate::{
    api::plans::{PlanJob, PlanPhase, PlanRun, Plans},
    browser::{TaskScope, focus, listen, pause, spawn_apart},
    model::{
        invisible::visible,
        plan::{MAX_LISTED_KEYS, PlanOutline, PlanProgress, counted},
    },
};

/// The dialog, while [`Plans`] has an action, and the question for the author's name.
#[component]
pub(crate) fn PlanPreview() -> impl IntoView {
    let plans = Plans::from_context();
    let shown = move || plans.0.get().map(|job| untrack(|| preview(job)));
    (shown, author::question)
}

fn preview(job: PlanJob) -> AnyView {
    let (title, verb, prefix) = (job.title.clone(), job.verb, job.deleted_prefix());
    if job.copies_secret {
        provide_context(super::diff::SecretValues);
    }
    let run = PlanRun::start(job.clone());
    follow(run, job);
    let (is_deletion, typed) = (prefix.is_some(), RwSignal::new(String::new()));
    let keys = move || run.outline.get().map_or(0, |it| it.counts.total());
    let is_ready = Signal::derive(move || {
        run.phase.get() == PlanPhase::Waiting
            && keys() > 0
            && prefix.as_ref().is_none_or(|it| *it == *typed.read())
    });
    let scope = TaskScope::current();
    let submit = move |event: SubmitEvent| {
        event.prevent_default();
        if is_ready.get_untracked() {
            // The button is disabled next, and a second Enter must not confirm a newer plan.
            focus(".plan h2");
            signed(scope, Arc::new(move || run.confirm()));
        }
    };
    let close = move || run.phase.set(PlanPhase::Stopped);
    let conflict = move || {
        let keys = run.conflict.get()?;
        let text = "Keys have changed since the preview. Check the new plan below.";
        names("plan-conflict", text, &keys, (keys.len() as u64).max(1))
    };
    view! {
        <Dialog label="Preview of changes" on_close=close stays=move || run.is_writing()>
            <form class="plan" novalidate on:submit=submit>
                <h2 tabindex="-1" autofocus=!is_deletion>{title}</h2>
                <div role="alert">{conflict}</div>
                <Line class="strong" role="status" testid="plan-counts" text=move || headline(run) />
                <ProblemBox text=run.problem retry=move || { focus(".plan h2"); run.plan_again(); } />
                {move || run.outline.get().map(|it| untrack(|| contents(&it)))}
                <div class="plan-foot">
                    {is_deletion.then(|| deletion_fields(run, typed))}
                    {progress(run)}
                    <WhyOff denied={None::<String>} />
                    <div class="dialog-actions">
                        <Button
                            label=move || if keys() == 0 { "Close" } else { "Cancel" }
                            testid="plan-close"
                            hidden=move || run.is_writing()
                            on_click=close
                        />
                        <Button
                            label="Stop after this part"
                            testid="plan-stop"
                            hidden=move || !run.is_writing() || run.outline.get().is_none_or(|it| it.parts < 2)
                            off=move || (run.phase.get() != PlanPhase::Writing).then(String::new)
                            on_click=move || run.phase.set(PlanPhase::Stopping)
                        />
                        <Button
                            class=if is_deletion { "danger-button" } else { "primary" }
                            testid="confirm"
                            label=move || confirmation(run, verb)
                            writes=true
                            off=move || (!is_ready.get()).then(String::new)
                        />
                    </div>
                </div>
            </form>
        </Dialog>
    }
    .into_any()
}

/// Asks before the page is left during a write, and replaces the dialog by a notice at the end.
fn follow(run: PlanRun, job: PlanJob) {
    let ask = move |event: Event| {
        if untrack(|| run.is_writing()) {
            event.prevent_default();
            event
                .unchecked_ref::<BeforeUnloadEvent>()
                .set_return_value("writing");
        }
    };
    listen(&window(), "beforeunload", Box::new(ask));
    let (plans, toasts) = (Plans::from_context(), Toasts::from_context());
    Effect::new(move || {
        let (phase, done) = (run.phase.get(), run.progress.get_untracked());
        if !matches!(phase, PlanPhase::Done | PlanPhase::Stopped) {
            return;
        }
        let text = format!("{}: {}", job.title, done.sentence());
        let undo = if done.is_uncertain {
            Vec::new()
        } else {
            done.revisions.clone()
        };
        if phase == PlanPhase::Done {
            let left_out = run.outline.get_untracked().map(|it| it.left_out());
            toasts.show_undo(text + &left_out.unwrap_or_default(), undo);
            untrack(|| job.on_done.map(|it| it.try_run(())));
        } else if done != PlanProgress::default() {
            toasts.show_undo(format!("Stopped. {text}"), undo);
        }
        plans.0.set(None);
        spawn_apart(keep_focus());
    });
}

/// The button that opened the dialog may disappear with its keys. The heading then takes the focus.
async fn keep_focus() {
    const REDRAW_DELAY_MS: u32 = 500;
    pause(REDRAW_DELAY_MS).await;
    if document()
        .active_element()
        .is_none_or(|it| it.tag_name() == "BODY")
    {
        focus("main h1");
    }
}

fn headline(run: PlanRun) -> String {
    match run.outline.get() {
        Some(outline) => outline.sentence(),
        None if run.phase.get() == PlanPhase::Planning => "Comparing keys…".to_owned(),
        None => String::new(),
    }
}

fn confirmation(run: PlanRun, verb: &str) -> String {
    match run.outline.get() {
        Some(it) if !it.newer_keys.is_empty() && it.parts > 0 => {
            format!("{verb} only {}", counted(it.counts.total()))
        }
        Some(it) if it.parts > 1 => format!("{verb} in {} parts", it.parts),
        _ => verb.to_owned(),
    }
}

fn contents(outline: &PlanOutline) -> AnyView {
    let (newer, locks) = (outline.newer_keys.len() as u64, outline.locks.len() as u64);
    let written = format!(
        "Will be skipped: {} written since. Newer changes are never undone.",
        counted(newer)
    );
    let skipped = format!(
        "Will be skipped: {} with a TTL or lease, now or before. Such keys belong to running programs.",
        counted(outline.skipped)
    );
    view! {
        <Line class={if outline.parts > 1 { "warn" } else { "hint" }} testid="plan-parts" text=outline.atomicity() />
        <Line class="warn" text=outline.note.clone() />
        {names("plan-newer", &written, &outline.newer_keys, newer)}
        {names("plan-skipped", &skipped, &outline.skipped_keys, outline.skipped)}
        {names("plan-locks", "Locks with this prefix will stay.", &outline.locks, locks)}
        <KeyChanges rows=outline.rows.clone() total=outline.counts.total() is_planned=true />
    }
    .into_any()
}

/// A warning about `total` names, with the first of them; `None` if there are none.
fn names(testid: &'static str, text: &str, names: &[String], total: u64) -> Option<AnyView> {
    let names = &names[..names.len().min(MAX_LISTED_KEYS)];
    let more = if total > names.len() as u64 {
        "\n…"
    } else {
        ""
    };
    (total > 0).then(|| {
        view! {
            <div class="plan-names" data-testid=testid>
                <Line text=text.to_owned() />
                <pre tabindex="0" role="group" aria-label="Names" hidden=names.is_empty()>{names.iter().map(|it| visible(it)).collect::<Vec<_>>().join("\n") + more}</pre>
            </div>
        }
        .into_any()
    })
}

fn deletion_fields(run: PlanRun, typed: RwSignal<String>) -> AnyView {
    let choose = move |is_on: bool| {
        focus(".plan .field input");
        run.takes_temporary.set(is_on);
        run.plan_again();
    };
    view! {
        <fieldset
            hidden=move || !run.takes_temporary.get() && run.outline.get().is_none_or(|it| it.skipped == 0)
            disabled=move || run.phase.get() != PlanPhase::Waiting
        >
            <Check
                label="Also delete keys with a TTL or lease. Undo will not bring back those with a lease."
                testid="plan-temporary"
                checked=run.takes_temporary
                on_change=choose
            />
        </fieldset>
        <Field label="Type the prefix to confirm" testid="confirm-name" autofocus=true value=typed />
    }
    .into_any()
}

fn progress(run: PlanRun) -> AnyView {
    let text = move || {
        let (done, writing) = (
            run.progress.get(),
            if run.is_writing() { "Writing… " } else { "" },
        );
        if done == PlanProgress::default() {
            writing.to_owned()
        } else {
            format!("{writing}So far: {}", done.sentence())
        }
    };
    view! { <Line role="status" testid="plan-progress" text /> }.into_any()
}
