//! The earlier outages, restarts and leader changes that one node has seen.

use conclave_shared::api::timeline::ClusterChangeKind;
use leptos::prelude::*;

use crate::{
    api::{Live, LiveResource, members},
    browser::{day_of, time_of, time_of_day, zone_of},
    model::{
        news::LiveEvent,
        nodes::timeline::{OutageRow, rows},
        seats::NodeRole,
    },
    parts::{Button, Icon, Line, LoadStatus, Mark, Name, Rows, Span},
};

/// Polling interval, milliseconds.
const POLL_INTERVAL_MS: u32 = 3_000;
/// Number of rows that are shown at first.
const INITIAL_ROWS: usize = 5;

/// A row in its place in the list.
#[derive(Debug, Clone, PartialEq, Eq)]
struct ListedRow {
    row: OutageRow,
    /// Empty if the row above is of the same day.
    day: String,
    /// True for one of the incidents that the merged row above stands for.
    is_repeat: bool,
}

#[component]
pub(super) fn EarlierOutages() -> impl IntoView {
    let live = Live::from_context();
    let timeline = LiveResource::of(String::new(), async move |_, _| {
        members::timeline(live).await
    })
    .every(|_| POLL_INTERVAL_MS)
    .on_events(|event| matches!(event, LiveEvent::Leader(_)));
    let all = Memo::new(move |_| timeline.look(rows));
    let shows_older = RwSignal::new(false);
    let opened = RwSignal::new(Vec::<String>::new());
    let shown = move || {
        let all = all.read();
        let most = if shows_older.get() {
            all.len()
        } else {
            INITIAL_ROWS
        };
        listed(&all[..most.min(all.len())], &opened.read(), live.now.get())
    };
    let source = move || {
        timeline.look(|it| {
            let now = live.now.get();
            let (since, zone) = (since(it.since_ms, now), zone_of(now));
            format!("Seen by {} since {since}. Times in {zone}.", it.node)
        })
    };
    let older = move || all.read().len().saturating_sub(INITIAL_ROWS);
    let older_label = move || match shows_older.get() {
        true => "Hide older".to_owned(),
        false => format!("Show {} older", older()),
    };
    view! {
        <section class="nodes-past" aria-labelledby="nodes-past">
            <header>
                <h2 id="nodes-past">"Earlier outages and restarts"</h2>
                <Line class="hint" testid="node-marks-since" text=source />
            </header>
            <ol data-testid="node-marks">
                <Rows each=shown key=|it| it.row.id.clone() children=move |it| line(it, opened) />
            </ol>
            <LoadStatus state=move || timeline.state().or_empty(all.read().is_empty()) empty="None so far." testid="node-marks-problem" />
            <Button class="link-button" testid="node-marks-older" label=older_label hidden=move || older() == 0 on_click=move || shows_older.set(!shows_older.get()) />
        </section>
    }
    .into_any()
}

/// Puts the repeats of each `opened` row below it, and names each day once.
fn listed(rows: &[OutageRow], opened: &[String], now_ms: u64) -> Vec<ListedRow> {
    let (mut list, mut last_day) = (Vec::new(), String::new());
    let mut add = |row: &OutageRow, is_repeat: bool| {
        let mut day = day_of(row.time_ms, now_ms);
        match day == last_day {
            true => day.clear(),
            false => last_day.clone_from(&day),
        }
        list.push(ListedRow {
            row: row.clone(),
            day,
            is_repeat,
        });
    };
    for row in rows {
        add(row, false);
        if opened.contains(&row.id) {
            row.repeats.iter().for_each(|repeat| add(repeat, true));
        }
    }
    list
}

/// Completes "since": `09:15`, `yesterday` or `28 Dec`.
fn since(moment_ms: u64, now_ms: u64) -> String {
    match day_of(moment_ms, now_ms).as_str() {
        "Today" => time_of_day(moment_ms),
        "Yesterday" => "yesterday".to_owned(),
        day => day.to_owned(),
    }
}

fn line(listed: Memo<ListedRow>, opened: RwSignal<Vec<String>>) -> AnyView {
    let of = move |text: fn(&OutageRow) -> String| Signal::derive(move || text(&listed.read().row));
    let first = listed.get_untracked().row;
    let icon = match first.kind {
        ClusterChangeKind::Leader => view! { <Mark role=NodeRole::Leader /> }.into_any(),
        ClusterChangeKind::Unreachable => view! { <Mark role=NodeRole::Unreachable /> }.into_any(),
        ClusterChangeKind::Restart => view! { <Icon name="restart" /> }.into_any(),
        _ => view! { <Icon name="warn" /> }.into_any(),
    };
    let is_open = move || opened.read().contains(&listed.read().row.id);
    let toggle = move || {
        let (id, was_open) = (listed.get().row.id, is_open());
        opened.update(|ids| match was_open {
            true => ids.retain(|other| *other != id),
            false => ids.push(id),
        });
    };
    let each = (!first.repeats.is_empty()).then(|| {
        let label = move || if is_open() { "Hide each" } else { "Show each" }.to_owned();
        view! { <Button class="link-button" testid="node-mark-each" label on_click=toggle /> }
            .into_any()
    });
    view! {
        <li data-repeat=move || listed.read().is_repeat>
            <Span class="nodes-day" text=move || listed.get().day />
            <time title=of(|it| time_of(it.time_ms))>{of(|it| time_of_day(it.time_ms))}</time>
            <span class="with-icon">{icon}<span><Name text=first.node /><Span text=of(|it| format!(" {}", it.text)) /></span></span>
            <span class="nodes-loss"><Span text=of(|it| format!("{} ", it.consequence)) />{each}</span>
        </li>
    }
    .into_any()
}
