//! Reads of one key: its value, its history, and the holder of the lock with the same name.

use std::sync::Arc;

use conclave_shared::{
    Envelope, ErrorCode, KeyHistory, KeyVersion, LockInfo, ReadLevel, limits, verdict::is_cut_off,
};
use leptos::prelude::*;

use super::{
    Live,
    http::{FetchRequest, HttpReply},
};
use crate::{
    browser::monotonic_ms,
    model::{
        address::escape,
        failure::ApiError,
        key_id,
        locks::words::held_by,
        value::record::{CopyAge, KeyRecord, RecordStamps},
    },
};

/// A record, or the revision at which the key did not exist.
pub(crate) type ValueRead = Result<Arc<KeyRecord>, u64>;

/// How a read was served.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ReadSource {
    pub(crate) level: String,
    pub(crate) node: String,
    /// Upper bound on the age of the node's state, milliseconds.
    pub(crate) age_ms: Option<u64>,
    /// The revision of that state.
    pub(crate) revision: Option<u64>,
}

/// Reads the current value, falling back to the serving node's local copy if there is no leader.
///
/// # Errors
///
/// If the value cannot be read, even locally.
pub(crate) async fn value(key: &str) -> Result<ValueRead, ApiError> {
    Ok(value_at(key, None).await?.0)
}

/// Reads the current value at a level; without one, as [`value`].
///
/// # Errors
///
/// If the node refuses the read, or does not respond.
pub(crate) async fn value_at(
    key: &str,
    level: Option<ReadLevel>,
) -> Result<(ValueRead, ReadSource), ApiError> {
    let read = |level: Option<ReadLevel>| async move {
        let level = level
            .map(|level| format!("&level={level}"))
            .unwrap_or_default();
        let target = format!("{}{level}", key_id::target(key));
        found(FetchRequest::get(target).exchange().await?)
    };
    match read(level).await {
        Err(why) if level.is_none() && is_leaderless(&why) => read(Some(ReadLevel::Stale)).await,
        other => other,
    }
}

/// Reads a key's value as it was at a revision.
///
/// # Errors
///
/// If no member keeps that revision.
pub(crate) async fn earlier(key: &str, revision: u64) -> Result<Arc<KeyRecord>, ApiError> {
    let target = format!(
        "{}&revision={revision}&min_revision={revision}",
        key_id::target(key)
    );
    let read = |level| FetchRequest::get(format!("{target}{level}")).send();
    record(read_history(read, |_| false).await?)
}

/// Reads a key's record as of a revision; `None` if the key did not exist then, or the revision is
/// no longer kept.
///
/// # Errors
///
/// If the request fails for another reason.
pub(crate) async fn earlier_record(key: &str, revision: u64) -> Result<Option<Envelope>, ApiError> {
    let target = format!("{}&revision={revision}&format=json", key_id::target(key));
    let read = |level| FetchRequest::get(format!("{target}{level}")).json::<Envelope>();
    match read_history(read, |_| false).await {
        Err(why) if matches!(why.status(), 404 | 410) => Ok(None),
        read => read.map(Some),
    }
}

/// Returns whether the node is known to have no leader, so that asking for one only costs time.
pub(crate) fn is_leader_gone() -> bool {
    let status = use_context::<Live>().and_then(|live| live.status.get_untracked());
    status.is_some_and(|status| is_cut_off(&status))
}

/// Returns false if the node is known to refuse the default level, at which it asks other members.
fn can_ask_members() -> bool {
    let status = use_context::<Live>().and_then(|live| live.status.get_untracked());
    status.is_none_or(|status| !status.behind && !is_cut_off(&status))
}

/// Returns whether a read has ended at the start of the serving node's history.
fn lacks_history<T>(own: &Result<T, ApiError>, is_cut: impl FnOnce(&T) -> bool) -> bool {
    match own {
        Ok(value) => is_cut(value),
        Err(why) => history_start(why).is_some(),
    }
}

fn is_leaderless(why: &ApiError) -> bool {
    matches!(why, ApiError::TimedOut(_)) || matches!(why.status(), 429 | 503 | 504)
}

/// Reads the serving node's own history, which needs no leader. If that begins too late, reads again
/// at the default level, at which the node asks the other members. `read` gets the level's parameter.
pub(super) async fn read_history<T, Reply: Future<Output = Result<T, ApiError>>>(
    read: impl Fn(&'static str) -> Reply,
    is_cut: impl FnOnce(&T) -> bool,
) -> Result<T, ApiError> {
    let can_ask = can_ask_members();
    let own = read("&level=stale").await;
    if !can_ask || !lacks_history(&own, is_cut) {
        return own;
    }
    match read("").await {
        Err(why) if why.code() == Some(ErrorCode::NoLeader) => own,
        other => other,
    }
}

/// Returns the oldest revision that is kept, if a request has failed for want of older ones.
pub(crate) fn history_start(why: &ApiError) -> Option<u64> {
    match why {
        ApiError::Refused {
            problem: Some(problem),
            ..
        } => problem.oldest,
        _ => None,
    }
}

fn found(answer: HttpReply) -> Result<(ValueRead, ReadSource), ApiError> {
    let source = ReadSource {
        level: answer.header("conclave-consistency").unwrap_or_default(),
        node: answer.header("conclave-served-by").unwrap_or_default(),
        age_ms: answer.number("conclave-last-contact"),
        revision: answer.number("conclave-revision"),
    };
    if answer.status == 200 {
        return Ok((Ok(record(answer)?), source));
    }
    match answer.refusal() {
        ApiError::Refused {
            problem: Some(problem),
            ..
        } if problem.code == ErrorCode::KeyNotFound => {
            Ok((Err(problem.revision.unwrap_or(0)), source))
        }
        why => Err(why),
    }
}

fn record(answer: HttpReply) -> Result<Arc<KeyRecord>, ApiError> {
    let number = |name| answer.number(name);
    let is_copy = answer
        .header("conclave-consistency")
        .is_some_and(|level| level == "stale");
    let stamps = RecordStamps {
        revision: answer.revision()?,
        create_revision: number("conclave-create-revision").unwrap_or(0),
        version: number("conclave-version").unwrap_or(0),
        ttl_ms: number("conclave-ttl-ms"),
        lease: answer.header("conclave-lease"),
        read_at_ms: monotonic_ms() as u64,
        copy_age: is_copy
            .then(|| number("conclave-last-contact").map_or(CopyAge::Unknown, CopyAge::Ms)),
    };
    // The node adds a charset to the `Content-Type` of some texts.
    let stored = answer.header("conclave-content-type");
    let content_type = stored
        .or_else(|| answer.header("content-type"))
        .unwrap_or_default();
    Ok(Arc::new(KeyRecord::new(answer.body, content_type, stamps)))
}

/// Reads a key's changes, newest first, optionally only those before a given revision.
///
/// # Errors
///
/// If the request fails or the response is not a history.
pub(crate) async fn history(
    key: &str,
    before: Option<u64>,
    limit: usize,
) -> Result<KeyHistory, ApiError> {
    let before = before.map_or_else(String::new, |before| format!("&before={before}"));
    let target = format!("{}&history=true&limit={limit}{before}", key_id::target(key));
    let read =
        |level: &'static str| FetchRequest::get(format!("{target}{level}")).json::<KeyHistory>();
    if !can_ask_members() {
        return read("&level=stale").await;
    }
    let why = match read("").await {
        Err(why) if is_leaderless(&why) => why,
        other => return other,
    };
    let own = read("&level=stale").await;

    // The member that has the rest may only be busy, so this node's part must not pass for all.
    let is_cut = lacks_history(&own, |it: &KeyHistory| !it.complete && !it.more);
    if is_cut && why.code() != Some(ErrorCode::NoLeader) {
        return Err(why);
    }
    own
}

/// Returns the lock's holders and the oldest one's token; `None` if the lock is free or there is no leader.
pub(crate) async fn lock_holder(name: &str) -> Result<Option<(String, u64)>, ApiError> {
    // The node refuses names that a key can have, but no lock.
    let is_no_lock =
        name.len() > limits::LOCK_NAME_BYTES || name.starts_with('/') || key_id::is_binary(name);
    if is_no_lock || is_leader_gone() {
        return Ok(None);
    }
    // The name goes in the query because browsers normalise `.` and `..` path segments.
    let target = format!("/api/locks?name={}", escape(key_id::text(name)));
    let info: LockInfo = FetchRequest::get(target).json().await?;
    Ok(info.token.map(|token| (held_by(&info), token)))
}

/// Reads the newest versions up to a revision, for one row of a list. Rows take turns, and need no leader.
pub(crate) async fn versions_for_row(
    key: &str,
    revision: u64,
    limit: usize,
) -> Result<Vec<KeyVersion>, ApiError> {
    static TURN: futures::lock::Mutex<()> = futures::lock::Mutex::new(());
    let _turn = TURN.lock().await;
    let target = format!(
        "{}&history=true&limit={limit}&before={}&min_revision={revision}",
        key_id::target(key),
        revision + 1
    );
    let read = |level| FetchRequest::get(format!("{target}{level}")).json::<KeyHistory>();
    let is_cut = |it: &KeyHistory| !it.complete && !it.more && it.versions.len() < limit;
    Ok(read_history(read, is_cut).await?.versions)
}

/// Looks up the change of a key at a revision. The history may no longer have it.
pub(crate) async fn version(key: &str, revision: u64) -> Result<Option<KeyVersion>, ApiError> {
    let mut found = versions_for_row(key, revision, 1).await?;
    Ok(found.pop().filter(|it| it.revision == revision))
}
