//! Reads JSON files level by level. Values stay slices of the text, so numbers keep their digits.

use std::{collections::BTreeSet, fmt};

use serde::{
    Deserializer as _,
    de::{MapAccess, SeqAccess, Visitor},
};
use serde_json::{Deserializer, value::RawValue};

/// Deepest nesting. Each level parses its content again.
const LEVELS: usize = 64;

/// The names and JSON texts of an object's members. A list's items have empty names.
pub(super) type JsonChildren<'a> = Vec<(String, &'a str)>;

/// Decodes UTF-8 or UTF-16, with or without a byte order mark.
pub(super) fn decode(bytes: &[u8]) -> Option<String> {
    let wide = |unit: fn([u8; 2]) -> u16| {
        let (pairs, rest) = bytes.as_chunks();
        let units: Vec<u16> = pairs.iter().copied().map(unit).collect();
        String::from_utf16(&units).ok().filter(|_| rest.is_empty())
    };
    let mut text = match bytes {
        [0xff, 0xfe, ..] | [1..=127, 0, ..] => wide(u16::from_le_bytes)?,
        [0xfe, 0xff, ..] | [0, 1..=127, ..] => wide(u16::from_be_bytes)?,
        _ => str::from_utf8(bytes).ok()?.to_owned(),
    };
    if text.starts_with('\u{feff}') {
        text.remove(0);
    }
    Some(text)
}

fn invalid(error: &serde_json::Error) -> String {
    let problem = if error.is_eof() {
        "cut off"
    } else {
        "not valid"
    };
    format!("The JSON is {problem}: {error}.")
}

/// Splits a text into its top-level values.
pub(super) fn documents(text: &str) -> Result<Vec<&str>, String> {
    let mut all = Vec::new();
    for one in Deserializer::from_slice(text.as_bytes()).into_iter::<&RawValue>() {
        all.push(one.map_err(|error| invalid(&error))?.get());
    }
    Ok(all)
}

pub(super) fn string(json: &str) -> Result<String, String> {
    serde_json::from_slice(json.as_bytes())
        .or(Err(format!("{json:.40} is not a valid JSON string.")))
}

pub(super) fn children(json: &str, level: usize) -> Result<JsonChildren<'_>, String> {
    if level > LEVELS {
        return Err(format!("The nesting is deeper than {LEVELS} levels."));
    }
    let all = Deserializer::from_slice(json.as_bytes())
        .deserialize_any(ChildVisitor)
        .map_err(|error| invalid(&error))?;
    let mut names = BTreeSet::new();
    match all
        .iter()
        .find(|(name, _)| json.starts_with('{') && !names.insert(name.clone()))
    {
        Some((name, _)) => Err(format!("The name {name:.100} is given twice. Remove one.")),
        None => Ok(all),
    }
}

/// Writes a value without spaces, and with one spelling of each string.
pub(super) fn compact(json: &str, level: usize) -> Result<String, String> {
    let quoted = |text: &str| serde_json::to_string(text).unwrap_or_default();
    let (open, close) = match json.as_bytes() {
        [b'{', ..] => ('{', '}'),
        [b'[', ..] => ('[', ']'),
        [b'"', ..] => return Ok(quoted(&string(json)?)),
        _ => return Ok(json.to_owned()),
    };
    let mut parts = Vec::new();
    for (name, child) in children(json, level)? {
        let name = if open == '{' {
            quoted(&name) + ":"
        } else {
            name
        };
        parts.push(name + &compact(child, level + 1)?);
    }
    Ok(format!("{open}{}{close}", parts.join(",")))
}

/// Keeps the order of members, and repeated names, which a map would hide.
struct ChildVisitor;

impl<'de> Visitor<'de> for ChildVisitor {
    type Value = JsonChildren<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self::Value, A::Error> {
        let mut all = Vec::new();
        while let Some((name, json)) = members.next_entry::<String, &RawValue>()? {
            all.push((name, json.get()));
        }
        Ok(all)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self::Value, A::Error> {
        let mut all = Vec::new();
        while let Some(json) = items.next_element::<&RawValue>()? {
            all.push((String::new(), json.get()));
        }
        Ok(all)
    }
}
