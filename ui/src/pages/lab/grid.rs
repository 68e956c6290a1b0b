//! The result grid: a row per member, and a column per read level.

use conclave_shared::ReadLevel;
use leptos::prelude::*;

use super::reads::{Lab, level_index};
use crate::{
    model::{
        failure::UserMessage,
        lab::{Cell, LabRead, MemberReads, cell::short, verdict::confirmed},
        text::grouped,
    },
    parts::{Icon, MessageLine, Name, Rows, Span, unless_hidden},
};

const LABEL: &str = "Results by node and level";
/// A smaller limit on the age of a stale read is usual, and shown only among the details.
const NOTABLE_AGE_MS: u64 = 1_000;

/// Shows what every member answered at every level.
#[component]
pub(super) fn Grid(lab: Lab) -> impl IntoView {
    let head = |level: ReadLevel| view! { <th scope="col">{level.as_str()}</th> };
    let row = move |line: Memo<MemberReads>| {
        let node = line.get().node;
        let address = move || match line.read().http.as_str() {
            "" => "serves this page".to_owned(),
            http => http.to_owned(),
        };
        let kind = move || {
            let status = lab.live.status.get()?;
            let member = status
                .members
                .iter()
                .find(|it| it.node == line.read().node)?;
            status
                .read_replicas
                .contains(&member.id)
                .then_some("read replica")
        };
        view! {
            <tr data-testid="lab-row" data-node=node.clone()>
                <th scope="row">
                    <span class="strong"><Name text=node.clone() /></span>
                    <Span class="hint" text=move || kind().unwrap_or_default() />
                    <Span class="hint cut lab-detail" text=address />
                </th>
                {ReadLevel::ALL.map(|level| view! { <GridCell lab line level /> })}
            </tr>
        }
    };
    view! {
        <div class="scroll" tabindex="0" role="region" aria-label=LABEL>
            <table class="table lab-grid" aria-label=LABEL>
                <thead><tr><th scope="col">"Node"</th> {ReadLevel::ALL.map(head)}</tr></thead>
                <tbody><Rows each=move || lab.lines.get() key=|line| line.node.clone() children=row /></tbody>
            </table>
        </div>
    }
}

#[component]
fn GridCell(lab: Lab, line: Memo<MemberReads>, level: ReadLevel) -> impl IntoView {
    // A memo, so that a repeated refusal keeps its details open.
    let shown = Memo::new(move |_| line.read().cells[level_index(level)].clone());
    let cell = move || shown.get();
    let failed = |what: String, why: UserMessage| {
        view! {
            <span class="lab-failed"><Icon name="warn" /><strong data-testid="lab-failed">{what}</strong></span>
            <MessageLine class="hint" text=why />
        }
        .into_any()
    };
    let content = move || match cell() {
        Cell::Empty => ().into_any(),
        Cell::Asking => view! { <Span class="waiting" text="Reading…" /> }.into_any(),
        Cell::Read(read) => {
            let behind = read.behind(confirmed(&lab.lines.read()), level);
            let value = read
                .value
                .as_deref()
                .map(|it| unless_hidden(short(it, lab.common.get())));
            answer(&read, value, behind, &line.read().node, level).into_any()
        }
        Cell::Refused { reason, .. } => failed("Refused".to_owned(), reason),
        Cell::OutOfReach { reason } => {
            failed("Not reachable from this browser".to_owned(), reason.into())
        }
    };
    view! {
        <td
            class="lab-cell"
            data-testid="lab-cell"
            data-node=line.get_untracked().node
            data-level=level.as_str()
            data-label=level.as_str()
            data-cell=move || cell().as_str()
        >
            {content}
        </td>
    }
}

fn answer(
    read: &LabRead,
    value: Option<String>,
    behind: String,
    node: &str,
    level: ReadLevel,
) -> impl IntoView + use<> {
    let revision = match read.revision {
        Some(revision) => format!("revision {}", grouped(revision)),
        None => format!("at revision {}", grouped(read.state)),
    };
    let way = read.path(node, level);
    let facts = format!("{revision}, {}", read.waited());
    let bound = read.bound(level).unwrap_or_default();
    let bound_class = match read.last_contact_ms {
        Some(NOTABLE_AGE_MS..) => "hint",
        _ => "hint lab-detail",
    };
    let timing = format!("Server-Timing: {}", read.timing);
    let is_newest = behind == "newest";
    let value = match value {
        Some(value) => {
            view! { <Span class="mono cut lab-value" testid="lab-value" text=value /> }.into_any()
        }
        None => view! { <Span class="quiet" text="no such key" /> }.into_any(),
    };
    view! {
        <span class="lab-line">
            {value}
            <span class=if is_newest { "hint" } else { "badge" } data-tone=(!is_newest).then_some("warn") data-testid="lab-behind">{behind}</span>
        </span>
        <Span class=bound_class testid="lab-age" text=bound />
        <span class="hint lab-detail" data-testid="lab-path" data-path=way.clone() title=timing>
            <Name text=way.clone() /><br />{facts}
        </span>
    }
}
