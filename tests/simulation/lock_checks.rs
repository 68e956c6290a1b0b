//! Lock invariants. A model, independent of the state machine, replays the committed log and checks
//! each entry's changes. The clients' observations are then compared with the model.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use conclave_server::raft::Entry;
use conclave_server::state::{
    Change, ChangeSet, ClaimChange, Command, LockChangeKind, LockName, Op, Release, RequestId,
    SessionId,
};
use openraft::EntryPayload;

use crate::ledger::CommitHistory;
use crate::lockers::{FencedWrite, LONGEST_TTL_MS, LockNotes, Tenure};
use crate::workload::PutOutcome;

/// A claim must end within this much log time (the clock carried by log entries) after its
/// deadline. Allows for ticks lost in leader failures, and for the expiry checks that follow.
const LATE_MS: u64 = 1_000;
/// Cap on what one entry adds towards `LATE_MS`, because the cluster may have had no leader during
/// a longer interval. Only log time that both the proposer and the leader had applied counts: a
/// leader that lacks a quorum or cannot apply keeps appending but cannot end claims.
const STEP_MS: u64 = 100;

/// Checks the lock history and the clients' observations. Returns the violations.
pub(crate) fn check(notes: &LockNotes, history: &CommitHistory) -> Vec<String> {
    let mut model = Model::default();
    for (index, entry) in &history.entries {
        let changes = history.changes.get(index);
        model.leader_applied = history.leader_applied.get(index).copied().unwrap_or(*index);
        model.apply(*index, entry, changes.map(|entry| entry.set()));
    }
    let mut wrong = model.finish();
    wrong.extend(told_of_grants(notes, &model));
    wrong.extend(one_at_a_time(&notes.tenures));
    let guarded = notes.guarded.iter();
    wrong.extend(guarded.filter_map(|guarded| guarded_write(guarded, history)));
    wrong
}

/// A claim in the model. Times are log time.
#[derive(Debug)]
struct ModelClaim {
    lock: LockName,
    ttl_ms: u64,
    deadline_ms: u64,
    /// Time past the deadline during which a leader could have ended the claim.
    overdue_ms: u64,
}

/// A lock in the model.
#[derive(Debug, Default)]
struct ModelLock {
    /// Session and token.
    holder: Option<(SessionId, u64)>,
    /// Waiting sessions, oldest claim first.
    queue: VecDeque<SessionId>,
    newest_token: u64,
}

/// The reference model of locks.
#[derive(Debug, Default)]
struct Model {
    now_ms: u64,
    /// Log time of each entry.
    times: BTreeMap<u64, u64>,
    /// The leader's applied index when it committed the current entry.
    leader_applied: u64,
    /// Log time of the newest entry that any proposer had applied when it proposed.
    known_ms: u64,
    /// How far the newest entry advanced `known_ms`, capped at `STEP_MS`.
    step_ms: u64,
    lines: BTreeMap<LockName, ModelLock>,
    claims: BTreeMap<SessionId, ModelClaim>,
    /// Request ids, for deduplication.
    used: BTreeSet<RequestId>,
    /// Tokens and the sessions they were granted to. One tick may grant several locks.
    grants: BTreeSet<(u64, SessionId)>,
    wrong: Vec<String>,
}

impl Model {
    /// Applies an entry to the model and checks its changes.
    fn apply(&mut self, index: u64, entry: &Entry, changes: Option<&ChangeSet>) {
        let EntryPayload::Normal(command) = &entry.payload else {
            return;
        };
        let now_ms = self.now_ms.max(command.log_time_ms);
        self.now_ms = now_ms;
        self.times.insert(index, now_ms);
        let applied = self
            .times
            .range(..=command.taken_at.min(self.leader_applied))
            .next_back();
        let known_ms = applied.map_or(0, |(_, at)| *at).max(self.known_ms);
        self.step_ms = (known_ms - self.known_ms).min(STEP_MS);
        self.known_ms = known_ms;
        if self.counts(command) {
            self.renew(&command.op);
            self.check_guard(index, command, changes);
        } else if let Some(changes) = changes {
            self.complain(index, &format!("a duplicate request changed {changes:?}"));
        }
        for change in changes.into_iter().flat_map(|set| &set.changes) {
            if let Change::Lock(change) = change
                && let Err(what) = self.change(index, command, change)
            {
                self.complain(index, &format!("{what}: {change:?} by {command:?}"));
            }
        }
        self.check_deadlines(index, &command.op);
    }

    fn complain(&mut self, index: u64, what: &str) {
        self.wrong.push(format!("locks at {index}: {what}"));
    }

    /// Returns whether a command is executed. Duplicate and withdrawn requests are not.
    fn counts(&mut self, command: &Command) -> bool {
        match &command.op {
            Op::RenewLock { .. } | Op::KeepClaims { .. } | Op::Tick => true,
            Op::SettleRequest { id } => {
                self.used.insert(id.clone());
                true
            }
            _ => self.used.insert(command.request_id.clone()),
        }
    }

    fn renew(&mut self, op: &Op) {
        match op {
            Op::AcquireLock {
                lock,
                session: Some(session),
                ttl_ms,
                ..
            } => self.restart(lock, *session, Some(*ttl_ms)),
            Op::RenewLock { lock, session } => self.restart(lock, *session, None),
            Op::KeepClaims { claims } => {
                for (lock, session) in claims {
                    self.restart(lock, *session, None);
                }
            }
            _ => {}
        }
    }

    fn restart(&mut self, lock: &LockName, session: SessionId, ttl_ms: Option<u64>) {
        let claim = self.claims.get_mut(&session);
        if let Some(claim) = claim.filter(|claim| claim.lock == *lock) {
            claim.ttl_ms = ttl_ms.unwrap_or(claim.ttl_ms);
            claim.deadline_ms = claim.deadline_ms.max(self.now_ms + claim.ttl_ms);
            claim.overdue_ms = 0;
        }
    }

    /// A fenced write is applied if and only if its token is the holder's.
    fn check_guard(&mut self, index: u64, command: &Command, changes: Option<&ChangeSet>) {
        let Some(guard) = &command.guard else {
            return;
        };
        let holder = self.lines.get(&guard.lock).and_then(|line| line.holder);
        let holds = holder.is_some_and(|(_, token)| token == guard.token);
        if holds != changes.is_some() {
            let what = match holds {
                true => format!("a write of the holder was refused: {command:?}"),
                false => format!("holder {holder:?}, but a wrong token wrote: {command:?}"),
            };
            self.complain(index, &what);
        }
    }

    fn change(
        &mut self,
        index: u64,
        command: &Command,
        change: &ClaimChange,
    ) -> Result<(), &'static str> {
        let (session, now_ms) = (change.session, self.now_ms);
        let is_due = |claim: &ModelClaim| claim.deadline_ms <= now_ms;
        let line = self.lines.entry(change.lock.clone()).or_default();
        match change.kind {
            LockChangeKind::Queued => {
                if line.holder.is_none() {
                    return Err("queued for a lock that is free");
                }
                line.queue.push_back(session);
                self.enter(index, command, change)
            }
            LockChangeKind::Granted => self.grant(index, command, change),
            LockChangeKind::Left => {
                let place = line.queue.iter().position(|waiter| *waiter == session);
                line.queue.remove(place.ok_or("the session is not queued")?);
                let claim = self.claims.remove(&session).ok_or("unknown session")?;
                match releases(&command.op, change) || is_due(&claim) {
                    true => Ok(()),
                    false => Err("a waiter was dropped without release or expiry"),
                }
            }
            LockChangeKind::Released | LockChangeKind::Expired => {
                let (holder, token) = line.holder.take().ok_or("the lock has no holder")?;
                let claim = self.claims.remove(&session).ok_or("unknown session")?;
                if holder != session || change.token != Some(token) {
                    return Err("the session or token is not the holder's");
                }
                let is_right = match change.kind {
                    LockChangeKind::Expired => is_due(&claim),
                    _ => releases(&command.op, change),
                };
                match is_right {
                    true => Ok(()),
                    false => Err("the claim ended before its deadline or without a release"),
                }
            }
            LockChangeKind::Broken => Err("no simulated client forces a release"),
        }
    }

    /// Records the claim that a command makes.
    fn enter(
        &mut self,
        index: u64,
        command: &Command,
        change: &ClaimChange,
    ) -> Result<(), &'static str> {
        let Op::AcquireLock {
            lock,
            ttl_ms,
            session: None,
            ..
        } = &command.op
        else {
            return Err("the command makes no new claim");
        };
        let claim = ModelClaim {
            lock: lock.clone(),
            ttl_ms: *ttl_ms,
            deadline_ms: self.now_ms + ttl_ms,
            overdue_ms: 0,
        };
        self.claims.insert(change.session, claim);
        match change.session == SessionId(index) && *lock == change.lock {
            true => Ok(()),
            false => Err("the session or lock does not match the command"),
        }
    }

    /// A free lock goes to the first waiter, and to a new claim only if the queue is empty.
    fn grant(
        &mut self,
        index: u64,
        command: &Command,
        change: &ClaimChange,
    ) -> Result<(), &'static str> {
        let line = self.lines.entry(change.lock.clone()).or_default();
        let token = change.token.ok_or("a grant without a token")?;
        if line.holder.replace((change.session, token)).is_some() {
            return Err("the lock has two holders");
        }
        if token <= line.newest_token {
            return Err("the token is not above the previous token");
        }
        line.newest_token = token;
        self.grants.insert((token, change.session));
        match line.queue.pop_front() {
            None => self.enter(index, command, change),
            Some(first) if first == change.session => {
                let claim = self.claims.get_mut(&first).ok_or("unknown session")?;
                claim.deadline_ms = self.now_ms + claim.ttl_ms;
                claim.overdue_ms = 0;
                Ok(())
            }
            Some(_) => Err("another session was the first to wait"),
        }
    }

    /// A free lock has no waiters. Ticks arrive in time and end all expired claims.
    fn check_deadlines(&mut self, index: u64, op: &Op) {
        let (now_ms, known_ms, step_ms) = (self.now_ms, self.known_ms, self.step_ms);
        let mut late = Vec::new();
        for (session, claim) in &mut self.claims {
            if claim.deadline_ms > now_ms {
                continue;
            }
            if claim.deadline_ms <= known_ms {
                claim.overdue_ms += step_ms;
            }
            if *op == Op::Tick || claim.overdue_ms >= LATE_MS {
                late.push(*session);
            }
        }
        for session in late {
            let claim = self.claims.remove(&session);
            let what = format!("at log time {now_ms}, overdue session {session}: {claim:?}");
            self.complain(index, &what);
        }
        let waited_for = |line: &ModelLock| line.holder.is_none() && !line.queue.is_empty();
        if self.lines.values().any(waited_for) {
            self.complain(index, "a free lock has waiters");
        }
    }

    /// Checks the final state, long after the clients have stopped.
    fn finish(&mut self) -> Vec<String> {
        let short = |claim: &&ModelClaim| claim.ttl_ms <= LONGEST_TTL_MS;
        if let Some(claim) = self.claims.values().find(short) {
            let what = format!("locks: {claim:?} never expired");
            self.wrong.push(what);
        }
        std::mem::take(&mut self.wrong)
    }
}

/// Returns whether the claim ended at its owner's request.
fn releases(op: &Op, change: &ClaimChange) -> bool {
    matches!(
        op,
        Op::ReleaseLock {
            lock,
            by: Release::Claim { session, .. },
        } if *lock == change.lock && *session == Some(change.session)
    )
}

/// Every token that a client received must have been granted to its session.
fn told_of_grants(notes: &LockNotes, model: &Model) -> Vec<String> {
    let grants = notes.grants.iter();
    let wrong = grants.filter(|grant| !model.grants.contains(grant));
    wrong
        .map(|(token, session)| format!("locks: {session} received the ungranted token {token}"))
        .collect()
}

/// The real-time intervals in which clients were certain to hold a lock must not overlap.
fn one_at_a_time(tenures: &[Tenure]) -> Vec<String> {
    let mut tenures: Vec<_> = tenures.iter().filter(|one| one.from < one.until).collect();
    tenures.sort_by_key(|tenure| (tenure.lock, tenure.from));
    let mut wrong = Vec::new();
    let mut last: Option<&Tenure> = None;
    for tenure in tenures {
        if let Some(last) = last
            && last.lock == tenure.lock
            && last.token != tenure.token
            && tenure.from < last.until
        {
            wrong.push(format!(
                "locks: overlapping holders: {last:?} and {tenure:?}"
            ));
        }
        let is_longer = |last: &Tenure| last.lock != tenure.lock || last.until < tenure.until;
        if last.is_none_or(is_longer) {
            last = Some(tenure);
        }
    }
    wrong
}

/// Acknowledged fenced writes must be in the history, and refused ones must not.
fn guarded_write(guarded: &FencedWrite, history: &CommitHistory) -> Option<String> {
    let puts = |set: &ChangeSet| {
        set.changes.iter().any(|change| match change {
            Change::Put { key, record, .. } => {
                **key == *guarded.key.as_bytes() && *record.value == *guarded.value.as_bytes()
            }
            _ => false,
        })
    };
    let right = match guarded.fate {
        PutOutcome::Applied { revision } => {
            let found = history.changes.get(&revision);
            found.is_some_and(|entry| puts(entry.set()))
        }
        PutOutcome::Not => !history.changes.values().any(|entry| puts(entry.set())),
        PutOutcome::Open => true,
    };
    (!right).then(|| format!("locks: a write's outcome contradicts the log: {guarded:?}"))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use conclave_server::runtime::clock;

    use super::*;
    use crate::story::{self, EXPIRY, LAST, LOCK, REFUSED, RELEASE, WRITTEN};

    /// Checks a modified copy of the example log and expects a violation.
    fn assert_wrong(complaint: &str, change: impl FnOnce(&mut CommitHistory)) {
        let mut history = story::history();
        change(&mut history);
        let wrong = check(&LockNotes::default(), &history);
        let is_seen = wrong.iter().any(|wrong| wrong.contains(complaint));
        assert!(is_seen, "{complaint}: {wrong:?}");
    }

    fn lock_change(set: &mut ChangeSet, kind: LockChangeKind) -> &mut ClaimChange {
        let changes = set.changes.iter_mut().filter_map(|change| match change {
            Change::Lock(change) => Some(change),
            _ => None,
        });
        let mut found = changes.filter(|change| change.kind == kind);
        found.next().expect("a change of that kind")
    }

    #[test]
    fn what_the_state_machine_does_is_right() {
        let wrong = check(&LockNotes::default(), &story::history());
        assert_eq!(wrong, [""; 0]);
    }

    #[test]
    fn a_second_holder_is_noticed() {
        assert_wrong("the lock has two holders", |history| {
            history.alter(EXPIRY, |set| {
                set.changes.retain(|change| {
                !matches!(change, Change::Lock(change) if change.kind == LockChangeKind::Expired)
            })
            });
        });
    }

    #[test]
    fn a_token_that_does_not_rise_is_noticed() {
        assert_wrong("not above", |history| {
            history.alter(RELEASE, |set| {
                lock_change(set, LockChangeKind::Granted).token = Some(EXPIRY);
            });
        });
    }

    #[test]
    fn a_waiter_that_is_passed_over_is_noticed() {
        assert_wrong("was the first to wait", |history| {
            history.alter(EXPIRY, |set| {
                lock_change(set, LockChangeKind::Granted).session = SessionId(3);
            });
        });
    }

    #[test]
    fn a_release_by_somebody_else_is_noticed() {
        assert_wrong("without a release", |history| {
            let by = Release::Claim {
                session: Some(SessionId(1)),
                token: None,
            };
            let lock = LockName::try_from(LOCK).unwrap();
            history.command(RELEASE).op = Op::ReleaseLock { lock, by };
        });
    }

    #[test]
    fn a_claim_that_ends_too_early_or_too_late_is_noticed() {
        assert_wrong("before its deadline", |history| {
            history.command(EXPIRY).log_time_ms = 1_899;
        });
        assert_wrong("at log time 1900, overdue session 1:", |history| {
            history.changes.remove(&EXPIRY);
        });
        assert_wrong("at log time 2900, overdue session 1:", |history| {
            // Many commands without a tick.
            history.changes.remove(&EXPIRY);
            let mut command = history.command(EXPIRY).clone();
            command.op = history.command(WRITTEN).op.clone();
            for (index, at) in (EXPIRY..).zip((1_900..=3_000).step_by(100)) {
                command.log_time_ms = at;
                command.taken_at = index - 1;
                history.write(index, command.clone());
            }
        });
        assert_wrong("never expired", |history| {
            history.entries.remove(&LAST);
            history.changes.remove(&LAST);
        });
        assert_wrong("a free lock has waiters", |history| {
            history.alter(EXPIRY, |set| drop(set.changes.pop()));
        });
    }

    #[test]
    fn a_write_under_an_old_token_is_noticed_and_so_is_the_refusal_of_one_under_the_newest() {
        assert_wrong("a wrong token wrote", |history| {
            let written = history.changes[&WRITTEN].clone();
            history.changes.insert(REFUSED, written);
        });
        assert_wrong("was refused", |history| {
            history.changes.remove(&WRITTEN);
        });
    }

    #[test]
    fn clients_that_are_told_something_else_are_noticed() {
        let history = story::history();
        let told = |notes: &LockNotes| check(notes, &history);
        let mut notes = LockNotes::default();
        notes.grants.push((EXPIRY, SessionId(2)));
        let guarded = |fate| FencedWrite {
            key: "guarded/lock/a".to_owned(),
            value: "v".to_owned(),
            fate,
        };
        let applied = PutOutcome::Applied { revision: WRITTEN };
        notes.guarded.push(guarded(applied));
        assert_eq!(told(&notes), [""; 0]);

        notes.grants.push((EXPIRY, SessionId(3)));
        notes.guarded.push(guarded(PutOutcome::Not));
        notes
            .guarded
            .push(guarded(PutOutcome::Applied { revision: REFUSED }));
        assert_eq!(told(&notes).len(), 3, "{:?}", told(&notes));
    }

    #[test]
    fn two_that_take_themselves_for_the_holder_are_noticed() {
        let start = clock::now();
        let tenure = |token, from: u64, until: u64| Tenure {
            lock: LOCK,
            token,
            from: start + Duration::from_millis(from),
            until: start + Duration::from_millis(until),
        };
        let apart = [tenure(1, 0, 10), tenure(1, 5, 20), tenure(2, 20, 30)];
        assert_eq!(one_at_a_time(&apart), [""; 0]);
        let together = [tenure(1, 0, 21), tenure(1, 5, 10), tenure(2, 20, 30)];
        assert_eq!(one_at_a_time(&together).len(), 1);
    }
}
