//! Membership dialogs. Removal and promotion show the leader's dry run before the user confirms.

use std::sync::Arc;

use conclave_shared::{ErrorCode, api::cluster::MemberPlan};
use leptos::prelude::{Get, GetUntracked, RwSignal, Set, With, untrack};

use crate::{
    api::{Login, members},
    dom::{El, View, button, checked, el, icon, spawn, target_value, when, within},
    model::{
        failure::ApiError,
        nodes::{MemberCommand, change},
    },
    parts::{dialog, toast, writing_button},
};

use super::{MemberDialog, Nodes, detail::leader_hint};

/// State of an open dialog.
#[derive(Debug, Clone, Copy)]
struct DialogState {
    nodes: Nodes,
    plan: RwSignal<Option<Arc<MemberPlan>>>,
    /// Why the last attempt did not succeed.
    problem: RwSignal<String>,
    is_busy: RwSignal<bool>,
    /// The user chose to proceed despite the loss of quorum.
    is_forced: RwSignal<bool>,
    /// True if the change was refused but can be forced.
    needs_force: RwSignal<bool>,
    typed: RwSignal<String>,
}

impl DialogState {
    fn new(nodes: Nodes) -> Self {
        Self {
            nodes,
            plan: RwSignal::new(None),
            problem: RwSignal::new(String::new()),
            is_busy: RwSignal::new(false),
            is_forced: RwSignal::new(false),
            needs_force: RwSignal::new(false),
            typed: RwSignal::new(String::new()),
        }
    }

    /// Closes the dialog and shows the result on success; otherwise shows the error.
    fn settle(self, result: Result<String, ApiError>) {
        self.is_busy.set(false);
        match result {
            Ok(message) => {
                self.nodes.ask.set(None);
                toast(message);
            }
            Err(failure) => {
                if failure.code() == Some(ErrorCode::WouldLoseQuorum) {
                    self.needs_force.set(true);
                }
                self.problem.set(reason(&failure));
            }
        }
    }
}

/// Returns the error text, with a hint if the outcome is unknown.
fn reason(failure: &ApiError) -> String {
    let sentence = failure.sentence();
    match failure.may_be_applied() {
        true => format!("{sentence} Check the member list to see whether the change was applied."),
        false => sentence,
    }
}

/// This screen's confirmation dialogs; at most one is open.
pub(super) fn dialogs(nodes: Nodes) -> View {
    dialog("Change membership", nodes.ask, move |ask: MemberDialog| {
        let state = DialogState::new(nodes);
        match ask.action {
            MemberCommand::Add => addition(state),
            MemberCommand::Remove | MemberCommand::Promote => planned(state, ask),
            MemberCommand::Hand | MemberCommand::StepDown => hand_over(state, ask),
        }
    })
}

fn planned(state: DialogState, ask: MemberDialog) -> View {
    let MemberDialog { action, node } = ask;
    let ask_plan = {
        let node = node.clone();
        move || {
            let node = node.clone();
            spawn(async move {
                state.problem.set(String::new());
                match members::plan(action, &node).await {
                    Ok(plan) => {
                        let code = plan.refusal;
                        state
                            .needs_force
                            .set(code == Some(ErrorCode::WouldLoseQuorum));
                        state.plan.set(Some(Arc::new(plan)));
                    }
                    Err(failure) => state.problem.set(failure.sentence()),
                }
            });
        }
    };
    ask_plan();
    let is_voter = state.nodes.row(&node, |row| row.voter).unwrap_or(true);
    let has_to_type = action == MemberCommand::Remove && is_voter;
    let expected = node.clone();
    let is_ready = move || {
        let is_allowed = state
            .plan
            .with(|plan| plan.as_ref().is_some_and(|plan| plan.allowed));
        let is_forced = state.needs_force.get() && state.is_forced.get();
        let is_named = !has_to_type || state.typed.with(|typed| *typed == expected);
        // A refusal of the actual request overrides the dry run's result.
        let is_free = is_allowed && !state.needs_force.get();
        (is_free || is_forced) && is_named && !state.is_busy.get()
    };
    let doer = node.clone();
    let run = move || {
        let node = doer.clone();
        state.is_busy.set(true);
        state.problem.set(String::new());
        let is_forced = untrack(|| state.is_forced.get() && state.needs_force.get());
        spawn(async move {
            let done = match is_forced {
                true => members::remove_by_force(&node).await,
                false => members::change(action, &node).await,
            };
            state.settle(done.map(|plan| done_sentence(&plan)));
        });
    };
    frame(state, &action.words(&node), &action.meaning(&node))
        .child(quorums(state))
        .child(force(state, &node))
        .child(has_to_type.then(|| name_field(state, &node)))
        .child(problem(state, Some(ask_plan)))
        .child(buttons(state, &action.words(&node), action, is_ready, run))
        .into()
}

fn done_sentence(plan: &MemberPlan) -> String {
    let verb = match plan.action {
        conclave_shared::api::cluster::MemberAction::Remove => "was removed",
        conclave_shared::api::cluster::MemberAction::Promote => "is now a voter",
    };
    format!("{} {verb}: {}.", plan.node, change::quorum(&plan.after))
}

/// Shows the dry run: the quorum before and after.
fn quorums(state: DialogState) -> View {
    let of = move |of: fn(&MemberPlan) -> String| {
        move || {
            state
                .plan
                .with(|plan| plan.as_ref().map_or_else(String::new, |plan| of(plan)))
        }
    };
    let is_planned = move || state.plan.with(Option::is_some);
    let is_waiting =
        move || state.plan.with(Option::is_none) && state.problem.with(String::is_empty);
    View::from(vec![
        el("p")
            .class("waiting")
            .shown_if(is_waiting)
            .text("Previewing the change…"),
        el("dl")
            .class("properties")
            .testid("member-plan")
            .shown_if(is_planned)
            .child(el("dt").text("Now"))
            .child(
                el("dd")
                    .testid("plan-before")
                    .text_of(of(|plan| change::quorum(&plan.before))),
            )
            .child(el("dt").text("Afterwards"))
            .child(
                el("dd")
                    .testid("plan-after")
                    .text_of(of(|plan| change::quorum(&plan.after))),
            )
            .child(el("dt").text("Dry run"))
            .child(
                el("dd")
                    .testid("plan-text")
                    .text_of(of(|plan| plan.text.clone())),
            ),
        el("p")
            .class("danger")
            .testid("plan-refusal")
            .shown_if(move || {
                state.plan.with(|plan| {
                    plan.as_ref()
                        .is_some_and(|plan| change::refusal(plan).is_some())
                })
            })
            .text_of(of(|plan| change::refusal(plan).unwrap_or_default())),
    ])
}

/// The option to force a removal despite the loss of quorum.
fn force(state: DialogState, node: &str) -> View {
    let label = format!("Remove {node} anyway");
    when(
        move || state.needs_force.get(),
        move || {
            let field = el("input")
                .attr("type", "checkbox")
                .testid("member-force")
                .on("change", move |event| state.is_forced.set(checked(&event)));
            el("div")
                .class("problem")
                .child(icon("warn"))
                .child(el("p").class("problem-text").text(
                    "After a forced removal, writes stop until more voters are back. Force it only \
                     if there is no other way to bring them back.",
                ))
                .child(el("label").class("check").child(field).text(&label))
                .into()
        },
    )
}

fn name_field(state: DialogState, node: &str) -> El {
    el("label")
        .class("field")
        .child(
            el("span")
                .class("label")
                .text("Type ")
                .child(el("span").class("mono").text(node))
                .text(" to remove it"),
        )
        .child(
            el("input")
                .class("mono")
                .attr("autocomplete", "off")
                .attr("spellcheck", "false")
                .testid("member-name")
                .on("input", move |event| state.typed.set(target_value(&event))),
        )
}

fn hand_over(state: DialogState, ask: MemberDialog) -> View {
    let MemberDialog { action, node } = ask;
    let to = (action == MemberCommand::Hand).then(|| node.clone());
    let run = move || {
        let to = to.clone();
        state.is_busy.set(true);
        state.problem.set(String::new());
        spawn(async move {
            let done = members::hand_over(to.as_deref()).await;
            state.settle(done.map(|leader| format!("{leader} is now the leader.")));
        });
    };
    let words = action.words(&node);
    frame(state, &words, &action.meaning(&node))
        .child(problem(state, None::<fn()>))
        .child(buttons(
            state,
            &words,
            action,
            move || !state.is_busy.get(),
            run,
        ))
        .into()
}

fn addition(state: DialogState) -> View {
    let (http, raft) = (RwSignal::new(String::new()), RwSignal::new(String::new()));
    let field = |label: &str, id: &str, hint: &str, value: RwSignal<String>| {
        el("label")
            .class("field")
            .child(el("span").class("label").text(label))
            .child(
                el("input")
                    .class("mono")
                    .attr("autocomplete", "off")
                    .attr("spellcheck", "false")
                    .attr("placeholder", hint)
                    .testid(id)
                    .on("input", move |event| value.set(target_value(&event))),
            )
    };
    let is_filled = move || {
        let all = [state.typed, http, raft];
        all.iter()
            .all(|text| text.with(|text| !text.trim().is_empty()))
    };
    let run = move || {
        let [name, http, raft] =
            [state.typed, http, raft].map(|text| text.get_untracked().trim().to_owned());
        state.is_busy.set(true);
        state.problem.set(String::new());
        spawn(async move {
            let done = members::add(&name, &http, &raft).await;
            state.settle(done.map(|()| {
                format!("{name} was added as a learner. It becomes a voter once it has caught up.")
            }));
        });
    };
    let words = MemberCommand::Add.words("");
    frame(state, &words, &MemberCommand::Add.meaning(""))
        .child(field("Name", "add-name", "node3", state.typed))
        .child(field("HTTP address", "add-http", "10.0.0.4:11000", http))
        .child(field("Raft address", "add-raft", "10.0.0.4:12000", raft))
        .child(problem(state, None::<fn()>))
        .child(buttons(
            state,
            &words,
            MemberCommand::Add,
            move || is_filled() && !state.is_busy.get(),
            run,
        ))
        .into()
}

fn frame(state: DialogState, heading: &str, meaning: &str) -> El {
    let meaning = match Login::of_tab().name() {
        Some(_) => meaning.replace("with -join", "with -join and -secret FILE"),
        None => meaning.to_owned(),
    };
    el("div")
        .class("nodes-dialog")
        .child(el("h2").text(heading))
        .child(el("p").text(&meaning))
        .child(
            el("p")
                .class("hint")
                .testid("dialog-done-by")
                .shown_if(move || !leader_hint(state.nodes).is_empty())
                .text_of(move || leader_hint(state.nodes)),
        )
}

/// Shows the error, with a retry button if the dry run failed.
fn problem(state: DialogState, again: Option<impl FnMut() + Clone + 'static>) -> View {
    when(
        move || state.problem.with(|problem| !problem.is_empty()),
        move || {
            let again = again.clone().filter(|_| state.plan.with(Option::is_none));
            let retry = again.map(|again| {
                button("Retry")
                    .testid("member-again")
                    .on_click(within(again))
            });
            el("div")
                .class("problem")
                .attr("role", "alert")
                .child(icon("warn"))
                .child(
                    el("p")
                        .class("problem-text")
                        .testid("member-problem")
                        .text_of(move || state.problem.get()),
                )
                .child(retry)
                .into()
        },
    )
}

fn buttons(
    state: DialogState,
    words: &str,
    action: MemberCommand,
    is_ready: impl Fn() -> bool + 'static,
    run: impl FnMut() + 'static,
) -> El {
    let class = match action {
        MemberCommand::Remove => "danger-button",
        _ => "primary",
    };
    // The button is disabled while writes are off; the fieldset is disabled while the form is
    // incomplete.
    let confirm = writing_button(words)
        .class(class)
        .testid("confirm")
        .on_click(within(run));
    let rest = el("fieldset")
        .class("nodes-confirm")
        .flag_of("disabled", move || !is_ready())
        .child(confirm);
    el("div")
        .class("dialog-actions")
        .child(
            button("Cancel")
                .testid("cancel")
                .on_click(move || state.nodes.ask.set(None)),
        )
        .child(rest)
}
