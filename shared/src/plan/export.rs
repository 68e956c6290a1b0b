//! One entry of an export: its fields, the program that they point to, and its key and value.

use std::fmt;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde::de::{Error as _, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::JsonSlice;
use super::nested_json::without_position;
use super::source::SourceValue;

/// The fields of an entry in an export of Conclave, etcd or Consul.
pub(super) const EXPORT_FIELDS: [&str; 15] = [
    "key",
    "key_base64",
    "value",
    "value_base64",
    "value_bytes",
    "content_type",
    "ttl_ms",
    "lease",
    "flags",
    "origin",
    "create_revision",
    "mod_revision",
    "version",
    "modified_by",
    "modified_ms",
];
/// The fields that only Conclave writes.
const OWN_FIELDS: [&str; 5] = [
    "key_base64",
    "value_base64",
    "value_bytes",
    "content_type",
    "origin",
];
/// The fields that Conclave and etcd write, but not Consul.
const REVISION_FIELDS: [&str; 3] = ["create_revision", "mod_revision", "version"];

/// The program that wrote an export.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExportFormat {
    Conclave,
    Etcd,
    Consul,
}

/// A key of the input.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ImportedKey {
    pub key: Vec<u8>,
    pub value: Vec<u8>,
    pub content_type: Option<String>,
    pub ttl_ms: Option<u64>,
    pub has_lease: bool,
    /// Each one continues the words "3 of the keys".
    pub warnings: Vec<&'static str>,
}

impl ImportedKey {
    /// Returns the name and the value for a plan.
    #[must_use]
    pub fn into_source(self) -> (Vec<u8>, SourceValue) {
        let value = SourceValue {
            content_type: self.content_type,
            is_temporary: self.has_lease || self.ttl_ms.is_some(),
            ..SourceValue::plain(self.value)
        };
        (self.key, value)
    }
}

/// An entry as the commands and the dashboard read it, before its format is known.
#[derive(Debug, Default)]
pub struct ExportEntry {
    key: String,
    key_base64: Option<String>,
    value: Option<String>,
    value_base64: Option<String>,
    content_type: Option<String>,
    ttl_ms: Option<u64>,
    has_lease: bool,
    /// The entry's names out of [`EXPORT_FIELDS`].
    fields: Vec<&'static str>,
    unknown_field: Option<String>,
    warnings: Vec<&'static str>,
}

impl ExportEntry {
    /// Reads one entry of a file.
    ///
    /// # Errors
    ///
    /// If the value is not an entry. The message starts with its line.
    pub fn of(json: JsonSlice<'_>) -> Result<Self, String> {
        // The error may quote a string of any length.
        serde_json::from_slice(json.text().as_bytes())
            .map_err(|error| json.at(&format!("{:.200}", without_position(&error))))
    }

    /// Returns the first field that no export has.
    #[must_use]
    pub fn unknown_field(&self) -> Option<&str> {
        self.unknown_field.as_deref()
    }

    #[must_use]
    pub const fn has_value(&self) -> bool {
        self.value.is_some() || self.value_base64.is_some()
    }

    fn has_any(&self, names: &[&str]) -> bool {
        names.iter().any(|name| self.fields.contains(name))
    }

    fn warn_if(&mut self, applies: bool, warning: &'static str) {
        if applies && !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    /// Returns the program that has written this entry, whether it stands in a list or on a line.
    ///
    /// # Errors
    ///
    /// If the fields fit several programs.
    pub fn recognise(&self, is_in_list: bool) -> Result<ExportFormat, String> {
        let key = &self.key;
        let has_revisions = self.has_any(&REVISION_FIELDS);
        let is_own = self.has_any(&OWN_FIELDS);
        if self.has_any(&["flags"]) && (is_own || !is_in_list) {
            Err(format!(
                "`{key}` has Consul's field `flags`, so its value may be base64; add --from consul if it is, else --from conclave"
            ))
        } else if is_own {
            Ok(ExportFormat::Conclave)
        } else if self.has_any(&["flags"]) {
            Ok(ExportFormat::Consul)
        } else if has_revisions && BASE64_STANDARD.decode(key).is_ok() {
            Err(format!(
                "the key `{key}` may be base64; add --from etcd if it is, else --from conclave"
            ))
        } else if !is_in_list || has_revisions || self.has_any(&["ttl_ms"]) {
            Ok(ExportFormat::Conclave)
        } else {
            Err(format!(
                "the value of `{key}` may be text or base64; add --from conclave to store it as it is, or --from consul to decode it"
            ))
        }
    }

    /// Returns the key and its value. `shown` spells a key for a message.
    ///
    /// # Errors
    ///
    /// If the entry is not valid in this format.
    pub fn decode(
        mut self,
        format: ExportFormat,
        shown: fn(&[u8]) -> String,
    ) -> Result<ImportedKey, String> {
        let base64 = |what: &str, text: &str| {
            BASE64_STANDARD
                .decode(text)
                .map_err(|error| format!("{what} is not base64: {error}"))
        };
        if format != ExportFormat::Conclave
            && self.has_any(&["key_base64", "value_base64", "origin"])
        {
            return Err(format!(
                "`{}` is from an export of Conclave; check --from",
                self.key
            ));
        }
        self.warn_if(
            format == ExportFormat::Consul && !self.has_value(),
            "have no value, and become empty",
        );
        let bytes = match (format, self.key_base64) {
            (_, Some(encoded)) => base64("`key_base64`", &encoded)?,
            (ExportFormat::Etcd, None) => base64("the key", &self.key)?,
            (ExportFormat::Conclave | ExportFormat::Consul, None) => self.key.into_bytes(),
        };
        let key = shown(&bytes);
        let what = format!("the value of `{key}`");
        let value = match (format, self.value, self.value_base64) {
            (ExportFormat::Conclave, Some(text), None) => text.into_bytes(),
            (ExportFormat::Conclave, None, Some(text)) => base64(&what, &text)?,
            (ExportFormat::Conclave, ..) => {
                return Err(format!("`{key}` needs either `value` or `value_base64`"));
            }
            (_, text, _) => base64(&what, &text.unwrap_or_default())?,
        };
        Ok(ImportedKey {
            key: bytes,
            value,
            content_type: self.content_type,
            ttl_ms: self.ttl_ms,
            has_lease: self.has_lease,
            warnings: self.warnings,
        })
    }
}

/// Written by hand, because a derived version would either miss unknown fields or keep them in memory.
impl<'de> Deserialize<'de> for ExportEntry {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        json.deserialize_map(Self::default())
    }
}

impl<'de> Visitor<'de> for ExportEntry {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with `key` and `value`")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut fields: A) -> Result<Self, A::Error> {
        let is_set = |json: Box<RawValue>| !matches!(json.get(), "0" | "\"0\"" | "null");
        while let Some(name) = fields.next_key::<String>()? {
            let known = EXPORT_FIELDS.into_iter().find(|it| *it == name);
            match known {
                Some(name) if self.has_any(&[name]) => return Err(A::Error::duplicate_field(name)),
                Some("key") => self.key = fields.next_value()?,
                Some("key_base64") => self.key_base64 = fields.next_value()?,
                Some("value") => self.value = fields.next_value()?,
                Some("value_base64") => self.value_base64 = fields.next_value()?,
                Some("content_type") => self.content_type = fields.next_value()?,
                Some("ttl_ms") => self.ttl_ms = fields.next_value()?,
                Some("lease") => self.has_lease = is_set(fields.next_value()?),
                Some("flags") => {
                    self.warn_if(is_set(fields.next_value()?), "lose their Consul flags")
                }
                _ => {
                    fields.next_value::<IgnoredAny>()?;
                    self.warn_if(known.is_none(), "lose unknown fields; an import stores key, key_base64, value, value_base64, content_type and ttl_ms");
                    if known.is_none() {
                        self.unknown_field.get_or_insert(name);
                    }
                }
            }
            self.fields.extend(known);
        }
        if !self.has_any(&["key"]) && self.key_base64.is_none() {
            return Err(A::Error::missing_field("key"));
        }
        Ok(self)
    }
}
