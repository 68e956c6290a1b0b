//! Bodies of the compatibility APIs. Their shapes come from the other projects.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::cluster::Role;
use super::events::Lagged;

/// Response to `POST /key` and `DELETE /key/{key}`.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RaftdbWritten {
    pub revision: u64,
}

/// `POST /join`. raftdb sends `raftAddr` and `httpAddr`; keyval sends `addr` instead of `raftAddr`.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RaftdbJoin {
    pub id: String,
    #[serde(rename = "raftAddr", alias = "addr")]
    pub raft: String,
    #[serde(rename = "httpAddr", default)]
    pub http: String,
}

/// The envelope of every response of the `YzmaDB` API. `Status` is `ok` or `error`.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "PascalCase")]
#[cfg_attr(feature = "schema", schemars(inline))]
pub struct YzmaResponse<T> {
    pub status: &'static str,
    pub error: String,
    pub data: Option<T>,
}

/// `POST /cluster/join`: 1 to 64 addresses of members, each `host:port`.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct YzmaJoin {
    #[serde(rename = "Peers")]
    pub peers: Vec<String>,
}

/// `GET /api/info`.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TansuInfo<'a> {
    pub consensus: TansuConsensus<'a>,
    pub version: TansuVersion,
}

/// The Raft state of a node.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TansuConsensus<'a> {
    pub id: &'a str,
    pub role: Role,
    pub term: u64,
    pub commit_index: u64,
    pub last_applied: u64,
    pub leader: Option<TansuLeader<'a>>,
    pub cluster: &'a str,
    pub env: &'a str,
    pub connections: BTreeMap<&'a str, TansuConnection<'a>>,
}

/// The leader, by name.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TansuLeader<'a> {
    pub id: &'a str,
}

/// The HTTP address of another member.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TansuConnection<'a> {
    pub host: &'a str,
    pub port: u16,
}

/// The version of the server.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TansuVersion {
    pub major: u64,
    pub minor: u64,
    pub patch: u64,
}

/// Event `set`.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TansuSet<V> {
    pub category: &'static str,
    pub key: String,
    pub value: V,
}

/// Event `deleted`.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TansuDeleted<V> {
    pub category: &'static str,
    pub deleted: V,
    pub key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expired: Option<bool>,
}

/// The `data` of an event in Tansu's stream of a key.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(untagged)]
pub enum TansuEventData<V> {
    Set(TansuSet<V>),
    Deleted(TansuDeleted<V>),
    Lagged(Lagged),
}
