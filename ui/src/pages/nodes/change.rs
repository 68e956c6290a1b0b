//! Membership dialogs. Removal and promotion show the leader's dry run before the user confirms.

use conclave_shared::{
    ErrorCode,
    api::cluster::{MemberAction, MemberPlan},
};
use leptos::prelude::*;

use super::{Nodes, detail::leader_hint};
use crate::{
    api::{LiveResource, Loader, members},
    browser::spawn,
    model::{
        failure::{ApiError, UserMessage},
        nodes::{MemberCommand, change},
    },
    parts::{Button, Check, Dialog, Fact, Field, Icon, Line, LoadStatus, ProblemBox, toast},
};

/// The interval between two dry runs, milliseconds.
const DRY_RUN_INTERVAL_MS: u32 = 2_000;

/// State of the open dialog.
#[derive(Debug, Clone, Copy)]
struct DialogState {
    action: MemberCommand,
    node: StoredValue<String>,
    plan: RwSignal<Option<MemberPlan>>,
    /// Why the last attempt did not succeed.
    problem: RwSignal<UserMessage>,
    is_busy: RwSignal<bool>,
    /// The change would be refused but can be forced, and the user chose to do so.
    needs_force: RwSignal<bool>,
    is_forced: RwSignal<bool>,
}

#[component]
pub(super) fn ChangeDialog(nodes: Nodes, action: MemberCommand, node: String) -> impl IntoView {
    let state = DialogState {
        action,
        node: StoredValue::new(node.clone()),
        plan: RwSignal::default(),
        problem: RwSignal::default(),
        is_busy: RwSignal::default(),
        needs_force: RwSignal::default(),
        is_forced: RwSignal::default(),
    };
    let is_removal = action == MemberCommand::Remove;
    let is_planned = is_removal || action == MemberCommand::Promote;
    let dry_runs = is_planned.then(|| state.follow_dry_run());
    let has_to_type = is_removal && nodes.row(&node).is_none_or(|row| row.voter);
    let typed = RwSignal::new(String::new());
    let is_ready = move || {
        let is_allowed = match state.needs_force.get() {
            true => state.is_forced.get(),
            false => !is_planned || state.plan.read().as_ref().is_some_and(|plan| plan.allowed),
        };
        is_allowed
            && (!has_to_type || *typed.read() == *state.node.read_value())
            && !state.is_busy.get()
    };
    let submit = move |event: web_sys::SubmitEvent| {
        event.prevent_default();
        if is_ready() {
            spawn(state.run(nodes));
        }
    };
    let name_field = has_to_type.then(|| view! { <Field label=format!("Type {node} to remove it") testid="member-name" value=typed /> });
    let (words, meaning, close) = (action.words(&node), action.meaning(&node), move || {
        nodes.ask.set(None)
    });
    view! {
        <Dialog label="Change membership" on_close=close>
            <form class="nodes-dialog" on:submit=submit>
                <h2>{words.clone()}</h2>
                <Line text=meaning />
                <Line class="hint" testid="dialog-done-by" text=move || leader_hint(nodes) />
                {dry_runs.map(|loader| view! { <DryRun state loader /> })}
                {name_field}
                <ProblemBox testid="member-problem" text=state.problem />
                <div class="dialog-actions">
                    <Button label="Cancel" testid="cancel" on_click=close />
                    <Button
                        class=if is_removal { "danger-button" } else { "primary" }
                        label=words
                        testid="confirm"
                        writes=true
                        off=move || (!is_ready()).then(String::new)
                    />
                </div>
            </form>
        </Dialog>
    }
}

/// The quorum before and after, and the option to force a removal that loses it.
#[component]
fn DryRun(state: DialogState, loader: Loader) -> impl IntoView {
    let of = move |text: fn(&MemberPlan) -> String| {
        Signal::derive(move || state.plan.read().as_ref().map(text).unwrap_or_default())
    };
    view! {
        <dl class="properties" data-testid="member-plan" hidden=move || state.plan.read().is_none()>
            <Fact label="Now" testid="plan-before" value=of(|plan| change::quorum(&plan.before)) />
            <Fact label="Afterwards" testid="plan-after" value=of(|plan| change::quorum(&plan.after)) />
        </dl>
        <LoadStatus state=move || loader.state() retry=move || loader.refetch() testid="plan-problem" />
        <Line class="danger" testid="plan-refusal" text=of(|plan| change::refusal(plan).unwrap_or_default()) />
        <Show when=move || state.needs_force.get()>
            <div class="problem">
                <Icon name="warn" />
                <p class="problem-text">
                    "After a forced removal, writes stop until more voters are back. "
                    "Force it only if there is no other way to bring them back."
                </p>
                <Check
                    label=format!("Remove {} anyway", state.node.read_value())
                    testid="member-force"
                    checked=state.is_forced
                    on_change=move |is_on: bool| state.is_forced.set(is_on)
                />
            </div>
        </Show>
    }
}

impl DialogState {
    /// Repeats the dry run at intervals, and after a refusal.
    fn follow_dry_run(self) -> Loader {
        *LiveResource::<()>::of(self.node.get_value(), async move |node, _| {
            self.dry_run(node).await
        })
        .every(|_| DRY_RUN_INTERVAL_MS)
        .with_pause(0)
        .on_signal(move || self.is_busy.track())
    }

    async fn dry_run(self, node: &str) -> Result<(), ApiError> {
        if self.is_busy.get() {
            return Ok(());
        }
        let plan = members::plan(self.action, node).await?;
        // The confirmation stays bound to the member that the dialog was opened for.
        if self.plan.read().as_ref().is_some_and(|it| it.id != plan.id) {
            let text = format!("Another member is named {node} now. Close this dialog.");
            return Err(ApiError::NotAllowed(text));
        }
        if self.plan.read().as_ref() != Some(&plan) {
            // The user has agreed to force the plan that was shown, and no other.
            self.is_forced.set(false);
            self.needs_force
                .set(plan.refusal == Some(ErrorCode::WouldLoseQuorum));
            self.plan.set(Some(plan));
        }
        Ok(())
    }

    /// Closes the dialog and shows the result on success; otherwise shows the error.
    async fn run(self, nodes: Nodes) {
        self.is_busy.set(true);
        self.problem.set(UserMessage::default());
        match self.send().await {
            Ok(message) => {
                toast(message);
                nodes.ask.set(None);
            }
            Err(why) => {
                let unknown = " Check the member list to see whether the change was applied.";
                let advice = if why.may_be_applied() { unknown } else { "" };
                self.problem.set(why.message().suffixed(advice));
            }
        }
        self.is_busy.set(false);
    }

    async fn send(self) -> Result<String, ApiError> {
        let node = self.node.get_value();
        let Some(shown) = self.plan.get_untracked() else {
            let leader = members::hand_over(&node, self.action == MemberCommand::StepDown).await?;
            return Ok(format!("{leader} is now the leader."));
        };
        let plan = members::change(self.action, &shown, self.needs_force.get_untracked()).await?;
        let verb = match plan.action {
            MemberAction::Remove => "was removed",
            MemberAction::Promote => "is now a voter",
        };
        Ok(format!(
            "{} {verb}: {}.",
            plan.node,
            change::quorum(&plan.after)
        ))
    }
}
