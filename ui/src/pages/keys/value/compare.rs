//! The three-way merge view: the opened value, the current value and the draft, chunk by chunk.

use leptos::prelude::*;

use super::{editors::KeyEditor, write};
use crate::{
    model::{
        text::{count, grouped, size},
        value::{
            diff::{Token, lines, words},
            draft::Draft,
            editing::{DraftMerge, EditState},
            merge::{Chunk, MergeKind, Side},
        },
    },
    parts::{Button, Fact, Line, Pieces, SecretGate},
};

/// Maximum chunks rendered. Above this, no side can be chosen.
const MAX_CHUNKS: usize = 300;
/// Maximum lines rendered per chunk.
const MAX_LINES: usize = 300;
/// Unchanged lines shown before and after a change.
const CONTEXT_LINES: usize = 2;

const SIDES: [Side; 3] = [Side::Opened, Side::Theirs, Side::Yours];

const fn of_side(side: Side) -> (&'static str, &'static str) {
    match side {
        Side::Opened => ("opened", "When you opened it"),
        Side::Theirs => ("theirs", "Now on the cluster"),
        Side::Yours => ("yours", "Yours"),
        Side::Both => ("both", "Keep both"),
    }
}

/// Shows the comparison and the actions that resolve the conflict.
#[component]
pub(super) fn Compare(
    work: KeyEditor,
    masked: Signal<Option<String>>,
    is_shown: RwSignal<bool>,
) -> impl IntoView {
    // Built once per conflicting revision; only the chosen sides are reactive.
    let revision = Memo::new(move |_| work.state.read().compared.as_ref().map(|it| it.revision));
    move || {
        let revision = grouped(revision.get()?);
        let state = work.state.get_untracked();
        let compared = state.compared.clone()?;
        let head = match (&compared.theirs, compared.origin.as_str()) {
            (Some(_), "") => format!("Revision {revision} was written while you were editing."),
            (Some(_), who) => format!("{who} wrote revision {revision} while you were editing."),
            (None, _) => format!("The key was deleted at revision {revision}. Recreate it?"),
        };
        let merge = compared.clone();
        let body = StoredValue::new(move || {
            if merge.chunks.is_empty() {
                sizes(&state, &merge).into_any()
            } else {
                table(work, &merge).into_any()
            }
        });
        Some(view! {
            <div class="value-page" data-testid="value-compare">
                <h2 data-testid="compare-head">{head}</h2>
                <SecretGate masked is_shown>{body.read_value()()}</SecretGate>
                <Resolutions work compared />
            </div>
        })
    }
}

/// Compares binary values by size.
fn sizes(state: &EditState, compared: &DraftMerge) -> impl IntoView + use<> {
    let yours = state.draft.as_ref().map(|draft| match draft {
        Draft::File { content, .. } => content.bytes.len(),
        Draft::Text(text) => text.len(),
    });
    let [opened, theirs] =
        [state.opened(), compared.theirs.as_ref()].map(|it| it.map(|it| it.bytes.len()));
    let fact = |(side, bytes): (Side, Option<usize>)| {
        let value = bytes.map_or_else(|| "none".to_owned(), |bytes| size(bytes as u64));
        view! { <Fact label=of_side(side).1 class="mono" value /> }
    };
    view! { <dl class="value-asked">{SIDES.into_iter().zip([opened, theirs, yours]).map(fact).collect_view()}</dl> }
}

fn table(work: KeyEditor, compared: &DraftMerge) -> impl IntoView + use<> {
    let chunks = &compared.chunks;
    let changes = chunks
        .iter()
        .filter(|chunk| chunk.kind != MergeKind::Same)
        .count();
    let mut change = 0;
    let row = |(at, chunk): (usize, &Chunk)| {
        if chunk.kind == MergeKind::Same {
            return unchanged(chunk, at == 0, at + 1 == chunks.len()).into_any();
        }
        change += 1;
        let legend = format!("Change {change} of {changes}: {}", describe(chunk.kind));
        let is_conflict = chunk.kind == MergeKind::Conflict;
        let kind = if is_conflict { "conflict" } else { "plain" };
        let sides = SIDES.into_iter().chain(is_conflict.then_some(Side::Both));
        let cells = sides.map(|side| cell(work, at, chunk, side)).collect_view();
        view! {
            <fieldset class="compare-stretch" data-testid="compare-stretch" data-kind=kind>
                <legend>{legend}</legend>
                {cells}
            </fieldset>
        }
        .into_any()
    };
    let rows = chunks
        .iter()
        .enumerate()
        .take(MAX_CHUNKS)
        .map(row)
        .collect_view();
    let left_out = if chunks.len() > MAX_CHUNKS {
        "Too many changes to show. Edit the merge, save your version, or take theirs."
    } else {
        ""
    };
    view! {
        <div class="compare-table">
            <div class="compare-names" aria-hidden="true">
                {SIDES.map(|side| view! { <Line class="compare-name" text=of_side(side).1 /> })}
            </div>
            {rows}
            <Line class="compare-same" text=left_out />
        </div>
    }
}

const fn describe(kind: MergeKind) -> &'static str {
    match kind {
        MergeKind::Same => "nobody changed this",
        MergeKind::Theirs => "only they changed this",
        MergeKind::Yours => "only you changed this",
        MergeKind::Both => "both made the same change",
        MergeKind::Conflict => "conflict, choose a version or keep both",
    }
}

fn line(pieces: Vec<Token>) -> impl IntoView {
    view! { <div class="compare-line"><Pieces pieces /></div> }
}

fn plain(text: &str) -> Vec<Token> {
    vec![Token {
        text: text.to_owned(),
        is_changed: false,
    }]
}

/// Shows an unchanged chunk, collapsed to the lines next to a change.
fn unchanged(chunk: &Chunk, is_first: bool, is_last: bool) -> impl IntoView + use<> {
    let all = lines(&chunk.opened);
    let head = if is_first {
        0
    } else {
        CONTEXT_LINES.min(all.len())
    };
    let tail = if is_last {
        0
    } else {
        CONTEXT_LINES.min(all.len() - head)
    };
    let gap = match (all.len() - head - tail) as u64 {
        0 => String::new(),
        skipped => count(skipped, "unchanged line", "unchanged lines"),
    };
    let [before, after] = [&all[..head], &all[all.len() - tail..]]
        .map(|part| part.iter().map(|text| line(plain(text))).collect_view());
    view! { <div class="compare-same mono">{before} <Line class="compare-gap" text=gap /> {after}</div> }
}

/// One side of a changed chunk, with the radio button that chooses it.
fn cell(work: KeyEditor, at: usize, chunk: &Chunk, side: Side) -> impl IntoView + use<> {
    let (name, word) = of_side(side);
    let is_taken = move || {
        work.state
            .read()
            .compared
            .as_ref()
            .is_some_and(|it| it.taken.get(at) == Some(&Some(side)))
    };
    let (opened, shown) = (lines(&chunk.opened), lines(chunk.of(side)));
    let is_paired = side != Side::Opened && opened.len() == shown.len();
    let marked = |(at, text): (usize, &&str)| {
        line(if is_paired {
            words(opened[at], text).1
        } else {
            plain(text)
        })
    };
    let texts = shown
        .iter()
        .enumerate()
        .take(MAX_LINES)
        .map(marked)
        .collect_view();
    let note = match shown.len() {
        0 => "no lines".to_owned(),
        1..=MAX_LINES => String::new(),
        all => count((all - MAX_LINES) as u64, "more line", "more lines"),
    };
    view! {
        <div class="compare-cell" data-side=name data-taken=is_taken>
            <label>
                <input
                    type="radio"
                    name=format!("take-{at}")
                    data-testid=format!("take-{name}")
                    prop:checked=is_taken
                    on:change=move |_| work.update(|state| state.take(at, side))
                />
                <span>{word}</span>
            </label>
            <div class="compare-text mono">{texts}</div>
            <Line class="quiet" text=note />
        </div>
    }
}

#[component]
fn Resolutions(work: KeyEditor, compared: DraftMerge) -> impl IntoView {
    let (mine, theirs, over) = match compared.theirs {
        Some(_) => (
            format!("Overwrite revision {}", grouped(compared.revision)),
            "Take theirs",
            compared.revision,
        ),
        None => ("Recreate key".to_owned(), "Leave it deleted", 0),
    };
    let is_binary = compared.chunks.is_empty();
    let undecided = move || {
        let state = work.state.read();
        let is_open = state.compared.as_ref()?.taken.contains(&None);
        is_open.then(|| "Choose a version for each conflict, or edit the merge.".to_owned())
    };
    let save = move || {
        work.update(|state| {
            state.merge();
            state.unmerged = None;
        });
        write::save_over(work, over);
    };
    let merge = view! {
        <Button class="primary" label="Save merge" testid="save-merge" writes=true off=move || work.write_off().or_else(undecided) on_click=save />
    };
    view! {
        <div class="toolbar">
            {(!is_binary && over > 0).then_some(merge)}
            <Button label=mine testid="save-mine" writes=true off=move || work.write_off() on_click=move || write::save_over(work, over) />
            <Button label="Edit merge" testid="edit-merge" hidden=is_binary on_click=move || work.update(EditState::merge) />
            <Button label=theirs testid="take-theirs" on_click=move || work.update(EditState::take_theirs) />
            <Button label="Back to my draft" testid="compare-back" on_click=move || work.update(|state| state.compared = None) />
        </div>
        <Line class="hint" text=move || undecided().unwrap_or_default() />
    }
}
