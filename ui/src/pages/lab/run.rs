//! Writes to the probe key, and a run of them that measures when each becomes visible on each node.

use conclave_shared::api::access::Permission;
use leptos::prelude::*;

use super::{probe_key, reads::Lab};
use crate::{
    api::{Login, replicas::Replica, write::ApiWrite},
    browser::{LocalTask, all, monotonic_ms, spawn},
    model::{
        address::Screen,
        lab::{MemberReads, REACH_LIMIT_MS, RUN, Strip, next_counter, strip::scale},
        nodes::probe::{micros, millis},
        text::grouped,
    },
    parts::{Button, Line, Rows, Span, WhyOff, link_to},
};

/// Size of one node's dot plot ("strip") in SVG units.
const WIDTH: u64 = 1_000;
const HEIGHT: u64 = 28;

/// The buttons that write. They work only while the probe key is shown.
#[component]
pub(super) fn WriteButtons(lab: Lab) -> impl IntoView {
    let denied = Signal::derive(|| Login::of_tab().lacks(Permission::Write(&probe_key())));
    let is_other = move || lab.key.get() != Some(probe_key());
    let off = move || {
        denied
            .get()
            .or_else(|| (is_other() || lab.is_busy.get()).then(String::new))
    };
    let write = move || {
        lab.is_busy.set(true);
        spawn(async move {
            lab.message.set(match write_probe(&probe_key()).await {
                Ok((counter, revision)) => {
                    format!(
                        "Wrote {counter} as revision {}, then read it from every node.",
                        grouped(revision)
                    )
                }
                Err(why) => why,
            });
            lab.read_again().await;
            lab.is_busy.set(false);
        });
    };
    view! {
        <div class="lab-writes">
            <Button label="Write a test value" testid="lab-write" writes=true off on_click=write />
            <Button label=format!("Run {RUN} writes") testid="lab-run" writes=true off on_click=move || spawn(run(lab, probe_key())) />
        </div>
        <Button label="Stop the run" testid="lab-stop" hidden=move || !lab.is_running.get() on_click=move || lab.is_running.set(false) />
        <p class="hint" data-testid="lab-only-probe" hidden=move || !is_other()>
            "This screen writes only the key "
            <a class="mono" href=|| link_to(Screen::Lab, "key", &probe_key())>{probe_key}</a> "."
        </p>
        <WhyOff denied />
    }
}

/// Increments the key's counter with a compare-and-swap. Returns the new counter and its
/// revision.
async fn write_probe(key: &str) -> Result<(u64, u64), String> {
    let own = Replica {
        address: None,
        key: key.to_owned(),
    };
    let (value, revision) = own.newest().await.map_err(|why| why.sentence())?;
    let Some(next) = next_counter(value.as_deref()) else {
        return Err(format!(
            "{key} is not a counter, so it was not overwritten. Delete it to go on."
        ));
    };
    let write = ApiWrite::put(key)
        .cas(revision)
        .content_type("text/plain")
        .body_text(&next.to_string());
    let answer = write.send(|_| {}).await.map_err(|why| match why.status() {
        412 => "Somebody else wrote the key meanwhile. Nothing was overwritten.".to_owned(),
        _ => why.sentence(),
    })?;
    Ok((next, answer.number("conclave-revision").unwrap_or_default()))
}

async fn run(lab: Lab, key: String) {
    lab.is_busy.set(true);
    lab.is_running.set(true);
    lab.lines.update(|lines| {
        for line in lines {
            line.strip = Strip::default();
        }
    });
    let mut done = 0;
    let mut problem = None;
    while done < RUN && lab.is_running.get_untracked() {
        match write_probe(&key).await {
            Ok((counter, _)) => look(lab, &key, counter, monotonic_ms()).await,
            Err(why) => {
                problem = Some(why);
                break;
            }
        }
        done += 1;
        lab.message.set(format!("{done} of {RUN} written."));
    }
    if let Some(why) = problem {
        lab.message
            .set(format!("Stopped after {done} of {RUN}: {why}"));
    }
    lab.is_running.set(false);
    lab.read_again().await;
    lab.is_busy.set(false);
}

/// Polls every node with stale reads until the node returns the counter.
async fn look(lab: Lab, key: &str, counter: u64, wrote: f64) {
    let lines = lab.lines.get_untracked();
    let tasks = lines.iter().map(|line| see(lab, key, line, counter, wrote));
    all(tasks.collect()).await;
}

fn see(lab: Lab, key: &str, line: &MemberReads, counter: u64, wrote: f64) -> LocalTask {
    let (node, replica) = (line.node.clone(), Lab::replica(key, line));
    let is_known = line.http.is_empty() || lab.observed.may_ask(&line.http);
    // Skip a node that already missed a write in this run: polling it would delay the others.
    let is_gone = line.strip.missed > 0;
    Box::pin(async move {
        let mut visible = None;
        while is_known && !is_gone && monotonic_ms() - wrote < f64::from(REACH_LIMIT_MS) {
            let Ok(value) = replica.value().await else {
                break;
            };
            if next_counter(value.as_deref()).is_some_and(|next| next > counter) {
                visible = Some(micros(monotonic_ms() - wrote));
                break;
            }
        }
        if !lab.is_running.get_untracked() {
            return;
        }
        lab.lines.update(|lines| {
            if let Some(line) = lines.iter_mut().find(|line| line.node == node) {
                line.strip.note(visible);
            }
        });
    })
}

/// Plots, for each node, how long each write took to become visible.
#[component]
pub(super) fn Strips(lab: Lab) -> impl IntoView {
    let edge = Memo::new(move |_| scale(lab.lines.read().iter().map(|line| &line.strip)));
    let has_run = move || {
        lab.lines
            .read()
            .iter()
            .any(|line| line.strip != Strip::default())
    };
    let about = move || match has_run() {
        true => String::new(),
        false => format!(
            "A run increments a counter {RUN} times. After each write it polls every node with stale \
             reads until the new value appears."
        ),
    };
    let row = move |line: Memo<MemberReads>| {
        let sentence = move || line.read().strip.sentence();
        // A dot is a tiny line with round caps, so that scaling the strip does not distort it. Its
        // height varies, so that dots with equal times do not hide each other.
        let dot = move |(at, us): (usize, &u64)| {
            let x = edge.get().min(*us) * WIDTH / edge.get().max(1);
            format!("M{x} {}h0.01", (at as u64 * 7) % (HEIGHT - 8) + 4)
        };
        view! {
            <div class="lab-strip" data-testid="lab-strip" data-node=line.get().node data-dots=move || line.read().strip.delays.len().to_string()>
                <strong>{line.get().node}</strong>
                <svg
                    class="lab-dots"
                    viewBox=format!("0 0 {WIDTH} {HEIGHT}")
                    preserveAspectRatio="none"
                    role="img"
                    aria-label=move || format!("{}: {}", line.read().node, sentence())
                >
                    <path class="lab-dot" vector-effect="non-scaling-stroke" d=move || String::from_iter(line.read().strip.delays.iter().enumerate().map(dot)) />
                </svg>
                <Span class="hint number" text=sentence />
            </div>
        }
    };
    view! {
        <section class="lab-run" aria-label="Run">
            <h2>"Time until a write is visible"</h2>
            <Line class="quiet" text=about />
            <div class="lab-strips" hidden=move || !has_run()>
                <Rows each=move || lab.lines.get() key=|line| line.node.clone() children=row />
                <div class="lab-scale number" aria-hidden="true">
                    <span>"0 ms"</span>
                    <Span text=move || millis(edge.get() / 2) />
                    <Span text=move || millis(edge.get()) />
                </div>
                <p class="hint">
                    "Each dot is the time from a write's response until a stale read returned the new value. "
                    "Includes the round trip from your browser."
                </p>
            </div>
        </section>
    }
}
