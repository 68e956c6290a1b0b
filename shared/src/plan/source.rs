//! The rules by which both `conclave apply` and the dashboard read a file as keys.
//!
//! Each of them has its own limits and messages. Only the commands read comments in JSON, and the
//! exports of etcd and Consul.

use super::export::EXPORT_FIELDS;
use super::{JsonSlice, PlanValue};
use crate::limits;

/// The fields of etcd's listing.
pub const ETCD_FIELDS: [&str; 4] = ["header", "kvs", "count", "more"];

/// A value as a file has it.
#[derive(Debug, Clone, Default)]
pub struct SourceValue {
    pub bytes: Vec<u8>,
    /// Only an export of Conclave has types.
    pub content_type: Option<String>,
    pub is_list: bool,
    pub is_temporary: bool,
}

impl SourceValue {
    #[must_use]
    pub fn plain(bytes: impl Into<Vec<u8>>) -> Self {
        Self {
            bytes: bytes.into(),
            ..Self::default()
        }
    }

    #[must_use]
    pub fn list(json: String) -> Self {
        Self {
            is_list: true,
            ..Self::plain(json)
        }
    }

    /// Gives a value without a type that of the `current` value, or else a default.
    #[must_use]
    pub fn into_wanted(self, current: Option<&PlanValue>) -> PlanValue {
        let content_type = match (self.content_type.as_deref(), current) {
            (Some(own), _) => own,
            (None, Some(stored)) => stored.content_type.as_str(),
            (None, None) if self.is_list => "application/json",
            (None, None) if str::from_utf8(&self.bytes).is_ok() => "text/plain",
            (None, None) => "application/octet-stream",
        };
        PlanValue {
            content_type: content_type.to_owned(),
            bytes: self.bytes,
            revision: 0,
            is_temporary: self.is_temporary,
        }
    }
}

/// What a JSON file holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JsonFormat {
    Nested,
    /// One entry per line.
    Export,
    EtcdListing,
    /// An export of one key, or an object with the names `key` and `value`.
    Ambiguous,
}

impl JsonFormat {
    /// Recognises a file by its first value, and by whether anything follows that value.
    #[must_use]
    pub fn of(first: JsonSlice<'_>, has_more: bool) -> Self {
        // All unknown names count as the empty one, so a huge object takes no memory.
        let mut names: Vec<&'static str> = Vec::new();
        let mut has_etcd_header = false;
        let read = first.for_each_child(&mut |name, json| {
            let mut fields = EXPORT_FIELDS.into_iter().chain(ETCD_FIELDS);
            let field = fields.find(|it| *it == name).unwrap_or_default();
            if field == "header" {
                has_etcd_header = json.text().contains("\"revision\"");
            }
            if !names.contains(&field) {
                names.push(field);
            }
            Ok(())
        });
        if read.is_err() {
            // The reader of nested objects reports the error.
            return Self::Nested;
        }
        let has_any = |fields: &[&str]| names.iter().any(|name| fields.contains(name));
        let has_only = |fields: &[&str]| names.iter().all(|name| fields.contains(name));
        if has_only(&ETCD_FIELDS) && (has_etcd_header || has_any(&["kvs"])) {
            Self::EtcdListing
        } else if !has_any(&["key", "key_base64"]) {
            Self::Nested
        } else if has_more || has_any(&["mod_revision"]) {
            Self::Export
        } else if has_only(&EXPORT_FIELDS) && has_any(&["value", "value_base64"]) {
            Self::Ambiguous
        } else {
            Self::Nested
        }
    }
}

/// Adds the final `/`, so that `app` never means `apple/`. The empty name means all keys.
#[must_use]
pub fn folder_name(name: &str) -> String {
    if name.is_empty() || name.ends_with('/') {
        name.to_owned()
    } else {
        format!("{name}/")
    }
}

/// Returns true if a key may have this content type.
#[must_use]
pub fn is_content_type(text: &str) -> bool {
    (1..=limits::CONTENT_TYPE_BYTES).contains(&text.len())
        && text.bytes().all(|it| (32..127).contains(&it))
}
