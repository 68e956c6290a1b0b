//! Kubernetes objects as text: their kind and name, and the fields of those stored as protobuf.
//!
//! Protobuf has only field numbers. The names are from the `generated.proto` files of Kubernetes.

use super::{
    binary::is_plain,
    json,
    protobuf::{WireValue, bytes_at, message},
    record::beginning,
    secret::SecretMask,
};
use crate::model::invisible::visible;
use FieldShape::{Flag, Manager, Map, Message, Raw, Text, Time};

/// The start of an object that Kubernetes stores as protobuf.
pub const MAGIC: &[u8] = b"k8s\0";
/// Messages nested deeper are shown as bytes. This bounds the recursion and the indentation.
const MAX_DEPTH: usize = 16;
/// Bytes of a title. Valid names are shorter.
const MAX_TITLE_BYTES: usize = 512;

#[derive(Clone, Copy)]
enum FieldShape {
    /// A number, or bytes whose meaning is guessed.
    Raw,
    Text,
    Flag,
    Time,
    Map,
    /// An entry of `managedFields`. Its long list of fields is left out, as in kubectl.
    Manager,
    Message(FieldNames),
}

type FieldNames = &'static [(u64, &'static str, FieldShape)];

const METADATA: FieldNames = &[
    (1, "name", Text),
    (2, "generateName", Text),
    (3, "namespace", Text),
    (4, "selfLink", Text),
    (5, "uid", Text),
    (6, "resourceVersion", Text),
    (7, "generation", Raw),
    (8, "creationTimestamp", Time),
    (9, "deletionTimestamp", Time),
    (10, "deletionGracePeriodSeconds", Raw),
    (11, "labels", Map),
    (12, "annotations", Map),
    (13, "ownerReferences", Message(OWNER)),
    (14, "finalizers", Text),
    (15, "clusterName", Text),
    (17, "managedFields", Manager),
];
const OWNER: FieldNames = &[
    (1, "kind", Text),
    (3, "name", Text),
    (4, "uid", Text),
    (5, "apiVersion", Text),
    (6, "controller", Flag),
    (7, "blockOwnerDeletion", Flag),
];
const HEAD: (u64, &str, FieldShape) = (1, "metadata", Message(METADATA));
const STATUS: (u64, &str, FieldShape) = (3, "status", Raw);
const POD: FieldNames = &[HEAD, (2, "spec", Message(POD_SPEC)), STATUS];
const POD_SPEC: FieldNames = &[
    (
        2,
        "containers",
        Message(&[(1, "name", Text), (2, "image", Text)]),
    ),
    (10, "nodeName", Text),
];
const REPLICATED: FieldNames = &[
    (1, "replicas", Raw),
    (2, "selector", Message(&[(1, "matchLabels", Map)])),
    (3, "template", Message(POD)),
];
const LEASE: FieldNames = &[
    (1, "holderIdentity", Text),
    (2, "leaseDurationSeconds", Raw),
    (3, "acquireTime", Time),
    (4, "renewTime", Time),
    (5, "leaseTransitions", Raw),
];

fn names_of(kind: &str) -> FieldNames {
    match kind {
        "Secret" => &[
            HEAD,
            (2, "data", Map),
            (3, "type", Text),
            (4, "stringData", Map),
            (5, "immutable", Flag),
        ],
        "ConfigMap" => &[
            HEAD,
            (2, "data", Map),
            (3, "binaryData", Map),
            (4, "immutable", Flag),
        ],
        "Pod" => POD,
        "Deployment" | "ReplicaSet" | "StatefulSet" => {
            &[HEAD, (2, "spec", Message(REPLICATED)), STATUS]
        }
        "Lease" => &[HEAD, (2, "spec", Message(LEASE))],
        "Service" | "Node" | "Namespace" | "DaemonSet" | "Job" | "CronJob" => {
            &[HEAD, (2, "spec", Raw), STATUS]
        }
        _ => &[HEAD],
    }
}

/// Returns true for a field of the metadata that cannot contain a Secret's data.
pub(super) fn is_public_metadata(name: &str) -> bool {
    name != "annotations" && METADATA.iter().any(|(_, known, _)| *known == name)
}

fn text_at<'a>(bytes: &'a [u8], path: &[u64]) -> Option<&'a str> {
    str::from_utf8(bytes_at(bytes, path)?).ok()
}

/// Names an object in protobuf or JSON, such as `Deployment shop/web (apps/v1)`.
#[must_use]
pub fn title(value: &[u8]) -> Option<String> {
    let mut parts: [String; 4] = Default::default();
    if let Some(envelope) = value.strip_prefix(MAGIC) {
        let paths: [&[u64]; 4] = [&[1, 1], &[1, 2], &[2, 1, 3], &[2, 1, 1]];
        parts = paths.map(|path| text_at(envelope, path).unwrap_or_default().to_owned());
    } else {
        let text = str::from_utf8(value)
            .ok()
            .filter(|it| it.contains("\"apiVersion\""))?;
        let paths: [&[&str]; 4] = [
            &["apiVersion"],
            &["kind"],
            &["metadata", "namespace"],
            &["metadata", "name"],
        ];
        let mut note = |path: &[&str], _, token: &str| {
            if let Some(at) = paths.iter().position(|it| *it == path) {
                token.trim_matches('"').clone_into(&mut parts[at]);
            }
        };
        json::scalars(text, &mut note).ok()?;
    }
    let [version, kind, namespace, name] = parts;
    let slash = if namespace.is_empty() { "" } else { "/" };
    let named = format!("{kind} {namespace}{slash}{name}");
    let title = format!("{} ({version})", named.trim_end());
    (!kind.is_empty() && !version.is_empty()).then(|| visible(beginning(&title, MAX_TITLE_BYTES)))
}

/// Lists the fields of an object in protobuf; `None` for any other value. With a `mask`, only
/// harmless fields have their values.
#[must_use]
pub fn fields(value: &[u8], mask: Option<&mut SecretMask>) -> Option<String> {
    let envelope = value.strip_prefix(MAGIC)?;
    let (version, kind) = (text_at(envelope, &[1, 1])?, text_at(envelope, &[1, 2])?);
    let mut out = format!("apiVersion: {version}\nkind: {kind}\n");
    write_message(
        &message(bytes_at(envelope, &[2])?)?,
        names_of(kind),
        0,
        mask,
        &mut out,
    );
    Some(out)
}

fn write_message(
    fields: &[(u64, WireValue<'_>)],
    names: FieldNames,
    depth: usize,
    mut mask: Option<&mut SecretMask>,
    out: &mut String,
) {
    let mut previous = 0;
    for &(number, mut value) in fields {
        let known = names.iter().find(|it| it.0 == number);
        let (mut name, mut shape) =
            known.map_or_else(|| (number.to_string(), Raw), |it| (it.1.to_owned(), it.2));
        let is_public = is_public_metadata(&name) || matches!(&*name, "type" | "immutable");
        let (mask, mut depth) = (mask.as_deref_mut().filter(|_| !is_public), depth);
        match (shape, value) {
            // Kubernetes also writes the fields that are not set.
            (Text | Time, WireValue::Bytes([])) => continue,
            (Map, WireValue::Bytes(entry)) => {
                if let Some(key) = text_at(entry, &[1]) {
                    if previous != number {
                        *out += &format!("{}{name}:\n", "  ".repeat(depth));
                    }
                    value = WireValue::Bytes(bytes_at(entry, &[2]).unwrap_or_default());
                    (name, shape, depth) = (visible(key), Text, depth + 1);
                }
            }
            _ => {}
        }
        previous = number;
        let indent = "  ".repeat(depth);
        let inner = match (shape, value) {
            _ if depth >= MAX_DEPTH || (mask.is_some() && name != "metadata") => None,
            (Message(names), WireValue::Bytes(bytes)) => message(bytes).zip(Some(names)),
            // Many short words are valid messages.
            (Raw, WireValue::Bytes(bytes)) if !is_line(bytes) => message(bytes).zip(Some(&[][..])),
            _ => None,
        };
        if let Some((fields, names)) = inner {
            *out += &format!("{indent}{name}:\n");
            write_message(&fields, names, depth + 1, mask, out);
            continue;
        }
        let text = match (mask, value) {
            (Some(mask), WireValue::Bytes(bytes) | WireValue::Fixed(bytes)) => {
                mask.hide(&name, bytes).to_owned()
            }
            (Some(mask), WireValue::Number(it)) => mask.hide(&name, &it.to_le_bytes()).to_owned(),
            (None, _) => scalar(shape, value).replace('\n', &format!("\n{indent}    ")),
        };
        *out += &format!("{indent}{name}: {text}\n");
    }
}

fn is_line(bytes: &[u8]) -> bool {
    str::from_utf8(bytes).is_ok_and(|text| !text.contains(char::is_control))
}

fn scalar(shape: FieldShape, value: WireValue<'_>) -> String {
    match value {
        WireValue::Number(number) if matches!(shape, Flag) => (number != 0).to_string(),
        WireValue::Number(number) => number.cast_signed().to_string(),
        WireValue::Fixed(bytes) => bytes
            .iter()
            .rfold("0x".to_owned(), |all, byte| format!("{all}{byte:02x}")),
        WireValue::Bytes(bytes) if matches!(shape, Manager) => {
            let [manager, operation] = [1, 2].map(|it| text_at(bytes, &[it]).unwrap_or_default());
            format!("{operation} by {manager}")
        }
        WireValue::Bytes(bytes) => {
            if matches!(shape, Time)
                && let Some([(1, WireValue::Number(seconds)), ..]) = message(bytes).as_deref()
            {
                return timestamp(*seconds);
            }
            match str::from_utf8(bytes).ok().filter(|text| is_plain(text)) {
                Some(text) => format!("\"{text}\""),
                None => format!("(binary, {} B)", bytes.len()),
            }
        }
    }
}

/// Formats seconds since 1970 as kubectl does, by Howard Hinnant's `civil_from_days`.
fn timestamp(seconds: u64) -> String {
    let days = seconds / 86_400 + 719_468;
    let (era, in_era) = (days / 146_097, days % 146_097);
    let years = (in_era - in_era / 1_460 + in_era / 36_524 - in_era / 146_096) / 365;
    let in_year = in_era - (365 * years + years / 4 - years / 100);
    let from_march = (5 * in_year + 2) / 153;
    let (month, day) = (
        (from_march + 2) % 12 + 1,
        in_year - (153 * from_march + 2) / 5 + 1,
    );
    let year = era * 400 + years + u64::from(month <= 2);
    let (hour, minute, second) = (seconds / 3_600 % 24, seconds / 60 % 60, seconds % 60);
    format!("{year}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}Z")
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(crate) fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
        let length = i8::try_from(bytes.len()).unwrap().cast_unsigned();
        [&[(number << 3) | 2, length], bytes].concat()
    }

    pub(crate) fn entry(number: u8, key: &str, value: &str) -> Vec<u8> {
        field(
            number,
            &[field(1, key.as_bytes()), field(2, value.as_bytes())].concat(),
        )
    }

    pub(crate) fn object(kind: &str, fields: &[Vec<u8>]) -> Vec<u8> {
        [MAGIC, &entry(1, "v1", kind), &field(2, &fields.concat())].concat()
    }

    #[test]
    fn known_fields_have_names_and_the_others_numbers() {
        let metadata = [
            field(1, b"web"),
            field(2, b""),
            field(3, b"shop"),
            field(8, b"\x08\x3d"),
            entry(11, "a", "b"),
            entry(11, "c", ""),
            b"\x8a\x01\x0d\x0a\x04helm\x12\x05Apply".to_vec(),
        ];
        let spec = field(2, b"\x08\xac\x02\x25\x01\0\0\0\x2a\x02\xff\xfe");
        let value = object("Deployment", &[field(1, &metadata.concat()), spec]);
        let expected = r#"apiVersion: v1
kind: Deployment
metadata:
  name: "web"
  namespace: "shop"
  creationTimestamp: 1970-01-01T00:01:01Z
  labels:
    a: "b"
    c: ""
  managedFields: Apply by helm
spec:
  replicas: 300
  4: 0x00000001
  5: (binary, 2 B)
"#;
        assert_eq!(fields(&value, None).unwrap(), expected);
        assert_eq!(title(&value).unwrap(), "Deployment shop/web (v1)");
        assert_eq!(fields(&value[4..], None), None);
        assert_eq!(fields(&value[..value.len() - 1], None), None);
        assert_eq!(
            fields(b"k8s\0\x0a\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", None),
            None
        );
    }

    #[test]
    fn the_title_of_json_comes_from_its_top_level() {
        let json =
            br#"{"apiVersion":"a/v1","kind":"A","metadata":{"name":"n"},"s":[{"kind":"B"}]}"#;
        assert_eq!(title(json).unwrap(), "A n (a/v1)");
        assert_eq!(title(br#"{"a":{"apiVersion":"v1","kind":"A"}}"#), None);
    }

    #[test]
    fn deep_nesting_is_cut() {
        let nested = (0..60).fold(Vec::new(), |inner, _| field(2, &inner));
        let listed = fields(&object("A", &[nested]), None).unwrap();
        assert_eq!(listed.matches(":\n").count(), MAX_DEPTH);
    }

    #[test]
    fn a_timestamp_counts_leap_days() {
        assert_eq!(timestamp(1_709_251_199), "2024-02-29T23:59:59Z");
        assert_eq!(timestamp(4_107_542_400), "2100-03-01T00:00:00Z");
    }
}
