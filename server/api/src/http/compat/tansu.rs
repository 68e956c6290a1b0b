//! The parts of Tansu's API that the native API does not cover.
//!
//! This module serves `/api/keys/{k}?stream=true[&children=true]` and `/api/info`. The native API
//! serves Tansu's other routes: `/api/keys/{k}` with `-d value=…`, and `/api/locks/{l}`.
//!
//! Differences from Tansu:
//!
//! - An expired key causes a `deleted` event with `"expired":true`.
//! - A stream can be resumed with `Last-Event-ID`.
//! - In `/api/info`, `id` is the node name and `connections` lists the other members.
//! - `/api/info` omits `applications`, which listed the parts of Tansu's Erlang release.
//! - Deleting a key is recursive only with `?recursive=true`.

use std::borrow::Cow;

use axum::extract::State;
use axum::response::Response;
use bytes::BytesMut;
use conclave_core::events::{ChangeKind, Filter, Rendering};
use conclave_core::node::watch::{WatchEvent, WatchRequest, WatchStart};
use conclave_shared::NodeStatus;
use conclave_shared::api::compat::{
    TansuConnection, TansuConsensus, TansuDeleted, TansuInfo, TansuLeader, TansuSet, TansuVersion,
};
use conclave_state::{Change, ChangeSet, Key, Record, Span};
use http::{HeaderMap, StatusCode};
use serde::Serialize;

use crate::http::error::Failure;
use crate::http::request::extract;
use crate::http::request::params::Params;
use crate::http::waiting::WaitPolicy;
use crate::http::{json_text, render, sse};
use crate::serving::Edge;

/// `GET /api/info`.
pub(crate) async fn info(State(edge): State<Edge>) -> Result<Response, Failure> {
    let status = edge.status_view()?.status();
    render::json(StatusCode::OK, &render(&status))
}

fn render(status: &NodeStatus) -> TansuInfo<'_> {
    let others = status
        .members
        .iter()
        .filter(|member| member.node != status.node);
    let connections = others.map(|member| {
        let (host, port) = member.http.rsplit_once(':').unwrap_or((&member.http, ""));
        (
            &*member.node,
            TansuConnection {
                host,
                port: port.parse().unwrap_or(0),
            },
        )
    });
    TansuInfo {
        consensus: TansuConsensus {
            id: &status.node,
            role: status.role,
            term: status.term,
            commit_index: status.commit_index,
            last_applied: status.applied_index,
            leader: status.leader.as_deref().map(|id| TansuLeader { id }),
            cluster: &status.cluster_id,
            env: &status.env,
            connections: connections.collect(),
        },
        version: version(&status.version),
    }
}

/// `GET /api/keys/{k}?stream=true[&children=true]`: the changes of a key and, optionally, its
/// direct children.
pub(crate) async fn stream(
    edge: &Edge,
    headers: &HeaderMap,
    key: &Key,
    mut params: Params<'_>,
) -> Result<Response, Failure> {
    let children = params.is_on("children")?;
    let since = params.take_number("since")?;
    let requires_leader = params.is_on("require_leader")?;
    params.finish()?;
    let request = WatchRequest {
        filter: if children {
            Filter::key(extract::text_for("`children=true`", key)?.to_owned(), true)
        } else {
            Filter::span(ChangeKind::OF_KEYS, Span::Key(key.to_vec().into()))
        },
        since: sse::resume_point(headers, since)?,
        reset_when_gone: false,
        leader: false,
        requires_leader,
        heartbeat: None,
    };
    let patience = WaitPolicy::of(headers);
    let open = sse::open(edge.clone(), patience, request, Tansu);
    patience.answer(edge.clone(), open).await
}

/// Renders changes in Tansu's format.
#[derive(Debug, Clone, Copy)]
struct Tansu;

impl sse::EventFormat for Tansu {
    fn form(&self) -> Rendering {
        Rendering::Tansu
    }

    fn write_change(&self, out: &mut BytesMut, set: &ChangeSet, change: &Change, id: Option<u64>) {
        match change {
            Change::Put { key, record, .. } => {
                let data = TansuSet {
                    category: "user",
                    key: format!("/{key}"),
                    value: value(record),
                };
                sse::event(out, "set", id, &data);
            }
            Change::Delete { key, previous } | Change::Expire { key, previous } => {
                let data = TansuDeleted {
                    category: "user",
                    deleted: value(previous),
                    key: format!("/{key}"),
                    expired: matches!(change, Change::Expire { .. }).then_some(true),
                };
                sse::event(out, "deleted", id, &data);
            }
            Change::Lock(_) | Change::Members { .. } => {
                debug_assert!(false, "non-key change at revision {}", set.revision);
            }
        }
    }

    fn write_event(&self, out: &mut BytesMut, event: &WatchEvent) {
        match event {
            // Tansu has no such events, but the client still needs the resume point.
            WatchEvent::Hello(WatchStart { resume_point, .. })
            | WatchEvent::Progress(resume_point) => {
                sse::write_resume_point(out, *resume_point);
            }
            WatchEvent::NoLeader(resume_point) => {
                sse::write_resume_point(out, *resume_point);
                sse::comment(out, "no leader");
            }
            WatchEvent::Lagged { resume, oldest } => sse::lagged(out, *resume, *oldest),
            WatchEvent::Changes(_)
            | WatchEvent::Reset { .. }
            | WatchEvent::State(_)
            | WatchEvent::Synced(_)
            | WatchEvent::Leader { .. }
            | WatchEvent::Heartbeat(..) => {}
        }
    }
}

/// A value in Tansu's format: JSON as JSON, anything else as text.
#[derive(Debug, Serialize)]
#[serde(untagged)]
enum TansuValue<'a> {
    Json(Box<serde_json::value::RawValue>),
    Text(Cow<'a, str>),
}

fn value(record: &Record) -> TansuValue<'_> {
    if &**record.content_type() == "application/json"
        && let Ok(json) = json_text::compact(&record.value)
    {
        return TansuValue::Json(json);
    }
    TansuValue::Text(String::from_utf8_lossy(&record.value))
}

fn version(text: &str) -> TansuVersion {
    let core = text.split(['-', '+']).next().unwrap_or_default();
    let mut numbers = core.split('.').map(|part| part.parse().unwrap_or(0));
    let mut next = || numbers.next().unwrap_or(0);
    TansuVersion {
        major: next(),
        minor: next(),
        patch: next(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_is_three_numbers() {
        assert_eq!(
            version("1.22.3-alpha.4+build"),
            TansuVersion {
                major: 1,
                minor: 22,
                patch: 3
            }
        );
        assert_eq!(version("x"), TansuVersion::default());
    }
}
