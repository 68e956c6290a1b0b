//! Checks the contenders' entries against the histories of the lock and the guarded key.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use super::{ContenderAction, ContenderEntry};
use crate::watch::WatchChange;

/// Statistics and violations of the lock workload.
#[derive(Debug, Default)]
pub struct Fence {
    pub grants: usize,
    /// The largest number of holders at one time.
    pub most_holders: usize,
    /// Writes to the guarded key that were applied; `refused` counts those that fencing rejected.
    pub written: usize,
    pub refused: usize,
    /// Writes to the unfenced file by a former holder: the file already had a newer token.
    pub overlaps: usize,
    pub wrong: Vec<String>,
}

impl fmt::Display for Fence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} grants, {} guarded writes, {} refused by the fence, {} overlaps without one, {} wrong",
            self.grants,
            self.written,
            self.refused,
            self.overlaps,
            self.wrong.len()
        )
    }
}

/// As [`judge_with_limits`], for a lock that must have one holder at a time.
#[must_use]
pub fn judge(entries: &[ContenderEntry], changes: &[WatchChange]) -> Fence {
    judge_with_limits(entries, changes, &|_owner| 1)
}

/// Checks that tokens increase in grant order, that only holders have written the guarded key, and
/// that their writes were never refused. The lock must be granted in queue order, and exactly as far as
/// the limits allow. `changes` are the changes of the lock and the guarded key, in order. `limit_of`
/// returns the limit that an owner has asked for.
#[must_use]
pub fn judge_with_limits(
    entries: &[ContenderEntry],
    changes: &[WatchChange],
    limit_of: &dyn Fn(&str) -> u64,
) -> Fence {
    let mut fence = Fence::default();
    check_tokens(entries, &mut fence);
    let grants = check_history(changes, limit_of, &mut fence);
    check_grants(entries, &grants, &mut fence);
    check_tenures(entries, &grants, &mut fence);
    check_guarded(entries, &grants, &mut fence);
    check_values(changes, &grants, &mut fence);
    fence
}

/// The holders of a lock, by token, with their limits.
#[derive(Debug, Default)]
pub struct HolderLimits(BTreeMap<u64, u64>);

impl HolderLimits {
    /// The number of holders must be below the new one's limit, and below that of every holder.
    fn admits(&self, limit: u64) -> bool {
        let count = self.0.len() as u64;
        count < limit && self.0.values().all(|limit| count < *limit)
    }

    /// Adds a holder. Returns false if that breaks a limit.
    pub fn enter(&mut self, token: u64, limit: u64) -> bool {
        let is_admitted = self.admits(limit);
        self.0.insert(token, limit);
        is_admitted
    }

    /// Removes a holder. Returns false if the token did not hold.
    pub fn leave(&mut self, token: u64) -> bool {
        self.0.remove(&token).is_some()
    }
}

#[derive(Debug, Clone)]
struct Grant {
    session: String,
    limit: u64,
    revision: u64,
    /// The revision and kind of the change that has ended the grant.
    ended: Option<(u64, String)>,
}

impl Grant {
    fn holds_at(&self, revision: u64) -> bool {
        let has_ended = self.ended.as_ref().is_some_and(|(end, _)| *end <= revision);
        self.revision < revision && !has_ended
    }
}

fn of(
    entries: &[ContenderEntry],
    what: ContenderAction,
) -> impl Iterator<Item = &ContenderEntry> + Clone {
    entries.iter().filter(move |entry| entry.what == what)
}

/// An acquire that starts after another grant was received must get a higher token.
fn check_tokens(entries: &[ContenderEntry], fence: &mut Fence) {
    let mut grants: Vec<_> = of(entries, ContenderAction::Granted).collect();
    fence.grants = grants.len();
    grants.sort_by_key(|grant| grant.ended);
    let mut by_start: Vec<_> = grants.clone();
    by_start.sort_by_key(|grant| grant.began);
    let mut known = grants.iter().peekable();
    let mut newest: Option<&ContenderEntry> = None;
    for grant in by_start {
        while let Some(earlier) = known.next_if(|earlier| earlier.ended < grant.began) {
            if newest.is_none_or(|newest| newest.token < earlier.token) {
                newest = Some(earlier);
            }
        }
        if let Some(newest) = newest.filter(|newest| newest.token >= grant.token) {
            fence.wrong.push(format!(
                "token did not increase: {grant:?} after {newest:?}"
            ));
        }
    }
    let mut owners: BTreeMap<u64, &ContenderEntry> = BTreeMap::new();
    for grant in grants {
        if let Some(other) = owners.insert(grant.token, grant)
            && other.contender != grant.contender
        {
            fence
                .wrong
                .push(format!("token granted twice: {grant:?} and {other:?}"));
        }
    }
}

/// The lock as its changes describe it.
#[derive(Debug, Default)]
struct LockReplay {
    /// All grants so far, by token.
    grants: BTreeMap<u64, Grant>,
    holders: HolderLimits,
    /// The waiting sessions with their limits.
    queue: VecDeque<(String, u64)>,
}

impl LockReplay {
    fn apply(&mut self, change: &WatchChange, limit: u64) -> Result<(), &'static str> {
        let body = &change.body;
        let session = body["session"].as_str().unwrap_or_default().to_owned();
        let token = body["token"].as_u64().ok_or("no token");
        match body["change"].as_str().unwrap_or_default() {
            "queued" => self.queue.push_back((session, limit)),
            "left" => {
                let place = self.queue.iter().position(|(waiter, _)| *waiter == session);
                self.queue.remove(place.ok_or("the session did not wait")?);
            }
            "granted" => {
                let grant = Grant {
                    session,
                    limit,
                    revision: change.revision,
                    ended: None,
                };
                self.grant(token?, grant)?;
            }
            kind @ ("released" | "expired" | "broken") => {
                let grant = self.grants.get_mut(&token?).ok_or("an unknown token")?;
                grant.ended = Some((change.revision, kind.to_owned()));
                if !self.holders.leave(token?) || grant.session != session {
                    return Err("the session did not hold under this token");
                }
            }
            _ => return Err("an unknown change"),
        }
        if body["waiters"].as_u64() != Some(self.queue.len() as u64) {
            return Err("a wrong number of waiters");
        }
        Ok(())
    }

    fn grant(&mut self, token: u64, grant: Grant) -> Result<(), &'static str> {
        let first = self.queue.pop_front();
        let is_first = first.is_none_or(|(session, _)| session == grant.session);
        let is_new = self.grants.range(token..).next().is_none();
        let is_admitted = self.holders.enter(token, grant.limit);
        self.grants.insert(token, grant);
        if !is_first {
            return Err("a waiter was passed");
        }
        if !is_new {
            return Err("the token is not above all earlier ones");
        }
        if !is_admitted {
            return Err("a holder is beyond a limit");
        }
        Ok(())
    }
}

/// Replays the lock's changes, and returns its grants by token.
fn check_history(
    changes: &[WatchChange],
    limit_of: &dyn Fn(&str) -> u64,
    fence: &mut Fence,
) -> BTreeMap<u64, Grant> {
    let mut lock = LockReplay::default();
    for set in changes.chunk_by(|one, other| one.revision == other.revision) {
        for change in set.iter().filter(|change| change.kind == "lock") {
            let limit = limit_of(change.body["owner"].as_str().unwrap_or_default());
            if let Err(what) = lock.apply(change, limit) {
                let (body, holders, queue) = (&change.body, &lock.holders, &lock.queue);
                let text = format!("{what}: {body} with {holders:?} and the queue {queue:?}");
                fence.wrong.push(text);
            }
            fence.most_holders = fence.most_holders.max(lock.holders.0.len());
        }
        if let Some((session, limit)) = lock.queue.front()
            && lock.holders.admits(*limit)
        {
            let revision = set[0].revision;
            let text = format!("{session} waits without need at revision {revision}");
            fence.wrong.push(text);
        }
    }
    lock.grants
}

/// Checks the limits on the clients' own clock. A client whose release succeeds has held the lock
/// from the answer to its claim until it sent that release.
fn check_tenures(entries: &[ContenderEntry], grants: &BTreeMap<u64, Grant>, fence: &mut Fence) {
    let released = of(entries, ContenderAction::Released).filter(|it| it.status == 200);
    let ends: BTreeMap<_, _> = released.map(|it| (it.token, it.began)).collect();
    let mut moments = Vec::new();
    for entry in of(entries, ContenderAction::Granted) {
        if let (Some(end), Some(grant)) = (ends.get(&entry.token), grants.get(&entry.token)) {
            moments.push((entry.ended, entry.token, Some(grant.limit)));
            moments.push((*end, entry.token, None));
        }
    }
    moments.sort_by_key(|(time, ..)| *time);
    let mut holders = HolderLimits::default();
    for (_, token, limit) in moments {
        let is_right = match limit {
            Some(limit) => holders.enter(token, limit),
            None => holders.leave(token),
        };
        if !is_right {
            let text = format!("clients held the lock beyond a limit: {holders:?}");
            fence.wrong.push(text);
        }
    }
}

fn check_grants(entries: &[ContenderEntry], grants: &BTreeMap<u64, Grant>, fence: &mut Fence) {
    for entry in of(entries, ContenderAction::Granted) {
        let known = grants.get(&entry.token);
        if known.is_none_or(|grant| grant.session != entry.session) {
            fence.wrong.push(format!("not in the history: {entry:?}"));
        }
    }
}

fn check_guarded(entries: &[ContenderEntry], grants: &BTreeMap<u64, Grant>, fence: &mut Fence) {
    for cell in of(entries, ContenderAction::Cell) {
        fence.overlaps += usize::from(cell.found > Some(cell.token));
    }
    for write in of(entries, ContenderAction::Guarded) {
        let grant = grants.get(&write.token);
        match (write.status, write.found) {
            (200 | 201, Some(revision)) => {
                fence.written += 1;
                if !grant.is_some_and(|grant| grant.holds_at(revision)) {
                    fence
                        .wrong
                        .push(format!("written without the lock: {write:?}, {grant:?}"));
                }
            }
            (412 | 423, _) => {
                fence.refused += 1;
                // A contender releases only after its writes. Unless the grant expired or was
                // broken, the contender therefore held the lock during this write.
                let had = grant.is_some_and(|grant| {
                    grant
                        .ended
                        .as_ref()
                        .is_none_or(|(_, kind)| kind == "released")
                });
                if had {
                    fence
                        .wrong
                        .push(format!("holder's write refused: {write:?}, {grant:?}"));
                }
            }
            (200 | 201, None) => fence.wrong.push(format!("no revision: {write:?}")),
            _ => {}
        }
    }
}

/// Checks that each value of the guarded key is the token of a holder at that time.
fn check_values(changes: &[WatchChange], grants: &BTreeMap<u64, Grant>, fence: &mut Fence) {
    for put in changes.iter().filter(|change| change.kind == "put") {
        let token = put.value().and_then(|value| value.parse().ok());
        let grant = token.and_then(|token: u64| grants.get(&token));
        if !grant.is_some_and(|grant| grant.holds_at(put.revision)) {
            fence.wrong.push(format!("{put:?} under {grant:?}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn lock(
        revision: u64,
        change: &str,
        session: &str,
        token: Option<u64>,
        waiters: u64,
    ) -> WatchChange {
        WatchChange {
            kind: "lock".to_owned(),
            revision,
            name: "l".to_owned(),
            body: json!({"change": change, "session": session, "owner": session, "token": token, "waiters": waiters}),
        }
    }

    fn put(revision: u64, token: u64) -> WatchChange {
        WatchChange {
            kind: "put".to_owned(),
            revision,
            name: "g".to_owned(),
            body: json!({"record": {"value": token.to_string()}}),
        }
    }

    /// `s1` gets token 10 while `s2` waits. `s1` expires; `s2` gets token 13 and releases the lock.
    fn history() -> Vec<WatchChange> {
        vec![
            lock(10, "granted", "s1", Some(10), 0),
            lock(11, "queued", "s2", None, 1),
            put(12, 10),
            lock(13, "expired", "s1", Some(10), 1),
            lock(13, "granted", "s2", Some(13), 0),
            put(14, 13),
            lock(15, "released", "s2", Some(13), 0),
        ]
    }

    fn entry(
        what: ContenderAction,
        session: &str,
        token: u64,
        seen: (u16, Option<u64>),
        at: u64,
    ) -> ContenderEntry {
        ContenderEntry {
            contender: usize::from(session == "s2"),
            what,
            token,
            session: session.to_owned(),
            status: seen.0,
            found: seen.1,
            began: at,
            ended: at + 1,
        }
    }

    fn entries() -> Vec<ContenderEntry> {
        vec![
            entry(ContenderAction::Granted, "s1", 10, (200, None), 1),
            entry(ContenderAction::Guarded, "s1", 10, (201, Some(12)), 3),
            entry(ContenderAction::Granted, "s2", 13, (200, None), 10),
            entry(ContenderAction::Guarded, "s2", 13, (200, Some(14)), 12),
            entry(ContenderAction::Cell, "s2", 13, (200, Some(0)), 14),
            entry(ContenderAction::Guarded, "s1", 10, (412, None), 16),
            entry(ContenderAction::Cell, "s1", 10, (200, Some(13)), 18),
            entry(ContenderAction::Released, "s2", 13, (200, None), 20),
        ]
    }

    #[test]
    fn a_fence_that_holds_has_nothing_wrong_and_overlaps_are_counted() {
        let fence = judge(&entries(), &history());
        assert!(fence.wrong.is_empty(), "{:#?}", fence.wrong);
        assert_eq!(
            (fence.grants, fence.written, fence.refused, fence.overlaps),
            (2, 2, 1, 1)
        );
    }

    #[test]
    fn each_rule_of_several_holders_is_checked() {
        // A session's name ends with its limit.
        let limit_of = |owner: &str| owner[1..].parse::<u64>().unwrap();
        let first_wrong = |later: &[WatchChange]| {
            let mut changes = vec![
                lock(1, "granted", "a2", Some(70), 0),
                lock(2, "granted", "b3", Some(71), 0),
            ];
            changes.extend_from_slice(later);
            let wrong = judge_with_limits(&[], &changes, &limit_of).wrong;
            wrong.into_iter().next().unwrap_or_default()
        };
        let queued = || lock(3, "queued", "c3", None, 1);
        let released = |waiters| lock(4, "released", "a2", Some(70), waiters);
        let granted = |session, token| lock(4, "granted", session, Some(token), 0);
        let right = [
            queued(),
            released(1),
            granted("c3", 72),
            put(5, 72),
            put(6, 71),
        ];
        assert_eq!(first_wrong(&right), "");
        for (complaint, later) in [
            ("beyond a limit", vec![granted("c3", 72)]),
            ("beyond a limit", vec![released(0), granted("c1", 72)]),
            ("was passed", vec![queued(), released(1), granted("d3", 72)]),
            ("not above", vec![released(0), granted("c3", 70)]),
            ("without need", vec![queued(), released(1)]),
        ] {
            let wrong = first_wrong(&later);
            assert!(wrong.contains(complaint), "{complaint}: {wrong}");
        }
    }

    fn wrong(change: impl FnOnce(&mut Vec<ContenderEntry>, &mut Vec<WatchChange>)) -> usize {
        let (mut entries, mut history) = (entries(), history());
        change(&mut entries, &mut history);
        judge(&entries, &history).wrong.len()
    }

    #[test]
    fn everything_that_a_fence_must_not_do_is_noticed() {
        // An old token writes after the newer grant.
        assert!(
            wrong(|entries, _| entries[5] =
                entry(ContenderAction::Guarded, "s1", 10, (200, Some(16)), 16))
                > 0
        );
        // An old token writes after the newer grant, and the response is lost.
        assert!(wrong(|_, history| history.push(put(16, 10))) > 0);
        // A token that does not increase, and a token granted twice.
        assert!(wrong(|entries, _| entries[2].token = 9) > 0);
        assert!(wrong(|entries, _| entries[2].token = 10) > 0);
        // A grant that is missing from the history.
        assert!(wrong(|entries, _| entries[2].token = 14) > 0);
        // The first holder still releases the lock after the second has got it.
        let late_release = entry(ContenderAction::Released, "s1", 10, (200, None), 19);
        assert!(wrong(|entries, _| entries.push(late_release)) > 0);
        // The holder is refused.
        assert!(
            wrong(|entries, _| entries[3] =
                entry(ContenderAction::Guarded, "s2", 13, (423, None), 12))
                > 0
        );
        // Two holders; a grant that skips the queue; a wrong number of waiters.
        assert!(wrong(|_, history| drop(history.remove(3))) > 0);
        assert!(wrong(|_, history| history.insert(2, lock(11, "queued", "s0", None, 2))) > 0);
        assert!(wrong(|_, history| history[1] = lock(11, "queued", "s3", None, 1)) > 0);
        assert!(wrong(|_, history| history[1] = lock(11, "queued", "s2", None, 7)) > 0);
    }
}
