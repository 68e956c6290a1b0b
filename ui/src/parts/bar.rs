//! The warning bar below the status line: the current problem, links to other members, and a notice
//! on recovery.

use std::{
    cell::{Cell, RefCell},
    sync::Arc,
};

use conclave_shared::{MemberAddress, NodeStatus};
use leptos::prelude::{
    Get, GetUntracked, Memo, RwSignal, Set, Update, With, WithUntracked, provide_context,
    use_context, window,
};

use super::certificate_hint;
use crate::model::order::sort;
use crate::{
    api::{
        Live,
        http::{FetchRequest, member_origin},
    },
    dom::{View, button, each, effect, el, icon, monotonic_ms, pause, spawn_apart, when},
    model::{
        connection::StreamStatus,
        live::{
            recovery::{HealthSample, Recovery},
            status::is_cut_off,
            trouble::{
                StatusProbe, Trouble, announced, caught_up, copy_age_ms, leads, sentence, trouble,
            },
        },
        room::{DiskWarning, room},
    },
    route::Route,
};

/// Interval between probes of a member, milliseconds.
const ROUND_MS: u32 = 2_000;
/// Longest wait for a member's answer, milliseconds.
const PROBE_MS: u32 = 1_500;
/// How long the recovery notice is shown, milliseconds.
const NOTICE_MS: u32 = 8_000;

/// State of the bar.
#[derive(Clone, Copy)]
struct BarState {
    live: Live,
    route: Route,
    /// The last time, on the node's clock, at which its data was known to be current.
    fresh: RwSignal<Option<u64>>,
    /// Since when the node has been without a majority, by its clock.
    ill: RwSignal<Option<u64>>,
    probes: RwSignal<Vec<StatusProbe>>,
    /// Counts the outages, so that probe responses from an earlier one are ignored.
    trouble_number: RwSignal<u64>,
    trouble: Memo<Option<Trouble>>,
    /// The recovery notice, cleared after a few seconds.
    caught_up: RwSignal<String>,
}

/// The serving node's current problem and the other members' probe results, shared by all screens.
#[derive(Clone, Copy)]
pub(crate) struct OutageInfo {
    pub(crate) trouble: Memo<Option<Trouble>>,
    pub(crate) probes: RwSignal<Vec<StatusProbe>>,
}

impl OutageInfo {
    /// Returns the shared outage state.
    ///
    /// # Panics
    ///
    /// If called outside the reactive scope that provides this context.
    pub(crate) fn from_context() -> Self {
        use_context().expect("the warning bar provides the outage state")
    }
}

/// Shows the bar; to be called once, by the shell, before the screens.
pub(crate) fn bar() -> View {
    let live = Live::from_context();
    let (fresh, ill) = (RwSignal::new(None), RwSignal::new(None));
    let probes = RwSignal::new(Vec::new());
    let found = Memo::new(move |_| {
        let now = live.now.get();
        let ill_ms = ill.get().map_or(0, |since: u64| now.saturating_sub(since));
        let is_online = window().navigator().on_line();
        let (connection, refused) = (live.connection.get(), live.refused.get());
        live.status.with(|status| {
            let status = status.as_deref()?;
            probes.with(|probes| trouble(status, connection, is_online, refused, ill_ms, probes))
        })
    });
    let course = BarState {
        live,
        route: Route::from_context(),
        fresh,
        ill,
        probes,
        trouble_number: RwSignal::new(0),
        trouble: found,
        caught_up: RwSignal::new(String::new()),
    };
    provide_context(OutageInfo {
        trouble: found,
        probes,
    });
    effect(move || course.note_health());
    course.watch_recovery();
    View::from(vec![
        when(
            move || course.trouble.get().is_some(),
            move || course.section(),
        ),
        no_room(live),
        course.recovery_notice(),
        newer(live),
        announcer(course),
    ])
}

impl BarState {
    /// Records when the node's data became stale.
    fn note_health(self) {
        self.live.status.with(|status| {
            let Some(status) = status.as_deref() else {
                return;
            };
            let known = copy_age_ms(status).map(|old| status.now_ms.saturating_sub(old));
            if !is_cut_off(status) {
                self.fresh.set(Some(status.now_ms));
                self.ill.set(None);
                return;
            }
            if self.ill.get_untracked().is_none() {
                self.ill.set(Some(status.now_ms));
            }
            if let Some(known) = known {
                self.fresh.set(Some(known));
            }
        });
    }

    /// Reports once how many entries the node caught up after an outage.
    fn watch_recovery(self) {
        let recovery = Cell::new(Recovery::default());
        effect(move || {
            let (trouble, connection) = (self.trouble.get(), self.live.connection.get());
            let Some(status) = self.live.status.get() else {
                return;
            };
            let mut followed = recovery.get();
            let recovered = followed.look(HealthSample {
                at_ms: monotonic_ms(),
                is_ill: trouble.is_some(),
                is_connected: connection == StreamStatus::Live,
                reported_ms: status.now_ms,
                applied: status.applied_index,
                goal: self.goal(&status),
            });
            recovery.set(followed);
            if let Some(recovered) = recovered {
                self.tell(caught_up(&status.node, recovered));
            }
        });
    }

    /// Shows the recovery notice for a few seconds.
    fn tell(self, text: String) {
        let message = self.caught_up;
        message.set(text.clone());
        // Detached, because the calling effect reruns on the next heartbeat and would cancel the
        // task.
        spawn_apart(async move {
            pause(NOTICE_MS).await;
            // Do not clear a later notice.
            if message.get_untracked() == text {
                message.set(String::new());
            }
        });
    }

    /// The leader's last reported commit index; none while its status is unavailable.
    fn goal(self, status: &NodeStatus) -> Option<u64> {
        self.live.cluster.with_untracked(|cluster| {
            let mut members = cluster.iter().flat_map(|cluster| &cluster.members);
            let leader =
                members.find(|member| Some(&member.address.node) == status.leader.as_ref())?;
            Some(leader.status.as_ref()?.commit_index)
        })
    }

    fn section(self) -> View {
        self.ask_members();
        let text = move || {
            let Some(trouble) = self.trouble.get() else {
                return String::new();
            };
            let now = self.live.now.get();
            let old = self.fresh.get().map(|fresh| now.saturating_sub(fresh));
            self.live.status.with(|status| {
                let status = status.as_deref();
                self.probes.with(|probes| {
                    status.map_or_else(String::new, |status| sentence(trouble, status, old, probes))
                })
            })
        };
        let is_retried = move || self.trouble.get().is_some_and(Trouble::is_of_connection);
        el("section")
            .class("bar")
            .testid("bar")
            .attr("aria-label", "Connection or cluster problem")
            .attr_of("data-kind", move || {
                Some(self.trouble.get()?.as_str().to_owned())
            })
            .child(icon("warn"))
            .child(el("p").class("bar-text").testid("bar-text").text_of(text))
            .child(
                button("Retry now")
                    .testid("bar-retry")
                    .shown_if(is_retried)
                    .on_click(move || self.live.retry()),
            )
            .child(self.members())
            .into()
    }

    /// Lists the probed members. Each reachable one links to the same page on its own dashboard.
    fn members(self) -> View {
        let row = move |probe: RwSignal<StatusProbe>| {
            let is_reached = move || probe.with(|probe| probe.status.is_some());
            let address = move || {
                let page = self.route.address().href();
                probe.with(|probe| format!("{}{page}", member_origin(&probe.http)))
            };
            let link = el("a")
                .testid("bar-node")
                .attr_of("data-node", move || {
                    Some(probe.with(|probe| probe.node.clone()))
                })
                .attr_of("data-reachable", move || Some(is_reached().to_string()))
                .attr_of("href", move || is_reached().then(address))
                .text_of(move || probe.with(|probe| probe.node.clone()));
            el("li").child(link).text(" ").child(
                el("span")
                    .class("quiet")
                    .text_of(move || probe.with(StatusProbe::word)),
            )
        };
        let probes = self.probes;
        let unreachable = move || {
            let silent = probes
                .get()
                .into_iter()
                .filter(|probe| probe.status.is_none());
            silent.map(|probe| (probe.node, probe.http)).collect()
        };
        el("div")
            .class("bar-nodes")
            .shown_if(move || probes.with(|probes| !probes.is_empty()))
            .child(el("span").class("quiet").text("From your browser:"))
            .child(el("ul").child(each(move || probes.get(), |probe| probe.node.clone(), row)))
            .child(certificate_hint(Box::new(unreachable)))
            .into()
    }

    /// Polls the other members' status during an outage.
    fn ask_members(self) {
        self.probes.set(Vec::new());
        self.trouble_number.update(|number| *number += 1);
        let number = self.trouble_number.get_untracked();
        let Some(status) = self.live.status.get_untracked() else {
            return;
        };
        for member in &status.members {
            if member.node != status.node {
                // Detached: the request is not aborted when the bar closes; its response is
                // ignored.
                spawn_apart(self.ask(member.clone(), number));
            }
        }
    }

    async fn ask(self, member: MemberAddress, number: u64) {
        let is_needed = move || {
            self.trouble.get_untracked().is_some() && self.trouble_number.get_untracked() == number
        };
        while is_needed() {
            let request = FetchRequest::get("/api/status")
                .at(&member.http)
                .timeout(PROBE_MS);
            let status = request.json::<NodeStatus>().await.ok();
            if !is_needed() {
                return;
            }
            let probe = StatusProbe {
                node: member.node.clone(),
                http: member.http.clone(),
                status: status.map(Arc::new),
            };
            self.probes.update(|probes| {
                probes.retain(|other| other.node != probe.node);
                probes.push(probe);
                sort(probes, |a, b| a.node.cmp(&b.node));
            });
            pause(ROUND_MS).await;
        }
    }

    fn recovery_notice(self) -> View {
        let message = self.caught_up;
        el("p")
            .class("bar quiet-bar")
            .testid("caught-up")
            .attr("role", "status")
            .shown_if(move || self.trouble.get().is_none() && message.with(|text| !text.is_empty()))
            .text_of(move || message.get())
            .into()
    }
}

/// The warning that disks are full and writes are refused.
fn no_room(live: Live) -> View {
    let refused = Memo::new(move |_| {
        let (status, cluster) = (live.status.get()?, live.cluster.get());
        match room(&status, cluster.as_deref()) {
            Some(DiskWarning::Refused(text)) => Some(text),
            _ => None,
        }
    });
    el("section")
        .class("bar")
        .testid("no-room")
        .attr("aria-label", "Full disks")
        .shown_if(move || refused.with(Option::is_some))
        .child(icon("warn"))
        .child(
            el("p")
                .class("bar-text")
                .text_of(move || refused.get().unwrap_or_default()),
        )
        .into()
}

/// Offers a reload when the node serves a different dashboard build.
fn newer(live: Live) -> View {
    let first = RefCell::new(None::<String>);
    let build = Memo::new(move |_| {
        live.status
            .with(|status| Some(status.as_ref()?.ui_build.clone()))
    });
    let is_newer = move || {
        let Some(now) = build.get() else { return false };
        *first.borrow_mut().get_or_insert_with(|| now.clone()) != now
    };
    let text = move || {
        let node = live
            .status
            .with(|status| Some(status.as_ref()?.node.clone()));
        format!(
            "{} now serves a different version of the dashboard.",
            node.unwrap_or_default()
        )
    };
    // Fails only if navigation is blocked.
    let reload = || drop(window().location().reload());
    el("div")
        .class("bar quiet-bar")
        .testid("newer")
        .shown_if(is_newer)
        .child(icon("info"))
        .child(el("p").class("bar-text").text_of(text))
        .child(button("Reload").on_click(reload))
        .into()
}

/// Announces leader changes and problems to screen readers.
fn announcer(course: BarState) -> View {
    let message = RwSignal::new(String::new());
    let last = RefCell::new(None::<String>);
    let live = course.live;
    effect(move || {
        let leader = live.status.with(|status| {
            let status = status.as_deref()?;
            Some((status.leader.clone()?, status.term))
        });
        let Some((leader, term)) = leader else { return };
        let was = last.replace(Some(leader.clone()));
        if let Some(was) = was
            && let Some(text) = leads(&was, &leader, term)
        {
            message.set(text);
        }
    });
    effect(move || {
        let Some(trouble) = course.trouble.get() else {
            return;
        };
        let node = live
            .status
            .with_untracked(|status| status.as_ref().map(|status| status.node.clone()));
        message.set(announced(trouble, &node.unwrap_or_default()));
    });
    el("p")
        .class("off-screen")
        .testid("announcer")
        .attr("role", "status")
        .text_of(move || message.get())
        .into()
}
