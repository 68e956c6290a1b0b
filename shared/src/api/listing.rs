//! Pages of a key listing.

use serde::{Deserialize, Serialize};

use super::keys::Envelope;

/// `GET /api/keys`: one page, pinned at one revision.
///
/// Keys and folders are paged together in byte order, but returned in separate arrays. `limit`
/// counts both.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct KeyPage<S = String> {
    /// The revision at which this page and all following pages are read.
    pub revision: u64,
    /// With `children=true`: the parent key, or null when only its children exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub record: Option<Option<Envelope<S>>>,
    /// With `keys=true`, values are omitted.
    pub keys: Vec<Envelope<S>>,
    pub folders: Vec<Folder<S>>,
    /// With `count=true`: the total number of keys that start with the prefix.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub count: Option<u64>,
    /// Cursor of the following page; null at the end.
    pub next: Option<String>,
    /// With `contains=`: the number of names that this request compared.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scanned: Option<u64>,
    /// With `contains=`: the `start` at which the search continues. Absent at the end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_start: Option<String>,
    /// The `start_base64` at which the search continues, when that key is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_start_base64: Option<String>,
}

/// The keys that share a prefix up to the delimiter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Folder<S = String> {
    /// The folder's whole prefix, delimiter included.
    pub prefix: S,
    /// Number of keys in the folder. If `capped` is true, there are more.
    pub count: u64,
    pub capped: bool,
}
