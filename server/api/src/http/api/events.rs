//! `GET /api/events`: the change stream.

use std::borrow::Cow;
use std::ops::RangeInclusive;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::response::Response;
use bytes::BytesMut;
use conclave_core::events::{ChangeKind, Filter, Rendering};
use conclave_core::node::watch::heartbeat::HEARTBEAT_INTERVAL;
use conclave_core::node::watch::{StatePart, WatchEvent, WatchRequest};
use conclave_shared::api::events;
use conclave_shared::{MemberAddress, limits};
use conclave_state::{
    Change, ChangeSet, ClaimChange, Expiry, Holder, Key, Lock, LockChangeKind, LockName, Record,
};

use crate::gateway::StatusFilter;
use crate::http::error::Failure;
use crate::http::render::{ListDetail, envelope_ref};
use crate::http::request::extract;
use crate::http::request::params::Params;
use crate::http::sse;
use crate::http::waiting::WaitPolicy;
use crate::serving::Edge;

/// Maximum number of prefixes per stream.
const MAX_PREFIXES: usize = 32;
/// The heartbeat intervals that a client may request.
const HEARTBEAT_INTERVALS: RangeInclusive<Duration> =
    Duration::from_millis(500)..=Duration::from_secs(60);

/// `GET /api/events?prefix=&types=&since=&values=&heartbeat=&on_compacted=snapshot&require_leader=`.
pub(crate) async fn events(
    State(edge): State<Edge>,
    request: Request,
) -> Result<Response, Failure> {
    let patience = WaitPolicy::of(request.headers());
    let (request, shape) = watch_request(&request, edge.status_filter())?;
    let open = sse::open(edge.clone(), patience, request, shape);
    patience.answer(edge, open).await
}

/// Parses the watch options and the event format.
fn watch_request(
    request: &Request,
    statuses: StatusFilter,
) -> Result<(WatchRequest, NativeFormat), Failure> {
    let mut params = Params::parse(request.uri().query())?;
    let (kinds, leader) = types(params.take("types")?.as_deref())?;
    let prefixes = prefixes(&mut params)?;
    let since = params.take_number("since")?;
    let with_values = params.take_switch("values")?.unwrap_or(true);
    let heartbeat = heartbeat(
        params
            .take_bare("heartbeat")?
            .as_ref()
            .map(Option::as_deref),
    )?;
    let reset_when_gone = match params.take("on_compacted")?.as_deref() {
        None => false,
        Some("snapshot") => true,
        Some(other) => {
            return Err(Failure::invalid(format!(
                "`on_compacted` is `{other}`; expected snapshot"
            )));
        }
    };
    // On a node that is cut off, an open stream would look healthy and lack the changes.
    let requires_leader = params.take_switch("require_leader")?.unwrap_or(true);
    params.finish()?;
    let request = WatchRequest {
        filter: Filter::prefixes(kinds, prefixes),
        since: sse::resume_point(request.headers(), since)?,
        reset_when_gone,
        leader,
        requires_leader,
        heartbeat,
    };
    let show = if with_values {
        ListDetail::Values
    } else {
        ListDetail::KeysOnly
    };
    Ok((request, NativeFormat { show, statuses }))
}

pub(super) fn types(text: Option<&str>) -> Result<(Vec<ChangeKind>, bool), Failure> {
    let Some(text) = text else {
        return Ok((ChangeKind::ALL.to_vec(), true));
    };
    let (mut kinds, mut leader) = (Vec::new(), false);
    for word in text.split(',') {
        match ChangeKind::ALL
            .into_iter()
            .find(|kind| kind.as_str() == word)
        {
            Some(kind) => kinds.push(kind),
            None if word == "leader" => leader = true,
            None => {
                return Err(Failure::invalid(format!(
                    "`types` contains `{word}`; expected put, delete, expire, lock, member or leader"
                )));
            }
        }
    }
    Ok((kinds, leader))
}

/// `heartbeat=true` selects the default interval, `heartbeat=1s` a custom one.
fn heartbeat(given: Option<Option<&str>>) -> Result<Option<Duration>, Failure> {
    match given {
        None | Some(Some("false")) => Ok(None),
        Some(None | Some("true")) => Ok(Some(HEARTBEAT_INTERVAL)),
        Some(Some(text)) => {
            let interval = extract::duration("heartbeat", text)?;
            if !HEARTBEAT_INTERVALS.contains(&interval) {
                return Err(Failure::invalid(
                    "`heartbeat` must be between 500ms and 60s",
                ));
            }
            Ok(Some(interval))
        }
    }
}

pub(super) fn prefixes(params: &mut Params<'_>) -> Result<Vec<String>, Failure> {
    let prefixes = params.take_all("prefix")?;
    if prefixes.len() > MAX_PREFIXES {
        return Err(Failure::invalid(format!(
            "more than {MAX_PREFIXES} prefixes in one stream"
        )));
    }
    if prefixes
        .iter()
        .any(|prefix| prefix.len() > limits::LONG_KEY_BYTES)
    {
        let most = limits::LONG_KEY_BYTES;
        return Err(Failure::invalid(format!(
            "a `prefix` is longer than the key limit of {most} bytes"
        )));
    }
    Ok(prefixes.into_iter().map(Into::into).collect())
}

/// The event format of the native API.
#[derive(Debug, Clone, Copy)]
struct NativeFormat {
    show: ListDetail,
    statuses: StatusFilter,
}

impl sse::EventFormat for NativeFormat {
    fn form(&self) -> Rendering {
        match self.show {
            ListDetail::Values => Rendering::WithValues,
            ListDetail::KeysOnly => Rendering::WithoutValues,
        }
    }

    fn write_change(&self, out: &mut BytesMut, set: &ChangeSet, change: &Change, id: Option<u64>) {
        let name = ChangeKind::of(change).as_str();
        let (key, record, previous) = match change {
            Change::Put {
                key,
                record,
                previous,
            } => (key, Some(&**record), previous.as_deref()),
            Change::Delete { key, previous } | Change::Expire { key, previous } => {
                (key, None, Some(&**previous))
            }
            Change::Lock(change) => return sse::event(out, name, id, &lock_event(change, set)),
            Change::Members { before, after } => {
                return sse::event(out, name, id, &member_event(before, after, set));
            }
        };
        let change = key_event(key, record, previous, set);
        if self.show == ListDetail::KeysOnly {
            return sse::event(out, name, id, &change);
        }
        let envelope = |record| envelope_ref(key, record, ListDetail::Values, set.log_time_ms);
        let data = events::KeyChangeWithValues {
            change,
            record: record.map(envelope),
            previous: previous.map(envelope),
        };
        sse::event(out, name, id, &data);
    }

    fn write_event(&self, out: &mut BytesMut, event: &WatchEvent) {
        match event {
            WatchEvent::Changes(_) => {}
            WatchEvent::Hello(hello) => {
                let data = events::Hello {
                    node: hello.node.to_string(),
                    leader: hello.leader.as_deref().map(str::to_owned),
                    term: hello.term,
                    revision: hello.revision,
                    oldest: hello.oldest,
                    cluster_id: hello.cluster.to_string(),
                };
                sse::event(out, "hello", Some(hello.resume_point), &data);
            }
            &(WatchEvent::Progress(revision) | WatchEvent::NoLeader(revision)) => {
                let no_leader = matches!(event, WatchEvent::NoLeader(_));
                let data = events::Progress {
                    revision,
                    no_leader,
                };
                sse::event(out, "progress", Some(revision), &data);
            }
            &WatchEvent::Reset { revision, oldest } => sse::event(
                out,
                "reset",
                None,
                &events::StreamReset { revision, oldest },
            ),
            WatchEvent::State(part) => write_state(out, part, self.show),
            &WatchEvent::Synced(revision) => sse::event(
                out,
                "synced",
                Some(revision),
                &events::Progress {
                    revision,
                    no_leader: false,
                },
            ),
            WatchEvent::Leader { leader, term } => {
                let data = events::LeaderChange {
                    leader: leader.as_deref().map(str::to_owned),
                    term: *term,
                };
                sse::event(out, "leader", None, &data);
            }
            WatchEvent::Heartbeat(status, heartbeat) => {
                let status = self.statuses.node((**status).clone());
                let cluster = self.statuses.cluster(heartbeat.cluster.clone());
                sse::event(out, "hb", None, &events::Heartbeat { status, cluster });
            }
            WatchEvent::Lagged { resume, oldest } => sse::lagged(out, *resume, *oldest),
        }
    }
}

fn write_state(out: &mut BytesMut, part: &StatePart, show: ListDetail) {
    for (key, record) in &part.keys {
        let data = events::SnapshotKey {
            key: key.shown(),
            key_base64: key.base64(),
            revision: record.mod_revision,
            origin: record.origin().into(),
            snapshot: true,
            record: envelope_ref(key, record, show, part.log_time_ms),
        };
        sse::event(out, ChangeKind::Put.as_str(), None, &data);
    }
    for (name, lock) in &part.locks {
        for holder in &lock.holders {
            let data = events::SnapshotLock {
                event: held_lock(name, lock, holder),
                snapshot: true,
            };
            sse::event(out, ChangeKind::Lock.as_str(), None, &data);
        }
    }
}

pub(super) fn key_event<'a, S: From<&'a str> + From<Cow<'a, str>>>(
    key: &'a Key,
    record: Option<&Record>,
    previous: Option<&Record>,
    set: &'a ChangeSet,
) -> events::KeyChange<S> {
    events::KeyChange {
        key: key.shown().into(),
        key_base64: key.base64(),
        revision: set.revision,
        origin: (&*set.origin).into(),
        client: set.client.as_deref().map(Into::into),
        wall_time_ms: set.wall_time_ms,
        bytes: record.map(|record| record.value.len() as u64),
        previous_bytes: previous.map(|record| record.value.len() as u64),
        previous_revision: previous.map(|record| record.mod_revision),
        temporary: record
            .into_iter()
            .chain(previous)
            .all(|it| it.expiry() != Expiry::Never),
    }
}

pub(super) fn member_event(
    before: &[MemberAddress],
    after: &[MemberAddress],
    set: &ChangeSet,
) -> events::MemberChange {
    events::MemberChange {
        revision: set.revision,
        wall_time_ms: set.wall_time_ms,
        members: after.to_vec(),
        changes: member_changes(before, after),
    }
}

pub(super) fn lock_event(change: &ClaimChange, set: &ChangeSet) -> events::LockChange {
    let kind = match change.kind {
        LockChangeKind::Granted => "granted",
        LockChangeKind::Queued => "queued",
        LockChangeKind::Released => "released",
        LockChangeKind::Expired => "expired",
        LockChangeKind::Broken => "broken",
        LockChangeKind::Left => "left",
    };
    events::LockChange {
        lock: change.lock.to_string(),
        change: kind.to_owned(),
        session: change.session.to_string(),
        owner: change.owner.to_string(),
        node: change.node.to_string(),
        token: change.token,
        waiters: change.waiters,
        revision: set.revision,
        wall_time_ms: Some(set.wall_time_ms),
        client: set.breaker_of(change).map(str::to_owned),
    }
}

fn held_lock(name: &LockName, lock: &Lock, holder: &Holder) -> events::LockChange {
    events::LockChange {
        lock: name.to_string(),
        change: "granted".to_owned(),
        session: holder.claim.session.to_string(),
        owner: holder.claim.owner.to_string(),
        node: holder.claim.node.to_string(),
        token: Some(holder.token),
        waiters: lock.waiters.len() as u64,
        revision: holder.revision,
        wall_time_ms: None,
        client: None,
    }
}

fn member_changes<'a>(
    before: &'a [MemberAddress],
    after: &'a [MemberAddress],
) -> Vec<events::MemberUpdate> {
    let find = |all: &'a [MemberAddress], id| all.iter().find(|member| member.id == id);
    let change = |member: &'a MemberAddress, change: &str| events::MemberUpdate {
        node: member.node.clone(),
        id: member.id,
        change: change.to_owned(),
    };
    let mut changes = Vec::new();
    for now in after {
        match find(before, now.id) {
            None => changes.push(change(now, "added")),
            Some(old) => {
                if now.voter != old.voter {
                    changes.push(change(now, if now.voter { "promoted" } else { "demoted" }));
                }
                let address = |m: &MemberAddress| (m.node.clone(), m.http.clone(), m.raft.clone());
                if address(now) != address(old) {
                    changes.push(change(now, "updated"));
                }
            }
        }
    }
    let gone = before.iter().filter(|old| find(after, old.id).is_none());
    changes.extend(gone.map(|old| change(old, "removed")));
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_are_words_and_all_without_any() {
        assert_eq!(types(None).unwrap(), (ChangeKind::ALL.to_vec(), true));
        let some = types(Some("put,leader")).unwrap();
        assert_eq!(some, (vec![ChangeKind::Put], true));
        for wrong in ["", "set", "put,,delete", "PUT"] {
            assert!(types(Some(wrong)).is_err(), "{wrong}");
        }
    }

    #[test]
    fn changes_of_the_membership_are_named() {
        let member = |id, voter, http: &str| MemberAddress {
            node: format!("n{id}"),
            id,
            http: http.to_owned(),
            raft: String::new(),
            voter,
        };
        let before = [
            member(1, true, "a"),
            member(2, false, "b"),
            member(3, true, "c"),
        ];
        let after = [
            member(1, true, "x"),
            member(2, true, "b"),
            member(4, false, "d"),
        ];
        let changes = member_changes(&before, &after);
        let found: Vec<_> = changes.iter().map(|c| (&*c.node, &*c.change)).collect();
        let wanted = [
            ("n1", "updated"),
            ("n2", "promoted"),
            ("n4", "added"),
            ("n3", "removed"),
        ];
        assert_eq!(found, wanted);
    }
}
