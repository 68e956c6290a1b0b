//! The Lab screen: reads one key from every member at every level at once, to show each level's
//! guarantee.

mod grid;
mod run;

use conclave_shared::{ReadLevel, api::access::Permission};
use leptos::prelude::{
    Get, GetUntracked, Memo, Owner, RwSignal, Set, Update, With, WithUntracked, untrack,
};
use web_sys::AbortController;

use crate::model::order::sort;
use crate::{
    api::{HistorySignal, Live, Login, replicas::Replica, write::ApiWrite},
    dom::{El, LocalTask, View, all, button, effect, el, icon, spawn, target_value, when, within},
    model::{
        access::ListedNames,
        address::{Address, Screen},
        lab::{Cell, MemberReads, PROBE_KEY, next_counter, verdict},
        text::grouped,
    },
    parts::{age_of, certificate_hint, title, writing_button},
    route::{Route, link},
};

/// What the parts of this screen share.
#[derive(Debug, Clone, Copy)]
struct Lab {
    live: Live,
    observed: HistorySignal,
    key: Memo<Option<String>>,
    lines: RwSignal<Vec<MemberReads>>,
    /// Number of the current round of reads. Responses from earlier rounds are ignored.
    round: RwSignal<u32>,
    /// When the last round of reads began, on the node's clock.
    read_ms: RwSignal<Option<u64>>,
    /// The last action's result.
    message: RwSignal<String>,
    is_busy: RwSignal<bool>,
    /// True during a run; clearing it stops the run.
    is_running: RwSignal<bool>,
}

impl Lab {
    fn start() -> Self {
        Self {
            live: Live::from_context(),
            observed: HistorySignal::from_context(),
            key: Route::from_context().query("key"),
            lines: RwSignal::new(Vec::new()),
            round: RwSignal::new(0),
            read_ms: RwSignal::new(None),
            message: RwSignal::new(String::new()),
            is_busy: RwSignal::new(false),
            is_running: RwSignal::new(false),
        }
    }

    /// The members' names and HTTP addresses in order; the serving node has no address.
    fn members(self) -> Vec<(String, String)> {
        self.live.status.with(|status| {
            let Some(status) = status else {
                return Vec::new();
            };
            let http = |node: &str, http: &str| match node == status.node {
                true => String::new(),
                false => http.to_owned(),
            };
            let mut members: Vec<_> = status
                .members
                .iter()
                .map(|member| (member.node.clone(), http(&member.node, &member.http)))
                .collect();
            sort(&mut members, Ord::cmp);
            members.dedup_by(|one, other| one.0 == other.0);
            members
        })
    }

    /// The names and addresses of the other members that did not respond.
    fn unreachable(self) -> Vec<(String, String)> {
        let is_silent = |line: &&MemberReads| {
            !line.http.is_empty()
                && matches!(
                    line.cells[level_index(ReadLevel::Stale)],
                    Cell::OutOfReach { .. }
                )
        };
        self.lines.with(|lines| {
            lines
                .iter()
                .filter(is_silent)
                .map(|line| (line.node.clone(), line.http.clone()))
                .collect()
        })
    }

    fn replica(key: &str, line: &MemberReads) -> Replica {
        Replica {
            address: Some(line.http.clone()).filter(|http| !http.is_empty()),
            key: key.to_owned(),
        }
    }

    /// Repeats all reads of the selected key.
    async fn read_again(self) {
        if let Some(key) = self.key.get_untracked() {
            self.read_all(key).await;
        }
    }

    /// Reads the key from every member at every level, concurrently.
    async fn read_all(self, key: String) {
        let round = self.round.get_untracked() + 1;
        self.round.set(round);
        self.read_ms.set(Some(self.live.now.get_untracked()));
        let members = untrack(|| self.members());
        self.lines.update(|lines| {
            let kept = std::mem::take(lines);
            let line = |(node, http): (String, String)| {
                let old = kept.iter().find(|line| line.node == node);
                MemberReads {
                    strip: old.map(|line| line.strip.clone()).unwrap_or_default(),
                    cells: [Cell::Asking, Cell::Asking, Cell::Asking],
                    node,
                    http,
                }
            };
            *lines = members.into_iter().map(line).collect();
        });
        let lines = self.lines.get_untracked();
        let tasks = lines.iter().map(|line| self.read_line(round, &key, line));
        all(tasks.collect()).await;
    }

    fn read_line(self, round: u32, key: &str, line: &MemberReads) -> LocalTask {
        let (node, http) = (line.node.clone(), line.http.clone());
        let replica = Self::replica(key, line);
        Box::pin(async move {
            if !http.is_empty() && !self.observed.may_ask(&http) {
                let reason =
                    "This node joined after the page was opened: reload the page.".to_owned();
                for level in ReadLevel::ALL {
                    let reason = reason.clone();
                    self.put(round, &node, level, Cell::OutOfReach { reason });
                }
                return;
            }
            let Ok(reach) = AbortController::new() else {
                return;
            };
            let one = |level: ReadLevel| -> LocalTask {
                let (node, replica, reach) = (node.clone(), replica.clone(), reach.clone());
                Box::pin(async move {
                    let cell = match level {
                        ReadLevel::Stale => replica.stale().await,
                        _ => replica.at(level, &reach).await,
                    };
                    // A node that is unreachable for stale reads is unreachable at every level.
                    if level == ReadLevel::Stale && matches!(cell, Cell::OutOfReach { .. }) {
                        reach.abort();
                    }
                    self.put(round, &node, level, cell);
                })
            };
            all(ReadLevel::ALL.map(one).into()).await;
        })
    }

    fn put(self, round: u32, node: &str, level: ReadLevel, cell: Cell) {
        if self.round.get_untracked() != round {
            return;
        }
        self.lines.update(|lines| {
            if let Some(line) = lines.iter_mut().find(|line| line.node == node) {
                line.cells[level_index(level)] = cell;
            }
        });
    }

    /// Increments the key's counter with a compare-and-swap. Returns the new counter and its
    /// revision.
    async fn write_probe(self, key: &str) -> Result<(u64, u64), String> {
        let own = Replica {
            address: None,
            key: key.to_owned(),
        };
        let (value, revision) = own.newest().await.map_err(|why| why.sentence())?;
        let Some(next) = next_counter(value.as_deref()) else {
            return Err(format!(
                "{key} is not a counter, so it was not overwritten. Choose another key, such \
                 as {PROBE_KEY}."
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
}

const fn level_index(level: ReadLevel) -> usize {
    match level {
        ReadLevel::Stale => 0,
        ReadLevel::Default => 1,
        ReadLevel::Consistent => 2,
    }
}

/// Shows the screen.
pub(crate) fn page() -> View {
    let lab = Lab::start();
    let members = Memo::new(move |_| lab.members());
    effect(move || {
        let key = lab.key.get();
        if members.with(Vec::is_empty) {
            return;
        }
        // Changing the key resets the experiment.
        lab.is_running.set(false);
        lab.lines.set(Vec::new());
        if let Some(key) = key {
            spawn(lab.read_all(key));
        }
    });
    let has_key = move || lab.key.with(Option::is_some);
    el("div")
        .class("screen lab")
        .child(el("div").class("screen-head").child(title("Lab")))
        .child(el("p").class("quiet lab-about").text(
            "Read one key from every node at every consistency level, directly from your \
                 browser.",
        ))
        .child(tools(lab))
        .child(when(has_key, move || {
            View::from(vec![
                outcome(lab).into(),
                grid::grid(lab),
                certificate_hint(Box::new(move || lab.unreachable())),
                run::strips(lab),
            ])
        }))
        .child(when(
            move || !has_key(),
            || {
                el("div")
                    .class("empty")
                    .child(icon("lab"))
                    .child(el("h2").text("Choose a key"))
                    .child(el("p").text(
                        "The grid shows the value each node returns, how fresh it is, and how \
                         the read was served.",
                    ))
                    .child(
                        link(|| Address::of(Screen::Lab).with("key", Some(&probe_key())))
                            .class("button primary")
                            .testid("lab-begin")
                            .text_of(|| format!("Use the key {}", probe_key())),
                    )
                    .into()
            },
        ))
        .into()
}

fn tools(lab: Lab) -> El {
    let route = Route::from_context();
    let typed = RwSignal::new(lab.key.get_untracked().unwrap_or_default());
    effect(move || typed.set(lab.key.get().unwrap_or_default()));
    let owner = Owner::current().unwrap_or_default();
    let submit = move |event: web_sys::Event| {
        event.prevent_default();
        let key = typed.get_untracked();
        if key.is_empty() {
            return;
        }
        let to = Address::of(Screen::Lab).with("key", Some(&key));
        if route.current() == to {
            owner.with(|| spawn(lab.read_all(key)));
        } else {
            route.go(to);
        }
    };
    el("form")
        .class("lab-tools")
        .on("submit", submit)
        .child(
            el("label")
                .class("field")
                .child(el("span").class("label").text("Key"))
                .child(
                    el("input")
                        .class("mono")
                        .attr("autocomplete", "off")
                        .attr("spellcheck", "false")
                        .attr("placeholder", PROBE_KEY)
                        .testid("lab-key")
                        .value_of(move || typed.get())
                        .on("input", move |event| typed.set(target_value(&event))),
                ),
        )
        .child(button("Read all").attr("type", "submit").testid("lab-read"))
        .child(writes(lab))
        .child(run::stop_button(lab))
}

/// The buttons that write.
fn writes(lab: Lab) -> El {
    let is_idle = move || lab.key.with(Option::is_some) && !lab.is_busy.get();
    let write = move || {
        let Some(key) = lab.key.get_untracked() else {
            return;
        };
        spawn(async move {
            lab.is_busy.set(true);
            let wrote = lab.write_probe(&key).await;
            lab.message.set(match wrote {
                Ok((counter, revision)) => format!(
                    "Wrote {counter} as revision {}, then read it from every node.",
                    grouped(revision)
                ),
                Err(why) => why,
            });
            lab.read_again().await;
            lab.is_busy.set(false);
        });
    };
    el("fieldset")
        .class("lab-writes")
        .flag_of("disabled", move || !is_idle())
        .child(
            writing_button("Write a test value")
                .testid("lab-write")
                .on_click(within(write)),
        )
        .child(run::start_button(lab))
}

/// Shows the summary of the reads and the last action's result.
fn outcome(lab: Lab) -> El {
    let proven = Memo::new(move |_| lab.lines.with(|lines| verdict(lines)).unwrap_or_default());
    el("div")
        .class("lab-outcome")
        .child(
            el("p")
                .class("lab-verdict")
                .testid("lab-verdict")
                .attr("aria-live", "polite")
                .text_of(move || proven.get()),
        )
        .child(
            el("p")
                .class("hint")
                .child(
                    el("span")
                        .testid("lab-said")
                        .attr("role", "status")
                        .text_of(move || lab.message.get()),
                )
                .text(" ")
                .child(
                    el("span")
                        .shown_if(move || lab.read_ms.with(Option::is_some))
                        .text("Read ")
                        .child(age_of(move || lab.read_ms.get()))
                        .text("."),
                ),
        )
}

/// The members that the grid shows, in order.
fn names(lab: Lab) -> Vec<String> {
    lab.lines
        .with(|lines| lines.iter().map(|line| line.node.clone()).collect())
}

/// Applies `of` to one member's results, with reactive tracking.
fn of_line<T: Default>(lab: Lab, node: &str, of: impl FnOnce(&MemberReads) -> T) -> T {
    lab.lines.with(|lines| {
        let line = lines.iter().find(|line| line.node == node);
        line.map(of).unwrap_or_default()
    })
}

/// Returns all members' results, untracked.
fn lines_now(lab: Lab) -> Vec<MemberReads> {
    lab.lines.with_untracked(Clone::clone)
}

/// The suggested key, under a prefix that the token may write, or at least read.
fn probe_key() -> String {
    let login = Login::of_tab();
    let prefixes = login
        .read(|token| token.prefixes(ListedNames::Keys))
        .unwrap_or_default();
    let writable = prefixes
        .iter()
        .find(|prefix| login.allows(Permission::Write(prefix)));
    match writable.or(prefixes.first()) {
        Some(prefix) if !PROBE_KEY.starts_with(prefix.as_str()) => format!("{prefix}{PROBE_KEY}"),
        _ => PROBE_KEY.to_owned(),
    }
}
