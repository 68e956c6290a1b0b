//! Bounds the staleness of a follower's state (`Conclave-Last-Contact`).
//!
//! Each heartbeat carries the age of the leader's latest quorum round and the highest index that
//! any member may have applied. A state that includes this index was current when the round began,
//! because no newer leader can have committed anything by then. The newest heartbeat whose index is
//! applied therefore bounds the staleness.
//!
//! A frozen process or a partition can delay a heartbeat indefinitely, so its arrival time proves
//! nothing. Instead, the heartbeat carries the time since the leader received the previous reply.
//! The follower adds that to the time it sent the reply, which gives the earliest possible send
//! time. The bound thus includes the network delay.
//!
//! A leader records its own rounds too: once deposed, it may serve `stale` reads before any contact
//! with its successor.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use conclave_base::runtime::clock;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// Maximum number of heartbeats kept while this node has yet to apply their `covers` index.
const MAX_HEARTBEATS: usize = 128;

/// A leader's guarantee of how fresh its state is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Freshness {
    /// Time since the start of the last round that a quorum answered.
    pub quorum_age: Duration,
    /// Every write that a client could see before that round began is at or below this log index.
    pub covers: u64,
}

/// Freshness data attached to a Raft heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Beat {
    /// Time between receiving the previous reply on this connection and sending this heartbeat.
    since_reply: Option<Duration>,
    /// `None` while the leader has committed nothing in its own term.
    freshness: Option<Freshness>,
}

/// The leader's end of one connection for heartbeats.
#[derive(Debug, Default)]
pub struct BeatSender {
    /// When the reply to the last heartbeat arrived.
    replied: Option<Instant>,
}

impl BeatSender {
    /// Builds the data for the next heartbeat.
    pub fn next(&self, freshness: impl FnOnce() -> Option<Freshness>) -> Beat {
        // Read the clock first. The follower subtracts `quorum_age` from the send time, so a later
        // send time would make its state look fresher than it is.
        let since_reply = self.replied.map(clock::since);
        Beat {
            since_reply,
            freshness: freshness(),
        }
    }

    /// Records the arrival of a heartbeat reply.
    pub fn replied(&mut self) {
        self.replied = Some(clock::now());
    }
}

/// The follower's end of one connection for heartbeats.
#[derive(Debug, Default)]
pub struct BeatReceiver {
    /// The time just before the last heartbeat reply was sent.
    replied: Option<Instant>,
}

impl BeatReceiver {
    /// Records the leader's freshness guarantee, if the heartbeat's earliest send time is known.
    pub fn received(&self, beat: Beat, contact: &Contact) {
        contact.note_quorum(beat.freshness);
        // The leader received our previous reply before it sent this heartbeat.
        let sent = self.replied.zip(beat.since_reply);
        if let Some(((replied, after), freshness)) = sent.zip(beat.freshness) {
            contact.note_freshness(replied + after, freshness);
        }
    }

    /// Records that a heartbeat reply is about to be sent.
    pub fn replying(&mut self) {
        self.replied = Some(clock::now());
    }
}

#[derive(Debug, Clone, Copy)]
struct ReceivedBeat {
    /// Start of the quorum round on this node's clock, or a little earlier.
    round_began: Instant,
    covers: u64,
}

#[derive(Debug, Default)]
struct ContactInner {
    last_contact: Option<Instant>,
    /// When the leader last had a quorum, by its last heartbeat. Reads must not rely on this time.
    leaders_quorum: Option<Instant>,
    /// The last heartbeat came from a leader that has committed nothing in its term.
    is_leader_new: bool,
    /// Highest commit index in any heartbeat. A new leader may report a lower one at first.
    commit_index: u64,
    /// Start of the newest round whose index is known to be applied.
    covered: Option<Instant>,
    /// Rounds whose index is not yet known to be applied, oldest first.
    ahead: VecDeque<ReceivedBeat>,
}

/// The heartbeats a node has received; clones share them.
#[derive(Debug, Clone, Default)]
pub struct Contact(Arc<Mutex<ContactInner>>);

impl Contact {
    /// Notes that a heartbeat arrived at `arrived`.
    pub fn record_contact(&self, arrived: Instant, commit_index: u64) {
        let mut inner = self.0.lock();
        inner.last_contact = Some(arrived);
        inner.commit_index = inner.commit_index.max(commit_index);
    }

    /// The first heartbeat of a new leader counts as a quorum round, because a quorum has just voted.
    fn note_quorum(&self, freshness: Option<Freshness>) {
        let mut inner = self.0.lock();
        let was_new = std::mem::replace(&mut inner.is_leader_new, freshness.is_none());
        match freshness {
            Some(it) => inner.leaders_quorum = clock::now().checked_sub(it.quorum_age),
            None if was_new => {}
            None => inner.leaders_quorum = Some(clock::now()),
        }
    }

    /// Returns the time since the leader's last known quorum round, applied here or not.
    pub(in crate::node) fn since_leaders_quorum(&self) -> Option<Duration> {
        self.0.lock().leaders_quorum.map(clock::since)
    }

    /// Records the freshness guarantee of a heartbeat, or of this node as the leader. The guarantee
    /// was made no earlier than `sent`.
    pub(super) fn note_freshness(&self, sent: Instant, freshness: Freshness) {
        let mut inner = self.0.lock();
        let Some(round_began) = sent.checked_sub(freshness.quorum_age) else {
            return;
        };
        // Evict the second oldest heartbeat. A lagging node needs the oldest, or it might never
        // reach a recorded index. An up-to-date node needs the newest; its queue also fills up when
        // it serves no reads for a long time.
        if inner.ahead.len() == MAX_HEARTBEATS {
            inner.ahead.remove(1);
        }
        inner.ahead.push_back(ReceivedBeat {
            round_began,
            covers: freshness.covers,
        });
    }

    /// Returns the upper bound on the age of the node's state, which has applied `applied_index`.
    /// Call it while that state is locked: the bound never moves back for a lower index.
    #[must_use]
    pub fn age(&self, applied_index: u64) -> Option<Duration> {
        let mut inner = self.0.lock();
        while let Some(next) = inner
            .ahead
            .front()
            .copied()
            .filter(|next| next.covers <= applied_index)
        {
            inner.ahead.pop_front();
            inner.covered = inner.covered.max(Some(next.round_began));
        }
        inner.covered.map(clock::since)
    }

    /// Returns the highest commit index in any heartbeat; `None` before the first.
    #[must_use]
    pub(crate) fn leaders_commit(&self) -> Option<u64> {
        let inner = self.0.lock();
        inner.last_contact.map(|_| inner.commit_index)
    }

    /// Returns the time since the last heartbeat arrived.
    #[must_use]
    pub fn since_last_contact(&self) -> Option<Duration> {
        self.0.lock().last_contact.map(clock::since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn freshness(seconds: u64, covers: u64) -> Freshness {
        Freshness {
            quorum_age: Duration::from_secs(seconds),
            covers,
        }
    }

    #[test]
    fn age_counts_from_the_newest_heartbeat_that_is_applied() {
        let contact = Contact::default();
        assert_eq!(contact.age(100), None);
        contact.note_freshness(clock::now(), freshness(5, 10));
        contact.note_freshness(clock::now(), freshness(1, 20));
        assert_eq!(contact.age(9), None);
        assert!(contact.age(15).unwrap() >= Duration::from_secs(5));
        let age = contact.age(20).unwrap();
        assert!(
            age >= Duration::from_secs(1) && age < Duration::from_secs(5),
            "{age:?}"
        );
    }

    #[test]
    fn a_heartbeat_counts_from_when_it_was_sent() {
        let contact = Contact::default();
        let held_up = clock::now()
            .checked_sub(Duration::from_secs(9))
            .expect("the machine runs for longer than that");
        contact.record_contact(clock::now(), 10);
        contact.note_freshness(held_up, freshness(0, 10));
        assert!(contact.age(10).unwrap() >= Duration::from_secs(9));
        assert!(contact.since_last_contact().unwrap() < Duration::from_secs(9));
    }

    #[test]
    fn only_a_heartbeat_that_answers_a_reply_is_dated() {
        let (mut leader, mut follower) = (BeatSender::default(), BeatReceiver::default());
        let contact = Contact::default();
        follower.received(leader.next(|| Some(freshness(0, 10))), &contact);
        assert_eq!(contact.age(10), None, "the send time is unknown");
        follower.replying();
        leader.replied();
        follower.received(leader.next(|| Some(freshness(0, 10))), &contact);
        assert!(contact.age(10).unwrap() < Duration::from_secs(1));
    }

    #[test]
    fn only_the_first_heartbeat_without_a_commit_counts_as_a_quorum() {
        let contact = Contact::default();
        contact.note_quorum(Some(freshness(9, 10)));
        assert!(contact.since_leaders_quorum().unwrap() >= Duration::from_secs(9));
        contact.note_quorum(None);
        assert!(contact.since_leaders_quorum().unwrap() < Duration::from_secs(9));
        contact.0.lock().leaders_quorum = None;
        contact.note_quorum(None);
        assert_eq!(contact.since_leaders_quorum(), None);
    }

    #[test]
    fn a_new_leader_does_not_lower_the_known_commit() {
        let contact = Contact::default();
        contact.record_contact(clock::now(), 10);
        contact.record_contact(clock::now(), 0);
        assert_eq!(contact.leaders_commit(), Some(10));
    }

    #[test]
    fn a_leader_that_vouches_for_nothing_proves_nothing() {
        let contact = Contact::default();
        contact.record_contact(clock::now(), 10);
        assert_eq!(contact.age(10), None);
        assert!(contact.since_last_contact().is_some());
    }

    #[test]
    fn a_leader_that_was_followed_counts_from_its_own_last_round() {
        let contact = Contact::default();
        contact.note_freshness(clock::now(), freshness(9, 10));
        assert!(contact.age(10).unwrap() >= Duration::from_secs(9));
        contact.note_freshness(clock::now(), freshness(3, 12));
        let age = contact.age(12).unwrap();
        let bounds = Duration::from_secs(3)..Duration::from_secs(9);
        assert!(bounds.contains(&age), "{age:?}");
        contact.note_freshness(clock::now(), freshness(1, 20));
        assert!(contact.age(19).unwrap() >= Duration::from_secs(3));
        assert!(contact.age(20).unwrap() < Duration::from_secs(3));
    }

    #[test]
    fn memory_is_bounded_while_the_state_lags() {
        let contact = Contact::default();
        // The ages are short, because an `Instant` on Windows cannot precede the machine's start.
        contact.note_freshness(clock::now(), freshness(9, 1_000));
        for covers in 1_001..1_999 {
            contact.note_freshness(clock::now(), freshness(5, covers));
        }
        contact.note_freshness(clock::now(), freshness(1, 1_999));
        assert_eq!(contact.0.lock().ahead.len(), MAX_HEARTBEATS);
        let age = |applied| contact.age(applied).expect("the oldest is remembered");
        assert!(age(1_500) >= Duration::from_secs(9));
        assert!(
            age(1_999) < Duration::from_secs(2),
            "the newest is kept too"
        );
    }
}
