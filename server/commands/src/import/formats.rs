//! Reads exports of Conclave, etcd and Consul entry by entry, whatever their size.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, BufReader, Read};

use conclave_shared::plan::export::{ExportEntry, ExportFormat, ImportedKey};
use conclave_shared::plan::source::ETCD_FIELDS;
use conclave_shared::text::decode;
use encoding_rs::{Encoding, UTF_8};
use serde::Deserializer;
use serde::de::{DeserializeSeed, Error as _, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::error::Category;
use serde_json::value::RawValue;

use crate::key_name;

/// The advice for an input that is not JSON at all.
pub(crate) const USE_APPLY: &str = "; `conclave apply` reads YAML, TOML, INI and .env files";
/// Bytes at the start of the input from which its format is recognised.
const START_BYTES: u64 = 4_096;
/// Longest input in UTF-16, which is decoded whole.
const UTF16_BYTES: u64 = 1 << 30;
/// Most input for one entry. JSON needs up to six bytes for one byte of a value.
const ENTRY_BYTES: usize = 10 << 20;
/// Characters that are kept at each end of an error message, which may quote the input.
const MESSAGE_END_CHARS: usize = 200;

/// Takes one key, or says why it cannot be stored.
type KeySink<'a> = &'a mut dyn FnMut(ImportedKey) -> Result<(), String>;

/// Calls `sink` for each key of the input. Without `format`, the format is recognised. An error
/// names the entry. A listing that lacks some of its keys is an error.
pub(crate) fn read(
    input: impl Read,
    format: Option<ExportFormat>,
    sink: KeySink<'_>,
) -> Result<InputTotals, String> {
    let (mut start, input) = as_utf8(input).map_err(|error| error.to_string())?;
    start.retain(|byte| !byte.is_ascii_whitespace());
    let is_list = matches!(&start[..], [b'[', ..] | b"null");
    let is_etcd = ETCD_FIELDS
        .iter()
        .any(|field| start.starts_with(format!("{{\"{field}\"").as_bytes()));
    // Nothing at all is an empty export only in our own format. The other programs have failed then.
    if start.is_empty() && format.is_some_and(|it| it != ExportFormat::Conclave) {
        return Err("the input is empty".to_owned());
    }
    let entry_bytes = &Cell::new(0);
    let mut json =
        serde_json::Deserializer::from_reader(BufReader::new(LimitedInput { input, entry_bytes }));
    let mut reader = EntryReader {
        format: format.or(is_etcd.then_some(ExportFormat::Etcd)),
        is_list,
        sink,
        entry_bytes,
        refusal: None,
        is_at_entry: !is_list && !is_etcd,
        totals: InputTotals::default(),
    };
    let read = if is_list || is_etcd {
        (&mut reader)
            .deserialize(&mut json)
            .and_then(|()| json.end())
    } else {
        json.into_iter().try_for_each(|entry| reader.take(entry?))
    };
    let Err(error) = read else {
        return reader.totals.missing_keys().map_or(Ok(reader.totals), Err);
    };
    let reason = shorten(&reader.refusal.unwrap_or_else(|| match error.classify() {
        Category::Syntax if reader.totals.entries == 0 => {
            format!("the input is not JSON: {error}{USE_APPLY}")
        }
        Category::Syntax => format!("the input is not JSON: {error}"),
        Category::Eof => format!("{error}; the export is cut off"),
        // serde may have appended a position to the text.
        Category::Io => io::Error::from(error).to_string(),
        Category::Data => error.to_string(),
    }));
    Err(match reader.is_at_entry {
        true => format!("entry {}: {reason}", reader.totals.entries + 1),
        false => reason,
    })
}

pub(crate) fn shorten(text: &str) -> String {
    let mut offsets = text.char_indices().map(|(offset, _)| offset);
    match (
        offsets.nth(MESSAGE_END_CHARS),
        offsets.nth_back(MESSAGE_END_CHARS),
    ) {
        (Some(head), Some(tail)) => format!("{}…{}", &text[..head], &text[tail..]),
        _ => text.to_owned(),
    }
}

/// Returns the start of the input's text, and all of that text in UTF-8, without a byte order mark.
fn as_utf8<'a>(mut input: impl Read + 'a) -> io::Result<(Vec<u8>, impl Read + 'a)> {
    let mut start = Vec::new();
    input.by_ref().take(START_BYTES).read_to_end(&mut start)?;
    // After its end, a terminal would wait for more input.
    let has_ended = (start.len() as u64) < START_BYTES;
    let mut rest = input.take(if has_ended { 0 } else { u64::MAX });

    // JSON in UTF-8 has no zero byte, and its parser checks the encoding.
    let (encoding, mark) = Encoding::for_bom(&start).unwrap_or((UTF_8, 0));
    let text = if encoding == UTF_8 && !start.contains(&0) {
        start.split_off(mark)
    } else {
        if encoding != UTF_8 {
            rest.by_ref().take(UTF16_BYTES).read_to_end(&mut start)?;
            rest.set_limit(0);
        }
        if start.len() as u64 >= UTF16_BYTES {
            let reason = "an input in UTF-16 may have 1 GiB; save the file as UTF-8";
            return Err(io::Error::other(reason));
        }
        let text = decode(&start).map_err(io::Error::other)?;
        text.into_owned().into_bytes()
    };
    let start = text[..text.len().min(START_BYTES as usize)].to_vec();
    Ok((start, io::Cursor::new(text).chain(rest)))
}

/// Fails when one entry has taken more than [`ENTRY_BYTES`].
struct LimitedInput<'a, R> {
    input: R,
    entry_bytes: &'a Cell<usize>,
}

impl<R: Read> Read for LimitedInput<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.entry_bytes.get() > ENTRY_BYTES {
            return Err(io::Error::other(
                "a value may have 1 MiB, but this entry exceeds 10 MiB",
            ));
        }
        let read = self.input.read(buffer)?;
        self.entry_bytes.update(|bytes| bytes + read);
        Ok(read)
    }
}

#[derive(Debug, Default)]
pub(crate) struct InputTotals {
    pub(super) entries: u64,
    has_values: bool,
    /// etcd's fields `more` and `count`.
    has_more: bool,
    stated_entries: u64,
    key_warnings: BTreeMap<&'static str, u64>,
}

impl InputTotals {
    fn missing_keys(&self) -> Option<String> {
        let entries = self.entries;
        (self.has_more || self.stated_entries > entries).then(|| format!("the listing is incomplete: etcd has more keys than these {entries}; export without --limit"))
    }

    /// Fails for the output of etcdctl's `--keys-only`, which would empty every key.
    pub(crate) fn check_values(&self) -> Result<(), String> {
        if self.entries > 0 && !self.has_values {
            return Err("no entry has a value; export without --keys-only".to_owned());
        }
        Ok(())
    }

    pub(crate) fn warnings(&self) -> impl Iterator<Item = String> {
        let warnings = self.key_warnings.iter();
        warnings.map(|(text, count)| format!("{count} of the keys {text}"))
    }
}

struct EntryReader<'a> {
    /// `None` if each entry's format is recognised.
    format: Option<ExportFormat>,
    is_list: bool,
    sink: KeySink<'a>,
    entry_bytes: &'a Cell<usize>,
    totals: InputTotals,
    is_at_entry: bool,
    /// Why an entry was refused. serde would append a position to the text.
    refusal: Option<String>,
}

impl EntryReader<'_> {
    fn decode(&mut self, entry: ExportEntry) -> Result<ImportedKey, String> {
        self.totals.has_values |= entry.has_value();
        let format = self
            .format
            .map_or_else(|| entry.recognise(self.is_list), Ok)?;
        let key = entry.decode(format, key_name::shown)?;
        for warning in &key.warnings {
            *self.totals.key_warnings.entry(warning).or_default() += 1;
        }
        Ok(key)
    }

    fn take<E: serde::de::Error>(&mut self, entry: ExportEntry) -> Result<(), E> {
        self.decode(entry)
            .and_then(&mut *self.sink)
            .map_err(|reason| E::custom(self.refusal.insert(reason)))?;
        self.totals.entries += 1;
        self.entry_bytes.set(0);
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for &mut EntryReader<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_any(self)
    }
}

/// Reads a list, or etcd's object with the list `kvs`.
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
                (Some(ExportFormat::Etcd), "kvs") => fields.next_value_seed(&mut *self)?,
                (Some(ExportFormat::Etcd), "more") => {
                    self.totals.has_more = fields.next_value::<Option<bool>>()? == Some(true)
                }
                (Some(ExportFormat::Etcd), "count") => {
                    // etcd's JSON gateway writes numbers as strings.
                    let count: Box<RawValue> = fields.next_value()?;
                    self.totals.stated_entries = count.get().trim_matches('"').parse().unwrap_or(0);
                }
                (Some(ExportFormat::Etcd), "header") => {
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
    const ETCD: &str = include_str!("../../../../tests/quick/transcripts/import/etcd.json");
    const CONSUL: &str = include_str!("../../../../tests/quick/transcripts/import/consul.json");

    fn keys(input: &[u8]) -> Result<Vec<(String, Vec<u8>)>, String> {
        let mut keys = Vec::new();
        let mut sink = |it: ImportedKey| {
            keys.push((String::from_utf8(it.key).unwrap(), it.value));
            Ok(())
        };
        read(input, None, &mut sink).map(|_| keys)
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
            let marked = format!("\u{feff}{}", text.replace('\n', "\r\n"));
            let little: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big: Vec<u8> = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
            for bytes in [text.as_bytes(), marked.as_bytes(), &little[..], &big[..]] {
                assert_eq!(keys(bytes).unwrap(), wanted);
            }
        }
    }

    #[test]
    fn an_input_that_is_no_text_is_refused_with_the_cause() {
        let unmarked: Vec<u8> = ETCD.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let error = keys(&unmarked).unwrap_err();
        assert!(error.contains("without a byte order mark"), "{error}");

        let mut input = "{\"key\":\"a\",\"value\":\"\"}\n"
            .repeat(1_000)
            .into_bytes();
        input.extend_from_slice(b"{\"key\":\"Z\xfcrich\",\"value\":\"\"}");
        let error = keys(&input).unwrap_err();
        assert!(error.starts_with("entry 1001: "), "{error}");
        assert!(error.contains("invalid unicode"), "{error}");
    }

    #[test]
    fn empty_exports_have_no_keys() {
        for text in ["", "\n", "[]", "null\n", r#"{"header":{"revision":1}}"#] {
            assert_eq!(keys(text.as_bytes()), Ok(vec![]), "{text}");
        }
    }

    #[test]
    fn an_entry_means_the_same_in_a_list_and_on_a_line() {
        for (entry, value) in [
            (
                r#"{"key":"a","value":"true","content_type":"text/plain"}"#,
                &b"true"[..],
            ),
            (r#"{"key":"a","value":"8080","mod_revision":3}"#, b"8080"),
            (r#"{"key":"a","value_base64":"/w=="}"#, b"\xff"),
        ] {
            for text in [entry.to_owned(), format!("[{entry}]")] {
                assert_eq!(
                    keys(text.as_bytes()),
                    Ok(vec![("a".to_owned(), value.to_vec())])
                );
            }
        }
    }

    #[test]
    fn an_incomplete_listing_is_refused() {
        for text in [
            r#"{"kvs":[{"key":"YQ==","value":"MQ=="}],"more":true}"#,
            r#"{"count":"5","header":{}}"#,
        ] {
            assert!(keys(text.as_bytes()).unwrap_err().contains("incomplete"));
        }
    }

    #[test]
    fn lost_fields_and_values_are_noticed() {
        let totals = |text: &str| read(text.as_bytes(), None, &mut |_| Ok(())).unwrap();
        let unknown = totals(r#"{"key":"a","value":"","ttl":5}"#);
        assert!(unknown.warnings().any(|it| it.contains("unknown fields")));
        let keys_only = totals(r#"{"count":1,"kvs":[{"key":"YQ=="}]}"#);
        assert!(keys_only.check_values().is_err());
        let whole = totals(r#"{"count":1,"kvs":[{"key":"YQ==","value":"MQ==","version":1}]}"#);
        assert_eq!(whole.check_values(), Ok(()));
        assert_eq!(whole.warnings().count(), 0);
    }

    #[test]
    fn an_endless_entry_is_refused() {
        let input = br#"{"key":"a","value":""#.chain(io::repeat(b'x'));
        let error = read(input, None, &mut |_| Ok(())).unwrap_err();
        assert!(error.contains("exceeds 10 MiB"), "{error}");
        let long_key = format!(r#"{{"key":"{}"}}"#, "ü".repeat(5_000));
        assert!(keys(long_key.as_bytes()).unwrap_err().chars().count() < 500);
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
                r#"[{"key":"a","flags":0,"value":"!"}]"#,
                "entry 1: the value of `a` is not base64",
            ),
            (
                r#"{"header":{},"kvs":[{"key":"!"}]}"#,
                "entry 1: the key is not base64",
            ),
            (
                r#"[{"key":"a","value":"MQ=="}]"#,
                "entry 1: the value of `a` may be text or base64",
            ),
            (
                r#"[{"key":"YQ==","mod_revision":2}]"#,
                "entry 1: the key `YQ==` may be base64",
            ),
            (
                r#"{"key":"a","flags":0,"value":"true"}"#,
                "entry 1: `a` has Consul's field",
            ),
            (&ETCD[..ETCD.len() - 40], "entry 3: EOF"),
            ("key\nvalue\n", "entry 1: the input is not JSON"),
        ] {
            let error = keys(text.as_bytes()).unwrap_err();
            assert!(error.starts_with(wanted), "{error}");
        }
    }
}
