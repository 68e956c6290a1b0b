//! One event stream over any number of connections: when to connect, and which changes are new.
//!
//! A state machine without I/O: inputs carry their time, and the caller polls for actions. Each
//! change is delivered once and in revision order, or a [`LiveEvent::Gap`] reports the loss. All
//! changes of a revision arrive together and only the last has an id. They are buffered until that
//! id arrives, and the next connection resumes after the last id.

use conclave_shared::api::events::{Heartbeat, Lagged, Progress};
use conclave_shared::sse::SseMessage;
use serde::de::DeserializeOwned;

use crate::model::order::sort;
use crate::model::{
    address::escape,
    connection::StreamStatus,
    news::{Interest, KeyEvent, LiveEvent},
};

/// Delays between attempts, milliseconds; the last one repeats.
const BACKOFF_MS: [f64; 3] = [500.0, 1_000.0, 2_000.0];
/// A connection that stays open this long resets the backoff, milliseconds.
const MIN_STEADY_MS: f64 = 2_000.0;
/// Silence after which a connection counts as broken, milliseconds; a heartbeat is due every
/// second.
pub const SILENCE_TIMEOUT_MS: f64 = 5_000.0;
/// Disconnections shorter than this are not shown, milliseconds.
pub const GRACE_MS: f64 = 1_000.0;
/// Silence after which the node counts as offline, milliseconds.
pub const OFFLINE_AFTER_MS: f64 = 30_000.0;
/// How long a hidden tab keeps its stream open, milliseconds.
pub const HIDDEN_TIMEOUT_MS: f64 = 5_000.0;

/// The connection's state. `since` is when the state was entered.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Stage {
    /// Disconnected; holds the time of the next attempt.
    Waiting(f64),
    /// Requested; nothing received yet.
    Opening {
        since: f64,
    },
    /// The `hello` event has arrived.
    Open {
        since: f64,
    },
    Paused,
}

/// How a connection attempt failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hangup {
    /// The connection broke, closed, or could not be opened.
    Broken,
    /// The response was not an event stream. Holds its HTTP status.
    Refused(u16),
    /// The resume point was compacted. Holds the oldest available revision, if the node reported
    /// it.
    Gone(Option<u64>),
}

/// A network action for the caller to perform.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Closes the current connection and opens a new one.
    Open {
        number: u64,
        target: String,
    },
    Close,
}

/// Events and heartbeat received from the stream.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Inbox {
    pub news: Vec<LiveEvent>,
    pub heartbeat: Option<Box<Heartbeat>>,
}

/// The stream of one tab.
#[derive(Debug)]
pub struct Resume {
    stage: Stage,
    /// Number of the current connection. Input from older connections is ignored.
    number: u64,
    /// Revision up to which all events were delivered; none before the first contact.
    cursor: Option<u64>,
    /// The connection has no resume point and starts at the current revision.
    is_from_present: bool,
    /// Revision at which the first connection started. If the page's initial data turns out to be
    /// older, `begin_at` reconnects to fetch the changes in between.
    greeted: Option<u64>,
    /// Events after this revision were lost; a gap is reported at the next `hello`.
    lost_after: Option<u64>,
    /// Changes buffered until an event id marks their revision as complete.
    held: Vec<LiveEvent>,
    interest: Interest,
    cluster_id: String,
    attempts: u32,
    last_contact_ms: f64,
    /// Start of the current outage; `None` while the stream is healthy.
    trouble_ms: Option<f64>,
    hidden_ms: Option<f64>,
    is_online: bool,
    shown: StreamStatus,
    refused: Option<u16>,
    action: Option<Action>,
}

impl Resume {
    /// Creates the state machine. The first connection starts at the current revision.
    #[must_use]
    pub fn new(now_ms: f64) -> Self {
        let mut resume = Self {
            stage: Stage::Waiting(now_ms),
            number: 0,
            cursor: None,
            is_from_present: true,
            greeted: None,
            lost_after: None,
            held: Vec::new(),
            interest: Interest::default(),
            cluster_id: String::new(),
            attempts: 0,
            last_contact_ms: now_ms,
            trouble_ms: Some(now_ms),
            hidden_ms: None,
            is_online: true,
            shown: StreamStatus::Reconnecting(0),
            refused: None,
            action: None,
        };
        resume.open(now_ms);
        resume
    }

    /// Takes the pending action. A newer action replaces an older one.
    pub const fn take_action(&mut self) -> Option<Action> {
        self.action.take()
    }

    /// The connection state to display.
    #[must_use]
    pub const fn connection(&self) -> StreamStatus {
        self.shown
    }

    /// Time of the last contact with the node.
    #[must_use]
    pub const fn last_contact_ms(&self) -> f64 {
        self.last_contact_ms
    }

    /// HTTP status of the last refused connection; cleared when a stream opens.
    #[must_use]
    pub const fn refused(&self) -> Option<u16> {
        self.refused
    }

    /// Revision up to which all subscribed events were delivered; none before the first connection.
    #[must_use]
    pub const fn cursor(&self) -> Option<u64> {
        self.cursor
    }

    /// Starts the stream at the revision of the page's initial data, so a tab that connects late
    /// misses no change. Does nothing once the stream has advanced.
    pub fn begin_at(&mut self, now_ms: f64, revision: u64) {
        let is_later = |resume_point| revision < resume_point;
        if self.cursor.is_none() {
            self.cursor = Some(revision);
        } else if self.cursor == self.greeted && self.greeted.is_some_and(is_later) {
            self.cursor = Some(revision);
            self.open(now_ms);
        }
    }

    /// Checks the timeouts; call it a few times a second.
    pub fn tick(&mut self, now_ms: f64, chance: f64) {
        if self
            .hidden_ms
            .is_some_and(|since| now_ms - since >= HIDDEN_TIMEOUT_MS)
        {
            self.pause();
        }
        match self.stage {
            Stage::Waiting(until) if now_ms >= until => self.open(now_ms),
            Stage::Opening { since } if now_ms - since >= SILENCE_TIMEOUT_MS => {
                self.fail(now_ms, chance, Hangup::Broken);
            }
            Stage::Open { .. } if now_ms - self.last_contact_ms >= SILENCE_TIMEOUT_MS => {
                // Backdate the outage so that it is shown at once.
                self.trouble_ms = Some(self.last_contact_ms);
                self.fail(now_ms, chance, Hangup::Broken);
            }
            _ => {}
        }
        self.show(now_ms);
    }

    /// Handles a connection that closed or failed to open. `chance` is a random number from 0 to 1.
    pub fn ended(&mut self, now_ms: f64, chance: f64, number: u64, end: Hangup) -> Inbox {
        let mut brought = Inbox::default();
        if number != self.number {
            return brought;
        }
        match (end, self.cursor) {
            (Hangup::Gone(Some(oldest)), Some(cursor)) if oldest > cursor + 1 => {
                self.skip(cursor, oldest, &mut brought);
                self.open(now_ms);
            }
            (Hangup::Gone(_), cursor) => {
                // No usable oldest revision: restart from the current one.
                self.lost_after = self.lost_after.or(cursor);
                self.cursor = None;
                self.fail(now_ms, chance, end);
            }
            _ => self.fail(now_ms, chance, end),
        }
        self.show(now_ms);
        brought
    }

    /// Handles the tab becoming hidden.
    pub fn hide(&mut self, now_ms: f64) {
        self.hidden_ms.get_or_insert(now_ms);
    }

    /// Closes the stream when the user navigates away. An open stream would keep the page out of
    /// the back/forward cache.
    pub fn leave(&mut self, now_ms: f64) {
        self.hide(now_ms);
        self.pause();
        self.show(now_ms);
    }

    /// Handles the tab becoming visible, including after sleep or a back/forward cache restore.
    pub fn see(&mut self, now_ms: f64) {
        self.hidden_ms = None;
        // After a sleep the browser may still take a dead connection for an open one.
        self.hurry(now_ms, SILENCE_TIMEOUT_MS);
    }

    /// Handles the browser going online or offline.
    pub fn network(&mut self, now_ms: f64, is_online: bool) {
        self.is_online = is_online;
        if is_online {
            self.hurry(now_ms, GRACE_MS);
        }
        self.show(now_ms);
    }

    /// Reconnects at once, at the user's request.
    pub fn retry(&mut self, now_ms: f64) {
        self.hurry(now_ms, 0.0);
        self.show(now_ms);
    }

    /// Changes the subscription.
    pub fn want(&mut self, now_ms: f64, interest: Interest) {
        if self.interest == interest {
            return;
        }
        self.interest = interest;
        if matches!(self.stage, Stage::Opening { .. } | Stage::Open { .. }) {
            self.open(now_ms);
        }
    }

    /// Handles messages received on connection `number`.
    pub fn receive(&mut self, now_ms: f64, number: u64, messages: Vec<SseMessage>) -> Inbox {
        let mut brought = Inbox::default();
        for message in messages {
            // A message may end the connection; ignore the messages after it.
            if number != self.number
                || !matches!(self.stage, Stage::Opening { .. } | Stage::Open { .. })
            {
                break;
            }
            self.last_contact_ms = now_ms;
            self.read(now_ms, &message, &mut brought);
        }
        self.show(now_ms);
        brought
    }

    fn read(&mut self, now_ms: f64, message: &SseMessage, brought: &mut Inbox) {
        let data = message.data.as_str();
        let id = message.id.as_ref().and_then(|id| id.parse::<u64>().ok());
        let number = self.number;
        match message.event.as_str() {
            "hello" => self.hello(now_ms, data, id, brought),
            "hb" => self.heartbeat(now_ms, data, brought),
            "leader" => brought.news.extend(parse(data).map(LiveEvent::Leader)),
            "lagged" | "reset" => {
                if let Some(Lagged { revision, oldest }) = parse(data) {
                    let cursor = self.cursor.unwrap_or_default();
                    // Only `lagged` reports how far events were delivered. The revision of a
                    // `reset` is that of a snapshot, which the page loads separately.
                    let is_lagged = message.event == "lagged";
                    let cursor = if is_lagged {
                        cursor.max(revision)
                    } else {
                        cursor
                    };
                    self.skip(cursor, oldest, brought);
                    self.open(now_ms);
                }
            }
            _ => self.hold(change(message)),
        }
        if let Some(revision) = id
            && number == self.number
        {
            self.complete(revision, brought);
        }
    }

    /// Handles a connection's first event. The stream continues after revision `resume_point`.
    fn hello(&mut self, now_ms: f64, data: &str, resume_point: Option<u64>, brought: &mut Inbox) {
        let Some(Progress { revision, .. }) = parse(data) else {
            return;
        };
        self.stage = Stage::Open { since: now_ms };
        self.trouble_ms = None;
        self.refused = None;
        if self.is_from_present {
            let resume_point = resume_point.unwrap_or(revision);
            if self.cursor.is_some_and(|cursor| cursor < resume_point) {
                // The page's data is older than the start of this stream: resume from the page's
                // revision.
                return self.open(now_ms);
            }
            self.cursor = Some(resume_point);
            self.greeted.get_or_insert(resume_point);
            if let Some(after) = self.lost_after.take() {
                let oldest = revision + 1;
                brought.news.push(LiveEvent::Gap { after, oldest });
            }
        }
    }

    /// Handles a heartbeat. A changed cluster id invalidates the resume point.
    fn heartbeat(&mut self, now_ms: f64, data: &str, brought: &mut Inbox) {
        let Some(heartbeat) = parse::<Heartbeat>(data) else {
            return;
        };
        let cluster_id = &heartbeat.status.cluster_id;
        if !self.cluster_id.is_empty() && self.cluster_id != *cluster_id {
            self.cursor = None;
            self.lost_after = Some(0);
            self.open(now_ms);
        }
        self.cluster_id.clone_from(cluster_id);
        brought.heartbeat = Some(Box::new(heartbeat));
    }

    /// Keeps a change back until its revision is complete.
    fn hold(&mut self, change: Option<LiveEvent>) {
        self.held.extend(change);
    }

    fn complete(&mut self, revision: u64, brought: &mut Inbox) {
        let is_new = self.cursor.is_none_or(|cursor| revision > cursor);
        if is_new {
            brought.news.append(&mut self.held);
            self.cursor = Some(revision);
        }
        self.held.clear();
    }

    /// Skips to `oldest` and reports the gap.
    fn skip(&mut self, after: u64, oldest: u64, brought: &mut Inbox) {
        self.cursor = Some(after.max(oldest.saturating_sub(1)));
        brought.news.push(LiveEvent::Gap { after, oldest });
    }

    fn fail(&mut self, now_ms: f64, chance: f64, end: Hangup) {
        if matches!(self.stage, Stage::Open { since } if now_ms - since >= MIN_STEADY_MS) {
            self.attempts = 0;
        }
        self.trouble_ms.get_or_insert(now_ms);
        self.refused = match end {
            Hangup::Refused(status) => Some(status),
            Hangup::Broken | Hangup::Gone(_) => None,
        };
        let resume_point = (self.attempts as usize).min(BACKOFF_MS.len() - 1);
        self.attempts += 1;
        // Jitter keeps tabs from reconnecting all at once.
        let pause = BACKOFF_MS[resume_point] * (0.75 + 0.25 * chance);
        self.close();
        self.stage = Stage::Waiting(now_ms + pause);
    }

    fn pause(&mut self) {
        if self.stage != Stage::Paused {
            self.close();
            self.stage = Stage::Paused;
            self.trouble_ms = None;
            self.attempts = 0;
        }
    }

    /// Reconnects at once if the stream is closed or has been silent for `silent_ms`.
    fn hurry(&mut self, now_ms: f64, silent_ms: f64) {
        let is_connected = match self.stage {
            Stage::Open { .. } => now_ms - self.last_contact_ms < silent_ms,
            Stage::Opening { since } => now_ms - since < silent_ms,
            Stage::Waiting(_) | Stage::Paused => false,
        };
        if !is_connected && self.hidden_ms.is_none() {
            self.trouble_ms.get_or_insert(now_ms);
            self.open(now_ms);
        }
    }

    fn open(&mut self, now_ms: f64) {
        self.held.clear();
        self.number += 1;
        self.stage = Stage::Opening { since: now_ms };
        self.is_from_present = self.cursor.is_none();
        self.action = Some(Action::Open {
            number: self.number,
            target: self.target(),
        });
    }

    fn close(&mut self) {
        self.held.clear();
        self.number += 1;
        self.action = Some(Action::Close);
    }

    fn target(&self) -> String {
        // The heartbeats of a node without a leader are how the dashboard shows an outage.
        let mut target = String::from("/api/events?values=false&require_leader=false&heartbeat=1s");
        if let Some(cursor) = self.cursor {
            target.push_str(&format!("&since={cursor}"));
        }
        for prefix in &self.interest.prefixes {
            target.push_str("&prefix=");
            target.push_str(&escape(prefix));
        }
        if !self.interest.types.is_empty() {
            // The shell needs leader and member events on every screen.
            let mut types: Vec<&str> = self.interest.types.iter().map(String::as_str).collect();
            types.extend(["leader", "member"]);
            sort(&mut types, Ord::cmp);
            types.dedup();
            target.push_str("&types=");
            target.push_str(&types.join(","));
        }
        target
    }

    /// Updates the displayed connection state. Outages shorter than `GRACE_MS` are not shown.
    fn show(&mut self, now_ms: f64) {
        let attempts = self.attempts;
        self.shown = match (self.stage, self.trouble_ms) {
            (Stage::Paused, _) => StreamStatus::Paused,
            (Stage::Open { .. }, None) => StreamStatus::Live,
            (_, Some(since)) => {
                let is_old = now_ms - since >= OFFLINE_AFTER_MS;
                if is_old || !self.is_online {
                    StreamStatus::Offline
                } else if now_ms - since >= GRACE_MS {
                    StreamStatus::Reconnecting(attempts)
                } else {
                    self.shown
                }
            }
            // Reopened for a new subscription, not after a failure.
            (_, None) => self.shown,
        };
    }
}

/// Parses a change event; none for other messages.
#[must_use]
fn change(message: &SseMessage) -> Option<LiveEvent> {
    let data = message.data.as_str();
    let key = |event| parse(data).map(|change| LiveEvent::Key(event, change));
    match message.event.as_str() {
        "put" => key(KeyEvent::Put),
        "delete" => key(KeyEvent::Delete),
        "expire" => key(KeyEvent::Expire),
        "lock" => parse(data).map(LiveEvent::Lock),
        "member" => parse(data).map(LiveEvent::Member),
        _ => None,
    }
}

fn parse<T: DeserializeOwned>(data: &str) -> Option<T> {
    // Use `from_slice` everywhere: a second reader type would duplicate serde's code in the wasm
    // file.
    serde_json::from_slice(data.as_bytes()).ok()
}

#[cfg(test)]
#[path = "resume_random_tests.rs"]
mod random_tests;
#[cfg(test)]
#[path = "resume_start_tests.rs"]
mod start_tests;
#[cfg(test)]
#[path = "resume_tests.rs"]
mod tests;
