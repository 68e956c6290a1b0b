//! The table of who has access. A row opens its details and actions. It has the styles of Nodes.

use conclave_shared::api::tokens::{TokenKind, TokenState};
use leptos::prelude::*;
use wasm_bindgen::JsCast;
use web_sys::{Element, MouseEvent};

use super::AccessScreen;
use crate::{
    api::{Live, Login},
    browser::{time_of, when},
    model::{
        text::{exact_duration, grouped},
        tokens::{AccessRow, TokenAction, kind_word, permission_list},
    },
    parts::{Button, Fact, Icon, Line, LoadStatus, Name, Rows, Span, ViewState, aria},
};

const LABEL: &str = "Tokens, certificates and rules of log-in";
/// The heading and the class of each column.
const COLUMNS: [(&str, &str); 5] = [
    ("Name", "nodes-name"),
    ("Kind", "nodes-role"),
    ("Permissions", "access-allow"),
    ("State", "end"),
    ("Last use", "end"),
];
/// The most rows that are drawn. The filters search all.
const MAX_ROWS: usize = 200;

type RowFact = (&'static str, fn(&AccessRow) -> Option<String>);

const FACTS: [RowFact; 10] = [
    ("Name", |it| Some(it.name.clone())),
    ("Permissions", |it| Some(permission_list(&it.allow, "\n"))),
    ("Conditions", |it| Some(it.conditions())),
    ("Provider", |it| {
        let rule = it.rule.as_ref()?;
        Some(format!(
            "{} ({}), {}",
            rule.provider, rule.kind, rule.issuer
        ))
    }),
    ("A log-in lasts", |it| {
        Some(exact_duration(it.rule.as_ref()?.ttl_seconds * 1_000))
    }),
    ("Set on", |it| Some(it.nodes.join(", "))),
    ("Created by", |it| it.created_by.clone()),
    ("Created", |it| it.created_ms.map(time_of)),
    ("Expires", |it| it.expires_ms.map(time_of)),
    ("Last use", |it| it.last_used_ms.map(time_of)),
];

pub(super) fn table(screen: AccessScreen) -> AnyView {
    let (route, list) = (ViewState::from_context(), screen.list);
    let [name, prefix] = ["name", "write"].map(|it| route.param(it));
    let found = move |take: &mut dyn FnMut(&[&AccessRow])| {
        list.look(|it| take(&it.matching(&name.get().unwrap_or_default(), prefix.get())));
    };
    let rows = move || {
        let mut shown = Vec::new();
        found(&mut |rows| shown.extend(rows.iter().take(MAX_ROWS).map(|&it| it.clone())));
        shown
    };
    let total = Memo::new(move |_| {
        let mut total = 0;
        found(&mut |rows| total = rows.len());
        total
    });
    let more = move || match total.get().saturating_sub(MAX_ROWS) {
        0 => String::new(),
        more => format!("Not shown: {} more. Use the filters.", grouped(more as u64)),
    };
    view! {
        <div class="scroll" tabindex="0" role="region" aria-label=LABEL hidden=move || total.get() == 0>
            <table class="table nodes-table" aria-label=LABEL>
                <thead><tr>{COLUMNS.map(|(text, class)| view! { <th scope="col" class=class>{text}</th> })}<td class="nodes-open"></td></tr></thead>
                <Rows each=rows key=AccessRow::key children=move |row| lines(screen, row) />
            </table>
        </div>
        <Line class="warn" testid="access-more" text=more />
        <LoadStatus
            state=move || list.state().or_empty(total.get() == 0)
            empty="Nothing in this list matches."
            retry=move || list.refetch()
        />
    }
    .into_any()
}

/// A row, and below it the details while they are open.
fn lines(screen: AccessScreen, row: Memo<AccessRow>) -> AnyView {
    let (route, now) = (ViewState::from_context(), Live::from_context().now);
    let AccessRow { name, kind, .. } = row.get_untracked();
    let cell = move |column: usize, text: fn(&AccessRow, u64) -> String| {
        let (label, class) = COLUMNS[column];
        let text = Memo::new(move |_| text(&row.read(), now.get()));
        view! { <td class=class data-label=label><Span text /></td> }.into_any()
    };
    let last_use = |row: &AccessRow, now_ms| match row.last_used_ms {
        Some(moment_ms) => when(moment_ms, now_ms),
        None if row.rule.is_some() => "–".to_owned(),
        None => "not seen".to_owned(),
    };
    let is_open = Memo::new(move |_| route.address.read().get("token") == Some(&row.read().key()));
    let toggled = move || (!is_open.get()).then(|| row.read().key());
    let click = move |event: MouseEvent| {
        let target = event.target().map(JsCast::unchecked_into::<Element>);
        if target.is_some_and(|it| matches!(it.closest("a"), Ok(None))) {
            route.open("token", toggled().as_deref());
        }
    };
    view! {
        <tbody>
            <tr
                class="nodes-row"
                data-testid=if kind.is_some() { "access-row" } else { "access-rule" }
                data-name=name.clone()
                data-old=move || row.read().state != TokenState::Active
                aria-current=move || is_open.get().then_some("true")
                on:click=click
            >
                <th scope="row" class="nodes-name">
                    <a class="with-icon plain" data-row="" data-noscroll aria-expanded=move || aria(is_open.get()) href=move || route.link("token", toggled().as_deref())>
                        <Name of_client=true text=name.clone() />
                    </a>
                </th>
                {cell(1, |it, _| kind_word(it.kind).to_owned())}
                {cell(2, |it, _| permission_list(&it.allow, ", "))}
                {cell(3, AccessRow::state_text)}
                {cell(4, last_use)}
                <td class="nodes-open"><Icon name="chevron-right" /></td>
            </tr>
            {move || is_open.get().then(|| untrack(|| detail(screen, row)))}
        </tbody>
    }
    .into_any()
}

fn detail(screen: AccessScreen, row: Memo<AccessRow>) -> AnyView {
    let fact = move |&(label, text): &RowFact| {
        view! { <Fact label value=move || text(&row.read()).unwrap_or_default() /> }.into_any()
    };
    let button = move |&action: &TokenAction| {
        let [verb, testid, _] = action.words();
        let class = if action.ends_access() {
            "quiet-button danger"
        } else {
            ""
        };
        // The log-in screen would cover the new token before anybody could copy it.
        let off = move || {
            let is_own = Login::of_tab().name().as_ref() == Some(&row.read().name);
            (is_own && action.issues())
                .then(|| "Replace this page's own token with the command.".to_owned())
        };
        let ask = move || {
            let AccessRow { name, allow, .. } = row.get_untracked();
            screen.ask(action, name, allow);
        };
        view! { <Button class testid label=format!("{verb}…") writes=true off on_click=ask /> }
            .into_any()
    };
    let offered = Memo::new(move |_| row.read().actions());
    let hint = move || match (row.read().kind, row.read().state) {
        (None, _) => "To change a rule, edit the -login file on each node.",
        (_, TokenState::Suspended) => {
            "A restore has suspended this token. Replace it to use the name again."
        }
        (_, TokenState::Superseded) => {
            "This offline token is refused, because its name is recorded."
        }
        (Some(TokenKind::Offline), TokenState::Active) => {
            "This token carries its permissions. Replace it to have them recorded."
        }
        _ => "",
    };
    view! {
        <tr class="nodes-detail">
            <td colspan="6">
                <section data-testid="access-detail">
                    <dl class="properties">{FACTS.iter().map(fact).collect_view()}</dl>
                    <Line class="hint" text=hint />
                    <div class="toolbar">{move || offered.get().iter().map(button).collect_view()}</div>
                </section>
            </td>
        </tr>
    }
    .into_any()
}
