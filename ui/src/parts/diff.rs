//! The difference of two values.

use conclave_shared::plan::PlanValue;
use leptos::{either::Either, prelude::*};

use super::{Line, SecretSwitch, SecretsShown, hides_all_values, secret_shown};
use crate::model::{
    text::count,
    value::{
        comparison::ValueComparison,
        diff::{DiffOp, DiffRow, Token, rows},
        kubernetes,
        secret::is_secret,
    },
};

/// Equal lines around a change.
const CONTEXT_LINES: usize = 3;
/// Maximum rows rendered; the rest are only counted.
const MAX_ROWS: usize = 2_000;

/// In this context, all values are hidden until asked for.
#[derive(Clone, Copy)]
pub(super) struct SecretValues;

/// Shows how two values of the key `id` differ. `None` stands for a key that does not exist.
#[component]
pub(crate) fn ValueDiff(
    id: String,
    old: Option<PlanValue>,
    new: Option<PlanValue>,
    /// The state of a switch of secrets that the caller shows. The diff then has none.
    #[prop(optional)]
    switch: Option<RwSignal<bool>>,
) -> impl IntoView {
    let sides = || new.iter().chain(&old);
    let title = sides().find_map(|it| kubernetes::title(&it.bytes));
    let is_all_secret = use_context::<SecretValues>().is_some();
    let has_secret = is_all_secret || sides().any(|it| is_secret(&id, &it.bytes));
    let shared = switch.or_else(|| Some(use_context::<SecretsShown>()?.0));
    let is_shown = shared.unwrap_or_else(secret_shown);
    let has_switch = move || has_secret || hides_all_values();
    let body = move || {
        let (old, new) = (old.as_ref(), new.as_ref());
        let is_all_secret = is_all_secret || hides_all_values();
        let ValueComparison { notes, old, new } = if has_switch() && !is_shown.get() {
            ValueComparison::masked((!is_all_secret).then_some(id.as_str()), old, new)
        } else {
            ValueComparison::of(old, new)
        };
        view! {
            <Line class="diff-note" testid="diff-note" text=notes.join(" ") />
            {(old != new).then(|| line_diff(&old, &new))}
        }
        .into_any()
    };
    view! {
        <Line class="diff-note" testid="diff-object" text=title.unwrap_or_default() />
        {move || (switch.is_none() && has_switch()).then(|| view! { <SecretSwitch is_shown /> }.into_any())}
        {body}
    }
    .into_any()
}

/// Shows a line diff, with a sign before each added or removed line.
fn line_diff(old: &str, new: &str) -> AnyView {
    let rows = rows(old, new, CONTEXT_LINES);
    let left_out = match rows.len().saturating_sub(MAX_ROWS) as u64 {
        0 => String::new(),
        lines => format!("Not shown: {}.", count(lines, "more line", "more lines")),
    };
    view! {
        <div class="diff mono" data-testid="diff" tabindex="0" role="group" aria-label="Difference">
            {rows.into_iter().take(MAX_ROWS).map(line).collect_view()}
        </div>
        <Line class="quiet" text=left_out />
    }
    .into_any()
}

fn line(row: DiffRow) -> AnyView {
    let (kind, sign) = match row.kind {
        DiffOp::Same => ("same", " "),
        DiffOp::Old => ("old", "-"),
        DiffOp::New => ("new", "+"),
        DiffOp::Skipped(lines) => {
            let text = count(lines as u64, "unchanged line", "unchanged lines");
            return view! { <div class="diff-line" data-kind="skipped">{text}</div> }.into_any();
        }
    };
    let number = |number: Option<usize>| {
        let text = number.map(|number| number.to_string()).unwrap_or_default();
        view! { <span class="diff-number" aria-hidden="true">{text}</span> }
    };
    view! {
        <div class="diff-line" data-kind=kind>
            {number(row.old)}
            {number(row.new)}
            <span class="diff-sign">{sign}</span>
            <Pieces pieces=row.pieces />
        </div>
    }
    .into_any()
}

/// A line without its line ending, with the changed words marked.
#[component]
pub(crate) fn Pieces(pieces: Vec<Token>) -> impl IntoView {
    let piece = |piece: Token| {
        let text = piece.text.trim_end_matches('\n').to_owned();
        if piece.is_changed {
            Either::Left(view! { <mark>{text}</mark> })
        } else {
            Either::Right(text)
        }
    };
    view! { <span class="diff-text">{pieces.into_iter().map(piece).collect_view()}</span> }
}
