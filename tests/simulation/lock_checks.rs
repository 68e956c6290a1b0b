//! Lock invariants. A model, independent of the state machine, replays the committed log and checks
//! each entry's changes. The clients' observations are then compared with the model.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use conclave_state::{
    Change, ChangeSet, ClaimChange, LockChangeKind, LockName, Op, OwnerAction, Release, SessionId,
};

use crate::execution::{self, LoggedCommand};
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
    for logged in execution::commands(history) {
        let applied = history.leader_applied.get(&logged.index);
        model.leader_applied = applied.copied().unwrap_or(logged.index);
        model.apply(&logged);
    }
    let mut wrong = model.finish();
    wrong.extend(told_of_grants(notes, &model));
    wrong.extend(within_limits(&notes.tenures));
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

#[derive(Debug, Clone, Copy)]
struct ModelHolder {
    session: SessionId,
    token: u64,
    limit: usize,
}

/// A lock in the model.
#[derive(Debug, Default)]
struct ModelLock {
    holders: Vec<ModelHolder>,
    /// Waiting sessions with their limits, oldest claim first.
    queue: VecDeque<(SessionId, usize)>,
}

impl ModelLock {
    /// The number of holders must be below the claim's own limit, and below that of every holder.
    fn admits(&self, limit: usize) -> bool {
        let count = self.holders.len();
        count < limit && self.holders.iter().all(|holder| count < holder.limit)
    }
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
    /// The highest session or token so far.
    last_number: u64,
    /// Tokens and the sessions they were granted to. One tick may grant several locks.
    grants: BTreeSet<(u64, SessionId)>,
    wrong: Vec<String>,
}

impl Model {
    /// Applies a command to the model and checks its changes.
    fn apply(&mut self, logged: &LoggedCommand<'_>) {
        let (index, command) = (logged.index, logged.command);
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
        if logged.is_executed {
            self.renew(&command.op);
            self.check_guard(logged);
        }
        for change in logged.changes {
            if let Change::Lock(change) = change
                && let Err(what) = self.change(logged, change)
            {
                self.complain(index, &format!("{what}: {change:?} by {command:?}"));
            }
        }
        self.check_deadlines(index, &command.op);
    }

    fn complain(&mut self, index: u64, what: &str) {
        self.wrong.push(format!("locks at {index}: {what}"));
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
            Op::AsOwner(request) => match request.action {
                OwnerAction::Renew => self.restart(&request.lock, request.session, None),
                OwnerAction::Reacquire { ttl_ms, .. } => {
                    self.restart(&request.lock, request.session, Some(ttl_ms));
                }
                OwnerAction::Release { .. } => {}
            },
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

    /// A fenced write is applied if and only if its token is a holder's.
    fn check_guard(&mut self, logged: &LoggedCommand<'_>) {
        let command = logged.command;
        let Some(guard) = &command.guard else {
            return;
        };
        let holders = self
            .lines
            .get(&guard.lock)
            .map_or(&[][..], |it| &it.holders);
        let holds = holders.iter().any(|holder| holder.token == guard.token);
        if holds == logged.changes.is_empty() {
            let what = match holds {
                true => format!("a write of the holder was refused: {command:?}"),
                false => format!("holders {holders:?}, but a wrong token wrote: {command:?}"),
            };
            self.complain(logged.index, &what);
        }
    }

    fn line(&mut self, lock: &LockName) -> &mut ModelLock {
        self.lines.entry(lock.clone()).or_default()
    }

    fn change(
        &mut self,
        logged: &LoggedCommand<'_>,
        change: &ClaimChange,
    ) -> Result<(), &'static str> {
        let (op, session, now_ms) = (&logged.command.op, change.session, self.now_ms);
        let is_due = |claim: &ModelClaim| claim.deadline_ms <= now_ms;
        match change.kind {
            LockChangeKind::Queued => {
                let limit = self.enter(logged, change)?;
                self.line(&change.lock).queue.push_back((session, limit));
                Ok(())
            }
            LockChangeKind::Granted => self.grant(logged, change),
            LockChangeKind::Left => {
                let queue = &mut self.line(&change.lock).queue;
                let place = queue.iter().position(|(waiter, _)| *waiter == session);
                queue.remove(place.ok_or("the session is not queued")?);
                let claim = self.claims.remove(&session).ok_or("unknown session")?;
                match releases(op, change) || is_due(&claim) {
                    true => Ok(()),
                    false => Err("a waiter was dropped without release or expiry"),
                }
            }
            LockChangeKind::Released | LockChangeKind::Expired => {
                let holders = &mut self.line(&change.lock).holders;
                let ends =
                    |it: &ModelHolder| it.session == session && Some(it.token) == change.token;
                let place = holders.iter().position(ends);
                holders.remove(place.ok_or("the session or token is not a holder's")?);
                let claim = self.claims.remove(&session).ok_or("unknown session")?;
                let is_right = match change.kind {
                    LockChangeKind::Expired => is_due(&claim),
                    _ => releases(op, change),
                };
                match is_right {
                    true => Ok(()),
                    false => Err("the claim ended before its deadline or without a release"),
                }
            }
            LockChangeKind::Broken => Err("no simulated client forces a release"),
        }
    }

    /// Checks a new session or token. No number repeats, on any lock.
    fn take_number(&mut self, logged: &LoggedCommand<'_>, number: u64) -> Result<(), &'static str> {
        let last = std::mem::replace(&mut self.last_number, number);
        if number <= last || number < logged.index {
            return Err("the session or token is not above all earlier numbers");
        }
        Ok(())
    }

    /// Records the claim that a command makes, and returns its limit.
    fn enter(
        &mut self,
        logged: &LoggedCommand<'_>,
        change: &ClaimChange,
    ) -> Result<usize, &'static str> {
        let (lock, ttl_ms, limit) = match &logged.command.op {
            Op::AcquireLock {
                lock,
                ttl_ms,
                session: None,
                ..
            } => (lock, *ttl_ms, 1),
            Op::AcquireShared {
                lock,
                ttl_ms,
                limit,
                ..
            } => (lock, *ttl_ms, limit.get()),
            _ => return Err("the command makes no new claim"),
        };
        if *lock != change.lock {
            return Err("the lock does not match the command");
        }
        let claim = ModelClaim {
            lock: lock.clone(),
            ttl_ms,
            deadline_ms: self.now_ms + ttl_ms,
            overdue_ms: 0,
        };
        self.claims.insert(change.session, claim);
        self.take_number(logged, change.session.0)?;
        Ok(limit.into())
    }

    /// The lock goes to the first waiter, and to a new claim only if the queue is empty.
    fn grant(
        &mut self,
        logged: &LoggedCommand<'_>,
        change: &ClaimChange,
    ) -> Result<(), &'static str> {
        let session = change.session;
        let token = change.token.ok_or("a grant without a token")?;
        self.grants.insert((token, session));
        let limit = match self.line(&change.lock).queue.pop_front() {
            None => self.enter(logged, change)?,
            Some((first, limit)) if first == session => {
                let claim = self.claims.get_mut(&first).ok_or("unknown session")?;
                claim.deadline_ms = self.now_ms + claim.ttl_ms;
                claim.overdue_ms = 0;
                limit
            }
            Some(_) => return Err("another session was the first to wait"),
        };
        let line = self.line(&change.lock);
        let is_admitted = line.admits(limit);
        line.holders.push(ModelHolder {
            session,
            token,
            limit,
        });
        if !is_admitted {
            return Err("the lock has more holders than a limit allows");
        }
        self.take_number(logged, token)
    }

    /// The first waiter waits no longer than the limits demand. Ticks arrive in time and end all expired claims.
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
        let waited_for = |line: &ModelLock| line.queue.front().is_some_and(|it| line.admits(it.1));
        if self.lines.values().any(waited_for) {
            self.complain(index, "a lock has room for its first waiter");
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

/// For each tenure, returns the limits of all holders of its lock at its start, by token.
fn holders_at_starts(tenures: &[Tenure]) -> impl Iterator<Item = (&Tenure, BTreeMap<u64, u64>)> {
    tenures.iter().map(move |tenure| {
        let lasts = |it: &&Tenure| (it.from..it.until).contains(&tenure.from);
        let holders = tenures.iter().filter(|it| it.lock == tenure.lock);
        let limits = holders.filter(lasts).map(|it| (it.token, it.limit));
        (tenure, limits.collect())
    })
}

/// Returns how often a client was certain to hold a lock while another was too.
pub(crate) fn shared_tenures(notes: &LockNotes) -> usize {
    let starts = holders_at_starts(&notes.tenures);
    starts.filter(|(_, limits)| limits.len() > 1).count()
}

/// In real time too, the clients that are certain to hold a lock stay within each one's limit.
fn within_limits(tenures: &[Tenure]) -> Option<String> {
    let (tenure, limits) = holders_at_starts(tenures)
        .find(|(_, limits)| limits.values().any(|limit| *limit < limits.len() as u64))?;
    Some(format!(
        "locks: overlapping holders with the limits {limits:?}, at the start of {tenure:?}"
    ))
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

    use conclave_base::runtime::clock;

    use super::*;
    use crate::story::{
        self, EXPIRY, LAST, LOCK, REFUSED, RELEASE, SECOND_CLAIM, THIRD_CLAIM, WRITTEN,
    };

    /// Checks a modified copy of the example log and expects a violation.
    fn assert_wrong(complaint: &str, change: impl FnOnce(&mut CommitHistory)) {
        assert_wrong_in(story::history(), complaint, change);
    }

    fn assert_wrong_in(
        mut history: CommitHistory,
        complaint: &str,
        change: impl FnOnce(&mut CommitHistory),
    ) {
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
        for history in [story::history(), story::shared_history()] {
            assert_eq!(check(&LockNotes::default(), &history), [""; 0]);
        }
    }

    #[test]
    fn a_grant_beyond_a_limit_and_a_needless_wait_are_noticed() {
        let story = story::shared_history;
        // The claim's own limit, and the first holder's.
        assert_wrong_in(story(), "more holders than a limit", |history| {
            history.command(SECOND_CLAIM).op = story::acquire_with(1);
        });
        assert_wrong_in(story(), "more holders than a limit", |history| {
            history.alter(THIRD_CLAIM, |set| {
                let change = lock_change(set, LockChangeKind::Queued);
                (change.kind, change.token) = (LockChangeKind::Granted, Some(u64::MAX));
            });
        });
        assert_wrong_in(story(), "room for its first waiter", |history| {
            history.command(SECOND_CLAIM - 1).op = story::acquire_with(3);
        });
    }

    #[test]
    fn a_number_that_repeats_is_noticed() {
        assert_wrong_in(story::shared_history(), "not above", |history| {
            history.alter(SECOND_CLAIM, |set| {
                let change = lock_change(set, LockChangeKind::Granted);
                change.token = Some(change.session.0);
            });
        });
    }

    #[test]
    fn a_second_holder_is_noticed() {
        assert_wrong("more holders than a limit", |history| {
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
                lock_change(set, LockChangeKind::Granted).session = SessionId(4);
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
        assert_wrong("room for its first waiter", |history| {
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
        notes.grants.push((EXPIRY, SessionId(3)));
        let guarded = |fate| FencedWrite {
            key: "guarded/lock/a".to_owned(),
            value: "v".to_owned(),
            fate,
        };
        let applied = PutOutcome::Applied { revision: WRITTEN };
        notes.guarded.push(guarded(applied));
        assert_eq!(told(&notes), [""; 0]);

        notes.grants.push((EXPIRY, SessionId(4)));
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
            limit: 1,
            token,
            from: start + Duration::from_millis(from),
            until: start + Duration::from_millis(until),
        };
        let apart = [tenure(1, 0, 10), tenure(1, 5, 20), tenure(2, 20, 30)];
        assert_eq!(within_limits(&apart), None);
        let together = [tenure(1, 0, 21), tenure(1, 5, 10), tenure(2, 20, 30)];
        assert!(within_limits(&together).is_some());
        let shared = together.map(|it| Tenure { limit: 2, ..it });
        assert_eq!(within_limits(&shared), None);
    }
}
