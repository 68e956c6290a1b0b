//! Reads exports of Conclave, etcd and Consul entry by entry, whatever their size.

use std::fmt;
use std::io::{self, BufRead as _, BufReader, Read};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use clap::ValueEnum;
use encoding_rs::{UTF_16BE, UTF_16LE};
use encoding_rs_io::DecodeReaderBytesBuilder;
use serde::de::{DeserializeSeed, Error as _, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

/// Bytes at the start of the input from which its encoding and format are recognised.
const START_BYTES: u64 = 256;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum ExportFormat {
    /// conclave export
    Conclave,
    /// etcdctl get "" --prefix -w json
    Etcd,
    /// consul kv export
    Consul,
}

/// A key of the input.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ImportedKey {
    pub(super) key: String,
    pub(super) value: Vec<u8>,
    pub(super) content_type: Option<String>,
    pub(super) ttl_ms: Option<u64>,
    /// What the key loses, for a warning.
    pub(super) loses: Option<&'static str>,
}

/// The fields of an entry in any of the formats.
#[derive(Deserialize)]
struct ExportEntry {
    key: String,
    value: Option<String>,
    value_base64: Option<String>,
    content_type: Option<String>,
    ttl_ms: Option<u64>,
    /// A number from etcd, a string from Conclave.
    lease: Option<serde_json::Value>,
    flags: Option<u64>,
}

impl ExportEntry {
    fn decode(self, format: ExportFormat) -> Result<ImportedKey, String> {
        let base64 = |what: &str, text: &str| {
            BASE64_STANDARD
                .decode(text)
                .map_err(|error| format!("{what} is not base64: {error}"))
        };
        let key = match format {
            ExportFormat::Etcd => {
                String::from_utf8(base64("the key", &self.key)?).map_err(|error| {
                    format!("the key `{}` is not UTF-8", error.as_bytes().escape_ascii())
                })?
            }
            ExportFormat::Conclave | ExportFormat::Consul => self.key,
        };
        let what = format!("the value of `{key}`");
        let value = match (format, self.value, self.value_base64) {
            (ExportFormat::Conclave, Some(text), None) => text.into_bytes(),
            (ExportFormat::Conclave, None, Some(text)) => base64(&what, &text)?,
            (ExportFormat::Conclave, ..) => {
                return Err(format!("`{key}` needs either `value` or `value_base64`"));
            }
            (_, text, _) => base64(&what, &text.unwrap_or_default())?,
        };
        let loses = match (self.lease.filter(|it| it.as_u64() != Some(0)), self.flags) {
            (Some(_), _) => Some("their lease, and do not expire"),
            (_, Some(1..)) => Some("their Consul flags"),
            _ => None,
        };
        Ok(ImportedKey {
            key,
            value,
            content_type: self.content_type,
            ttl_ms: self.ttl_ms,
            loses,
        })
    }
}

/// Takes one key, or says why it cannot be stored.
type KeySink<'a> = &'a mut dyn FnMut(ImportedKey) -> Result<(), String>;

/// Calls `sink` for each key of the input, which is UTF-8 or UTF-16. Without `format`, it is
/// recognised. An error names the entry.
pub(super) fn read(
    input: impl Read,
    format: Option<ExportFormat>,
    sink: KeySink<'_>,
) -> Result<(), String> {
    let unreadable = |error: io::Error| error.to_string();
    let (start, input) = peek(input).map_err(unreadable)?;
    let encoding = match start[..] {
        [1..=127, 0, ..] => Some(UTF_16LE),
        [0, 1..=127, ..] => Some(UTF_16BE),
        _ => None,
    };
    let mut decoder = DecodeReaderBytesBuilder::new();
    let decoder = decoder
        .encoding(encoding)
        .utf8_passthru(true)
        .strip_bom(true);
    let (mut start, input) = peek(decoder.build(input)).map_err(unreadable)?;
    start.retain(|byte| !byte.is_ascii_whitespace());
    let format = format.unwrap_or(match &start[..] {
        [b'[', ..] | b"null" => ExportFormat::Consul,
        _ if start.starts_with(b"{\"header\"") || start.starts_with(b"{\"kvs\"") => {
            ExportFormat::Etcd
        }
        _ => ExportFormat::Conclave,
    });
    let mut input = BufReader::new(input);
    // Nothing at all is an empty export only in our own format. The other programs have failed then.
    if format != ExportFormat::Conclave && input.fill_buf().map_err(unreadable)?.is_empty() {
        return Err("the input is empty".to_owned());
    }
    let mut json = serde_json::Deserializer::from_reader(input);
    let mut reader = EntryReader {
        format,
        sink,
        done: 0,
        refusal: None,
        is_at_entry: format == ExportFormat::Conclave,
    };
    let read = match format {
        ExportFormat::Conclave => json.into_iter().try_for_each(|entry| reader.take(entry?)),
        ExportFormat::Etcd | ExportFormat::Consul => (&mut reader)
            .deserialize(&mut json)
            .and_then(|()| json.end()),
    };
    read.map_err(|error| {
        let reason = reader.refusal.unwrap_or_else(|| match error.is_syntax() {
            true => format!("the input is not JSON: {error}"),
            false => error.to_string(),
        });
        match reader.is_at_entry {
            true => format!("entry {}: {reason}", reader.done + 1),
            false => reason,
        }
    })
}

/// Returns the first bytes, and a reader of the whole input.
fn peek(mut input: impl Read) -> io::Result<(Vec<u8>, impl Read)> {
    let mut start = Vec::new();
    input.by_ref().take(START_BYTES).read_to_end(&mut start)?;
    Ok((start.clone(), io::Cursor::new(start).chain(input)))
}

struct EntryReader<'a> {
    format: ExportFormat,
    sink: KeySink<'a>,
    done: u64,
    is_at_entry: bool,
    /// Why an entry was refused. serde would append a position to the text.
    refusal: Option<String>,
}

impl EntryReader<'_> {
    fn take<E: serde::de::Error>(&mut self, entry: ExportEntry) -> Result<(), E> {
        entry
            .decode(self.format)
            .and_then(&mut *self.sink)
            .map_err(|reason| E::custom(self.refusal.insert(reason)))?;
        self.done += 1;
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for &mut EntryReader<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_any(self)
    }
}

/// Reads Consul's list, or etcd's object with the list `kvs`.
impl<'de> Visitor<'de> for &mut EntryReader<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the output of consul kv export or etcdctl get -w json")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut entries: A) -> Result<(), A::Error> {
        self.is_at_entry = true;
        while let Some(entry) = entries.next_element()? {
            self.take(entry)?;
        }
        self.is_at_entry = false;
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<(), A::Error> {
        while let Some(name) = fields.next_key::<String>()? {
            match (self.format, name.as_str()) {
                (ExportFormat::Etcd, "kvs") => fields.next_value_seed(&mut *self)?,
                (ExportFormat::Etcd, "header" | "count" | "more") => {
                    fields.next_value::<IgnoredAny>()?;
                }
                _ => {
                    return Err(A::Error::custom(format!(
                        "unexpected field `{name}`; check --from"
                    )));
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Written by etcdctl 3.4.23 and by Consul 1.7.3.
    const ETCD: &str = include_str!("../../../../tests/golden/import/etcd.json");
    const CONSUL: &str = include_str!("../../../../tests/golden/import/consul.json");

    fn keys(input: &[u8]) -> Result<Vec<(String, Vec<u8>)>, String> {
        let mut keys = Vec::new();
        let mut sink = |it: ImportedKey| {
            keys.push((it.key, it.value));
            Ok(())
        };
        read(input, None, &mut sink).map(|()| keys)
    }

    #[test]
    fn real_exports_are_read_however_they_were_saved() {
        for (text, root) in [(ETCD, "/"), (CONSUL, "")] {
            let wanted = [
                ("app/binary", &b"\xff\0\x01"[..]),
                ("app/empty", b""),
                ("app/städte", "Zürich\n".as_bytes()),
            ];
            let wanted = wanted.map(|(key, value)| (format!("{root}{key}"), value.to_vec()));
            for text in [
                text.to_owned(),
                format!("\u{feff}{}", text.replace('\n', "\r\n")),
            ] {
                let little = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
                let big = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
                for bytes in [little, big, text.into_bytes()] {
                    assert_eq!(keys(&bytes).unwrap(), wanted);
                }
            }
        }
    }

    #[test]
    fn empty_exports_have_no_keys() {
        for text in ["", "\n", "[]", "null\n", r#"{"header":{"revision":1}}"#] {
            assert_eq!(keys(text.as_bytes()), Ok(vec![]), "{text}");
        }
    }

    #[test]
    fn an_error_names_the_entry() {
        for (text, wanted) in [
            (
                "{\"key\":\"a\",\"value\":\"\"}\n{\"key\":\"b\"}",
                "entry 2: `b` needs",
            ),
            ("{\"key\":\"a\",\"value\":\"\"}\n{\"key\":", "entry 2: EOF"),
            (
                r#"[{"key":"a","value":"!"}]"#,
                "entry 1: the value of `a` is not base64",
            ),
            (
                r#"{"header":{},"kvs":[{"key":"/w=="}]}"#,
                r"entry 1: the key `\xff` is not UTF-8",
            ),
            (&ETCD[..ETCD.len() - 40], "entry 3: EOF"),
            ("key\nvalue\n", "entry 1: the input is not JSON"),
        ] {
            let error = keys(text.as_bytes()).unwrap_err();
            assert!(error.starts_with(wanted), "{error}");
        }
    }
}
