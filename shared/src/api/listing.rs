//! Pages of a key listing.

use serde::{Deserialize, Serialize};

use super::keys::Envelope;

/// `GET /api/keys`: one page, pinned at one revision.
///
/// Keys and folders are one sequence in byte order, shown in an array each; `limit` counts both.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct KeyPage<S = String> {
    /// State revision that this page and all that follow it were read at.
    pub revision: u64,
    /// With `children=true`: the parent key, or null when only its children exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub record: Option<Option<Envelope<S>>>,
    /// With `keys=true` these carry no value.
    pub keys: Vec<Envelope<S>>,
    pub folders: Vec<Folder<S>>,
    /// All keys that start with the prefix, when `count=true` asked for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub count: Option<u64>,
    /// Cursor of the following page; null at the end.
    pub next: Option<String>,
}

/// The keys that share a prefix up to the delimiter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Folder<S = String> {
    /// The folder's whole prefix, delimiter included.
    pub prefix: S,
    /// Keys in it; when `capped`, there are more.
    pub count: u64,
    pub capped: bool,
}
