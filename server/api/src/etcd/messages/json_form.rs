//! The JSON form of messages. Bytes are base64. 64-bit numbers leave as strings, and come as numbers
//! or strings. Enums come as names or numbers, and fields in snake case or camel case.

use std::io;

use base64::Engine as _;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use bytes::Bytes;
use conclave_shared::text::decode;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use serde_json::ser::Formatter;

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// The fields of requests that are enums, with the names of their values from 0 on.
const ENUMS: [(&str, &[&str]); 6] = [
    ("sort_order", &["NONE", "ASCEND", "DESCEND"]),
    ("sort_target", &["KEY", "VERSION", "CREATE", "MOD", "VALUE"]),
    ("result", &["EQUAL", "GREATER", "LESS", "NOT_EQUAL"]),
    ("target", &["VERSION", "CREATE", "MOD", "VALUE", "LEASE"]),
    ("filters", &["NOPUT", "NODELETE"]),
    ("action", &["GET", "ACTIVATE", "DEACTIVATE"]),
];

/// Reads a request. An empty text is a request without fields.
pub(in crate::etcd) fn read<T: DeserializeOwned + Default>(bytes: &[u8]) -> serde_json::Result<T> {
    let text = decode(bytes).map_err(|error| {
        serde_json::Error::custom(format!("{}; send JSON in UTF-8", error.fault))
    })?;
    if text.trim_ascii().is_empty() {
        return Ok(T::default());
    }
    match serde_json::from_str(&text)? {
        object @ Value::Object(_) => T::deserialize(normalized(object, &[])),
        _ => Err(serde_json::Error::custom("expected an object")),
    }
}

/// Appends a response.
pub(in crate::etcd) fn write<T: Serialize>(
    message: &T,
    to: &mut Vec<u8>,
) -> serde_json::Result<()> {
    message.serialize(&mut serde_json::Serializer::with_formatter(to, ProtoJson))
}

pub(super) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Converts request JSON to the form that the Rust structs expect. Field names become snake case,
/// null fields are removed, and an enum value given as text, such as `"EQUAL"`, becomes its number.
///
/// `names` lists the enum's values in numeric order. It is empty if `value` is not an enum field.
fn normalized(value: Value, names: &[&str]) -> Value {
    match value {
        Value::Object(fields) => {
            let given = fields.into_iter().filter(|(_, value)| !value.is_null());
            let fields = given.map(|(name, value)| {
                let name = snake_case(&name);
                let names = ENUMS.iter().find(|(field, _)| *field == name);
                (
                    name,
                    normalized(value, names.map_or(&[], |(_, names)| names)),
                )
            });
            Value::Object(fields.collect())
        }
        Value::Array(items) => items
            .into_iter()
            .map(|item| normalized(item, names))
            .collect(),
        Value::String(text) => match names.iter().position(|name| *name == text) {
            Some(number) => number.into(),
            None => Value::String(text),
        },
        // Some clients write 60 as `60.0`. A larger float may have been rounded.
        Value::Number(number) => match number.as_f64().filter(|_| number.is_f64()) {
            Some(float) if float.fract() == 0.0 && float.abs() < 2_f64.powi(53) => {
                (float as i64).into()
            }
            _ => Value::Number(number),
        },
        other => other,
    }
}

/// Turns `rangeEnd` into `range_end`, and `TTL` into `ttl`.
fn snake_case(name: &str) -> String {
    let (mut snake, mut follows_lower) = (String::new(), false);
    for letter in name.chars() {
        if follows_lower && letter.is_ascii_uppercase() {
            snake.push('_');
        }
        follows_lower = letter.is_ascii_lowercase();
        snake.push(letter.to_ascii_lowercase());
    }
    snake
}

/// A field of a request.
pub(super) trait FromJson: DeserializeOwned {
    fn from_json<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Self::deserialize(from)
    }
}

impl FromJson for bool {}
impl FromJson for i32 {}
impl FromJson for String {}
impl<T: DeserializeOwned> FromJson for Option<T> {}
impl<T: DeserializeOwned> FromJson for Vec<T> {}

impl FromJson for i64 {
    fn from_json<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let value = Value::deserialize(from)?;
        let number = value.as_i64().or_else(|| value.as_str()?.parse().ok());
        number.ok_or_else(|| {
            D::Error::custom(format!("{:.40} is not a 64-bit integer", value.to_string()))
        })
    }
}

impl FromJson for Bytes {
    fn from_json<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let mut text = String::deserialize(from)?.into_bytes();
        // `base64` wraps its lines, and some clients use the alphabet for URLs.
        text.retain(|byte| !matches!(byte, b'\r' | b'\n'));
        for byte in &mut text {
            match byte {
                b'-' => *byte = b'+',
                b'_' => *byte = b'/',
                _ => {}
            }
        }
        match BASE64.decode(text) {
            Ok(bytes) => Ok(bytes.into_boxed_slice().into()),
            Err(error) => Err(D::Error::custom(format!(
                "keys and values must be base64: {error}"
            ))),
        }
    }
}

struct ProtoJson;

impl Formatter for ProtoJson {
    fn write_i64<W: ?Sized + io::Write>(&mut self, to: &mut W, value: i64) -> io::Result<()> {
        write!(to, "\"{value}\"")
    }

    fn write_u64<W: ?Sized + io::Write>(&mut self, to: &mut W, value: u64) -> io::Result<()> {
        write!(to, "\"{value}\"")
    }

    fn write_byte_array<W: ?Sized + io::Write>(
        &mut self,
        to: &mut W,
        value: &[u8],
    ) -> io::Result<()> {
        write!(to, "\"{}\"", BASE64.encode(value))
    }
}
