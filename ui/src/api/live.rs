//! The live view of the serving node: its status, its cluster and its event stream.

use std::{cell::RefCell, collections::BTreeMap, rc::Rc, sync::Arc};

use conclave_shared::{
    ClusterStatus, NodeStatus,
    api::{access::SecurityMode, events::LeaderChange},
    sse::SseMessage,
    verdict::HealthVerdict,
};
use leptos::prelude::*;
use web_sys::{AbortController, Event};

use super::{
    Login,
    diagnosis::{NodeCondition, ask_node},
    stream,
};
use crate::{
    browser::{TaskScope, every, listen, monotonic_ms, pause, spawn_apart},
    model::{
        connection::StreamStatus,
        live::{
            late_ticks::LateTicks,
            resume::{Action, Hangup, Inbox, Resume},
            status::{with_leader_change, writes_off},
            trouble::is_lost,
        },
        news::{Interest, LiveEvent},
    },
};

/// Timer interval, in milliseconds.
const TICK_INTERVAL_MS: u64 = 250;
/// Time without contact after which the page shows that time, in milliseconds. A heartbeat is due
/// every second.
const NOTABLE_SILENCE_MS: f64 = 2_000.0;
/// Pause between two requests for the status while there is no stream, in milliseconds.
const POLL_PAUSE_MS: f64 = 1_000.0;

/// If the offset between the node's clock and the browser's changes by this much, the node's clock
/// has jumped. Smaller changes count as network delay.
const CLOCK_JUMP_MS: f64 = 1_000.0;

type LiveListener = Rc<dyn Fn(&[LiveEvent])>;

/// Reactive state of the serving node. Cheap to copy: all fields are handles.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Live {
    /// The node's latest status; `None` until the first arrives.
    pub(crate) status: RwSignal<Option<Arc<NodeStatus>>>,
    /// The node's latest view of all members; `None` until the first arrives.
    pub(crate) cluster: RwSignal<Option<Arc<ClusterStatus>>>,
    /// The state of the connection to the node.
    pub(crate) connection: RwSignal<StreamStatus>,
    /// The node's wall clock, milliseconds since 1970; ticks once a second. Ages are counted from
    /// it.
    pub(crate) now: RwSignal<u64>,
    /// Time since the last contact, in milliseconds; 0 while heartbeats arrive.
    pub(crate) silence: RwSignal<u64>,
    /// HTTP status of the last connection attempt, if its response was not an event stream.
    pub(crate) refused: RwSignal<Option<u16>>,
    /// The verdict on a node that responds, but serves no data. Such a node has no stream.
    pub(crate) diagnosis: RwSignal<Option<HealthVerdict>>,
    /// The node serves data, and has given its status although its stream is lost.
    pub(super) responds: RwSignal<bool>,
    /// The reason why writes are disabled; `None` while they are enabled.
    pub(crate) writes_off: Memo<Option<String>>,
    /// The revision after which the latest event filter applies. Set whenever a filter is chosen.
    pub(super) subscription: RwSignal<u64>,
    inner: StoredValue<Rc<RefCell<LiveInner>>, LocalStorage>,
}

/// The non-reactive state.
struct LiveInner {
    resume: Resume,
    connection: Option<AbortController>,
    /// Events to deliver at the next animation frame.
    queue: Vec<LiveEvent>,
    /// The node's wall clock minus this browser's monotonic one, milliseconds.
    clock_ms: f64,
    ticks: LateTicks,
    /// When the next request for the status is due; never while one is in flight.
    poll_due_ms: f64,
    /// The last such request found a node that serves data, while the stream was lost.
    serves_without_stream: bool,
    next: u64,
    listeners: BTreeMap<u64, LiveListener>,
    interests: BTreeMap<u64, Interest>,
}

impl LiveInner {
    /// Subscribes to as much of the current filter as the token allows.
    fn subscribe(&mut self) {
        let interest = self
            .interests
            .values()
            .next_back()
            .cloned()
            .unwrap_or_default();
        self.resume
            .want(monotonic_ms(), Login::of_tab().narrow(interest));
    }
}

impl Live {
    /// Connects to the serving node; called once, by the shell.
    pub(crate) fn start() -> Self {
        let status = RwSignal::new(None::<Arc<NodeStatus>>);
        let connection = RwSignal::new(StreamStatus::Reconnecting(0));
        let inner = LiveInner {
            resume: Resume::new(monotonic_ms()),
            connection: None,
            queue: Vec::new(),
            clock_ms: 0.0,
            ticks: LateTicks::default(),
            poll_due_ms: 0.0,
            serves_without_stream: false,
            next: 0,
            listeners: BTreeMap::new(),
            interests: BTreeMap::new(),
        };
        let live = Self {
            status,
            cluster: RwSignal::new(None),
            connection,
            now: RwSignal::new(0),
            silence: RwSignal::new(0),
            refused: RwSignal::new(None),
            diagnosis: RwSignal::new(None),
            responds: RwSignal::new(false),
            writes_off: Memo::new(move |_| {
                let connection = connection.get();
                status.with(|status| writes_off(status.as_deref(), connection))
            }),
            subscription: RwSignal::default(),
            inner: StoredValue::new_local(Rc::new(RefCell::new(inner))),
        };
        provide_context(live);
        live.follow_the_browser();
        Effect::new(move || live.connect_with_token());
        every(TICK_INTERVAL_MS, move || live.tick());
        live
    }

    /// Returns the shared live view.
    ///
    /// # Panics
    ///
    /// If called outside the reactive scope that provides this context.
    pub(crate) fn from_context() -> Self {
        use_context().expect("the shell starts the live view")
    }

    /// Calls `listener` with each batch of events, under the current owner and until that is
    /// cleaned up.
    pub(crate) fn on_news(self, listener: impl Fn(&[LiveEvent]) + 'static) {
        let scope = TaskScope::current();
        let acting = move |news: &[LiveEvent]| scope.run(&mut || listener(news));
        let number = self.with_inner(|inner| {
            inner.next += 1;
            inner.listeners.insert(inner.next, Rc::new(acting));
            inner.next
        });
        on_cleanup(move || {
            self.with_inner(|inner| drop(inner.listeners.remove(&number)));
        });
    }

    /// Sets the event filter while the current screen is shown; the default is all events. Leader
    /// and member events always arrive. The filter set last wins.
    pub(crate) fn want(self, interest: Interest) {
        let number = self.with_inner(|inner| {
            inner.next += 1;
            inner.interests.insert(inner.next, interest);
            inner.next
        });
        self.reconsider();
        on_cleanup(move || {
            self.with_inner(|inner| drop(inner.interests.remove(&number)));
            self.reconsider();
        });
    }

    /// The revision after which the stream delivers changes; `None` before the first contact.
    pub(crate) fn cursor(self) -> Option<u64> {
        self.with_inner(|inner| inner.resume.cursor())
    }

    /// Reconnects at once, skipping the backoff.
    pub(crate) fn retry(self) {
        self.with_inner(|inner| inner.resume.retry(monotonic_ms()));
        self.act();
    }

    /// Handles messages received on connection `number`.
    pub(super) fn received(self, number: u64, messages: Vec<SseMessage>) {
        let brought =
            self.with_inner(|inner| inner.resume.receive(monotonic_ms(), number, messages));
        self.take(brought);
        self.act();
    }

    /// Handles the end of a connection.
    pub(super) fn ended(self, number: u64, end: Hangup) {
        let brought =
            self.with_inner(|inner| inner.resume.ended(monotonic_ms(), chance(), number, end));
        self.take(brought);
        self.act();
    }

    fn with_inner<T>(self, use_it: impl FnOnce(&mut LiveInner) -> T) -> T {
        use_it(&mut self.inner.get_value().borrow_mut())
    }

    /// Connects at the start, and again whenever the token changes.
    fn connect_with_token(self) {
        Login::of_tab().token.track();
        self.with_inner(|inner| {
            inner.subscribe();
            inner.resume.retry(monotonic_ms());
        });
        // The screen sets its event filter before the stream opens, which avoids a reconnect.
        self.reconsider();
        // The page need not wait for the first heartbeat.
        self.poll_status(true);
    }

    fn is_stream_lost(self) -> bool {
        is_lost(
            self.connection.get_untracked(),
            self.refused.get_untracked(),
        )
    }

    /// `is_first` marks the request that goes with a new stream, at the start or after a log-in.
    fn poll_status(self, is_first: bool) {
        self.with_inner(|inner| inner.poll_due_ms = f64::INFINITY);
        spawn_apart(async move {
            let condition = ask_node().await;
            self.with_inner(|inner| inner.poll_due_ms = monotonic_ms() + POLL_PAUSE_MS);
            self.take_condition(condition, is_first);
        });
    }

    fn take_condition(self, condition: NodeCondition, is_first: bool) {
        let is_serving = matches!(condition, NodeCondition::Serving(_));
        let is_lost = self.is_stream_lost();
        let was_serving = self.with_inner(|it| {
            std::mem::replace(&mut it.serves_without_stream, is_serving && is_lost)
        });
        let diagnosis = match condition {
            // A late response must not overrule the stream.
            NodeCondition::Dataless(_) if self.connection.get_untracked() == StreamStatus::Live => {
                None
            }
            NodeCondition::Dataless(verdict) => Some(verdict),
            NodeCondition::Unknown => None,
            NodeCondition::Serving(status) => {
                // Only the page's first data can be older than its stream.
                if is_first || self.status.with_untracked(Option::is_none) {
                    self.with_inner(|inner| inner.resume.begin_at(monotonic_ms(), status.revision));
                    self.act();
                }
                if self.status.with_untracked(Option::is_none) {
                    self.set_status(*status);
                }
                // The stream can open now, so its backoff is skipped.
                if is_lost && !was_serving {
                    self.retry();
                }
                None
            }
        };
        self.diagnose(diagnosis, is_serving && is_lost && was_serving);
    }

    fn diagnose(self, diagnosis: Option<HealthVerdict>, responds: bool) {
        if self.diagnosis.with_untracked(|last| *last != diagnosis) {
            self.diagnosis.set(diagnosis);
        }
        if self.responds.get_untracked() != responds {
            self.responds.set(responds);
        }
    }

    fn follow_the_browser(self) {
        let on_visibility = move |_: Event| {
            let is_hidden = document().hidden();
            self.with_inner(|inner| {
                if is_hidden {
                    inner.resume.hide(monotonic_ms());
                } else {
                    inner.resume.see(monotonic_ms());
                }
            });
            if is_hidden {
                // Flush now: hidden tabs get no animation frames.
                self.flush();
            }
            self.act();
        };
        let network = move |_: Event| {
            let is_online = window().navigator().on_line();
            self.with_inner(|inner| inner.resume.network(monotonic_ms(), is_online));
            self.act();
        };
        let leave = move |_: Event| {
            self.with_inner(|inner| inner.resume.leave(monotonic_ms()));
            self.act();
        };
        listen(&document(), "visibilitychange", Box::new(on_visibility));
        listen(&window(), "pageshow", Box::new(on_visibility));
        listen(&window(), "pagehide", Box::new(leave));
        listen(&window(), "online", Box::new(network));
        listen(&window(), "offline", Box::new(network));
        // A background tab connects only once it is shown: all tabs share six connections to a
        // node.
        if document().hidden() {
            self.with_inner(|inner| inner.resume.leave(monotonic_ms()));
        }
    }

    fn tick(self) {
        let now = monotonic_ms();
        if self.with_inner(|inner| inner.ticks.skips(now)) {
            return;
        }
        let needs_status = self.is_stream_lost() || self.diagnosis.with_untracked(Option::is_some);
        if needs_status && !document().hidden() && self.with_inner(|it| now >= it.poll_due_ms) {
            self.poll_status(false);
        }
        let (silent, clock) = self.with_inner(|inner| {
            inner.resume.tick(now, chance());
            (now - inner.resume.last_contact_ms(), now + inner.clock_ms)
        });
        let silence = if silent < NOTABLE_SILENCE_MS {
            0.0
        } else {
            silent
        };
        set_second(self.silence, silence);
        if self.status.with_untracked(Option::is_some) {
            set_second(self.now, clock);
        }
        self.act();
    }

    /// Performs the state machine's pending action and publishes the connection state.
    fn act(self) {
        let (action, connection, refused) = self.with_inner(|inner| {
            let resume = &mut inner.resume;
            (resume.take_action(), resume.connection(), resume.refused())
        });
        if let Some(action) = action {
            let last = self.with_inner(|inner| inner.connection.take());
            if let Some(last) = last {
                last.abort();
            }
            if let Action::Open { number, target } = action
                && let Ok(controller) = AbortController::new()
            {
                spawn_apart(stream::listen(self, number, target, controller.signal()));
                self.with_inner(|inner| inner.connection = Some(controller));
            }
        }
        if self.connection.get_untracked() != connection {
            self.connection.set(connection);
        }
        if self.refused.get_untracked() != refused {
            self.refused.set(refused);
        }
    }

    fn reconsider(self) {
        // Deferred, so that on navigation only the new screen's filter is applied.
        spawn_apart(async move {
            pause(0).await;
            let updated = self.with_inner(|inner| {
                inner.subscribe();
                inner.resume.cursor().unwrap_or(0)
            });
            self.subscription.set(updated);
            self.act();
        });
    }

    fn take(self, brought: Inbox) {
        if let Some(heartbeat) = brought.heartbeat {
            self.with_inner(|inner| inner.serves_without_stream = false);
            self.diagnose(None, false);
            self.cluster.set(Some(Arc::new(heartbeat.cluster)));
            self.set_status(heartbeat.status);
        }
        if brought.news.is_empty() {
            return;
        }
        let is_first = self.with_inner(|inner| {
            let is_first = inner.queue.is_empty();
            inner.queue.extend(brought.news);
            is_first
        });
        if document().hidden() {
            self.flush();
        } else if is_first {
            request_animation_frame(move || self.flush());
        }
    }

    fn set_status(self, status: NodeStatus) {
        let token = Login::of_tab().token;
        if status.security == SecurityMode::Open && token.with_untracked(Option::is_some) {
            // The node was restarted without its secret.
            token.set(None);
        }
        let clock = as_f64(status.now_ms);
        let offset = clock - monotonic_ms();
        self.with_inner(|inner| {
            // Network delay makes the node's clock look slow, so the largest offset is the most
            // accurate.
            let is_same = (offset - inner.clock_ms).abs() < CLOCK_JUMP_MS;
            inner.clock_ms = if is_same {
                offset.max(inner.clock_ms)
            } else {
                offset
            };
        });
        set_second(self.now, clock);
        set_second(self.silence, 0.0);
        self.status.set(Some(Arc::new(status)));
    }

    /// Delivers the events queued since the last frame to the listeners.
    fn flush(self) {
        let (news, listeners) = self.with_inner(|inner| {
            let listeners: Vec<LiveListener> = inner.listeners.values().cloned().collect();
            (std::mem::take(&mut inner.queue), listeners)
        });
        if news.is_empty() {
            return;
        }
        let leader = news.iter().rev().find_map(|news| match news {
            LiveEvent::Leader(change) => Some(change),
            _ => None,
        });
        if let Some(change) = leader {
            self.lead(change);
        }
        untrack(|| {
            for listener in listeners {
                listener(&news);
            }
        });
    }

    /// Applies a leader change immediately: the next heartbeat is up to a second away.
    fn lead(self, change: &LeaderChange) {
        let status = self.status.get_untracked();
        if let Some(status) = status.and_then(|status| with_leader_change(&status, change)) {
            self.status.set(Some(Arc::new(status)));
        }
    }
}

/// Updates the signal only when the whole second changes.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "milliseconds since 1970"
)]
fn set_second(signal: RwSignal<u64>, ms: f64) {
    let ms = ms.max(0.0) as u64;
    if signal.get_untracked() / 1_000 != ms / 1_000 {
        signal.set(ms);
    }
}

#[expect(
    clippy::cast_precision_loss,
    reason = "milliseconds since 1970 fit for 285,000 years"
)]
const fn as_f64(ms: u64) -> f64 {
    ms as f64
}

fn chance() -> f64 {
    js_sys::Math::random()
}
