//! Checks the contenders' entries against the histories of the lock and the guarded key.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use super::{ContenderAction, ContenderEntry};
use crate::watch::WatchChange;

/// Statistics and violations of the lock workload.
#[derive(Debug, Default)]
pub struct Fence {
    pub grants: usize,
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

/// Checks that tokens increase in grant order, that no guarded write was applied after a newer
/// grant, and that the holder's writes were never refused. The lock must have one holder at a time,
/// in queue order. `changes` are the changes of the lock and the guarded key, in order.
#[must_use]
pub fn judge(entries: &[ContenderEntry], changes: &[WatchChange]) -> Fence {
    let mut fence = Fence::default();
    check_tokens(entries, &mut fence);
    let ends = check_history(changes, &mut fence);
    check_grants(entries, &ends, &mut fence);
    check_guarded(entries, &ends, &mut fence);
    check_values(changes, &ends, &mut fence);
    fence
}

/// A grant's session and, once the grant has ended, the revision and kind of that change.
#[derive(Debug, Default, Clone)]
struct Grant {
    session: String,
    ended: Option<(u64, String)>,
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

/// Checks that the lock has one holder at a time and is granted in queue order.
fn check_history(changes: &[WatchChange], fence: &mut Fence) -> BTreeMap<u64, Grant> {
    let mut grants: BTreeMap<u64, Grant> = BTreeMap::new();
    let mut queue: VecDeque<String> = VecDeque::new();
    let mut holder: Option<(String, u64)> = None;
    for change in changes.iter().filter(|change| change.kind == "lock") {
        let body = &change.body;
        let session = body["session"].as_str().unwrap_or_default().to_owned();
        let token = body["token"].as_u64();
        let kind = body["change"].as_str().unwrap_or_default();
        let right = match kind {
            "queued" => {
                queue.push_back(session);
                holder.is_some()
            }
            "left" => {
                let before = queue.len();
                queue.retain(|waiter| *waiter != session);
                queue.len() + 1 == before
            }
            "granted" => {
                let next = queue.pop_front();
                let first = next.is_none_or(|next| next == session);
                let free = holder.is_none() && token == Some(change.revision);
                holder = token.map(|token| (session.clone(), token));
                let grant = Grant {
                    session,
                    ended: None,
                };
                grants.insert(change.revision, grant);
                first && free
            }
            "released" | "expired" | "broken" => {
                let held = holder.take();
                if let Some(grant) = token.and_then(|token| grants.get_mut(&token)) {
                    grant.ended = Some((change.revision, kind.to_owned()));
                }
                held.is_some_and(|(holds, under)| holds == session && Some(under) == token)
            }
            _ => false,
        };
        if !right || body["waiters"].as_u64() != Some(queue.len() as u64) {
            let text = format!("{body} with {holder:?} and the queue {queue:?}");
            fence.wrong.push(text);
        }
    }
    grants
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
                let over = grant.and_then(|grant| grant.ended.as_ref());
                if over.is_some_and(|(end, _)| *end < revision) || grant.is_none() {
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

/// Checks that each value of the guarded key is the token of the holder at that time.
fn check_values(changes: &[WatchChange], grants: &BTreeMap<u64, Grant>, fence: &mut Fence) {
    let mut before = 0;
    for put in changes.iter().filter(|change| change.kind == "put") {
        let token = put
            .value()
            .and_then(|value| value.parse().ok())
            .unwrap_or(0);
        let newest = grants.range(..put.revision).next_back();
        let holds = newest.is_some_and(|(newest, grant)| {
            let ended = grant.ended.as_ref().map(|(revision, _)| *revision);
            *newest == token && ended.is_none_or(|ended| ended > put.revision)
        });
        if token < before || !holds {
            fence.wrong.push(format!(
                "{put:?} after {before}, the newest grant {newest:?}"
            ));
        }
        before = token;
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
            body: json!({"change": change, "session": session, "token": token, "waiters": waiters}),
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
