//! A JSON object as a source: inner objects are folders, and other values are keys.
//!
//! Values stay slices of the text, so that numbers keep their digits and errors have a line.

use std::collections::HashSet;
use std::fmt;

use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use serde_json::value::RawValue;

use super::collector::KeyCollector;
use super::{SourceValue, at_offset};

/// Deepest nesting. Each level parses its content again.
const LEVELS: usize = 64;

pub(super) fn read(text: &str, keys: &mut KeyCollector<'_>) -> Result<(), String> {
    let root: &RawValue = serde_json::from_str(text).map_err(|error| {
        let problem = if error.is_eof() {
            "the JSON is cut off"
        } else {
            "not valid JSON"
        };
        let line = text.lines().nth(error.line().saturating_sub(1));
        let rest = line.and_then(|it| it.get(error.column().saturating_sub(1)..));
        let cause = if rest.is_some_and(|it| it.starts_with(['/', '#'])) && !error.is_eof() {
            "comments are not allowed".to_owned()
        } else {
            without_position(&error)
        };
        format!(
            "line {}, column {}: {problem}: {cause}",
            error.line(),
            error.column()
        )
    })?;
    JsonSource { text }.add_object(root, "", 0, keys)
}

fn without_position(error: &serde_json::Error) -> String {
    let mut message = error.to_string();
    message.truncate(message.rfind(" at line ").unwrap_or(message.len()));
    message
}

struct JsonSource<'a> {
    text: &'a str,
}

impl<'a> JsonSource<'a> {
    fn at(&self, json: &RawValue, message: &str) -> String {
        at_offset(
            self.text,
            json.get().as_ptr().addr() - self.text.as_ptr().addr(),
            message,
        )
    }

    fn parse<T: Deserialize<'a>>(&self, json: &'a RawValue, level: usize) -> Result<T, String> {
        if level > LEVELS {
            return Err(self.at(json, &format!("the nesting is deeper than {LEVELS} levels")));
        }
        serde_json::from_str(json.get()).map_err(|error| self.at(json, &without_position(&error)))
    }

    fn members(
        &self,
        object: &'a RawValue,
        level: usize,
    ) -> Result<Vec<(String, &'a RawValue)>, String> {
        let ObjectMembers(members) = self.parse(object, level)?;
        let mut names = HashSet::new();
        for (name, json) in &members {
            if !names.insert(name) {
                return Err(self.at(
                    json,
                    &format!("the name `{name}` is given twice; remove one"),
                ));
            }
        }
        Ok(members)
    }

    fn add_object(
        &self,
        object: &'a RawValue,
        folder: &str,
        level: usize,
        keys: &mut KeyCollector<'_>,
    ) -> Result<(), String> {
        for (name, json) in self.members(object, level)? {
            if name.is_empty() {
                return Err(self.at(json, "a name is empty"));
            }
            let name = format!("{folder}{name}");
            let value = match json.get().as_bytes() {
                [b'{', ..] => {
                    self.add_object(json, &format!("{name}/"), level + 1, keys)?;
                    continue;
                }
                b"null" => {
                    keys.warn(|| self.at(json, &format!("`{name}` is null, and makes no key")));
                    continue;
                }
                [b'[', ..] => SourceValue::list(self.compact(json, level + 1)?),
                [b'"', ..] => SourceValue::plain(self.parse::<String>(json, level)?),
                literal => SourceValue::plain(literal),
            };
            keys.add(name.as_bytes(), value)
                .map_err(|reason| self.at(json, &reason))?;
        }
        Ok(())
    }

    /// Writes a value without spaces, and with one spelling of each string.
    fn compact(&self, json: &'a RawValue, level: usize) -> Result<String, String> {
        let mut parts = Vec::new();
        Ok(match json.get().as_bytes() {
            [b'{', ..] => {
                for (name, value) in self.members(json, level)? {
                    parts.push(format!(
                        "{}:{}",
                        Value::from(name),
                        self.compact(value, level + 1)?
                    ));
                }
                format!("{{{}}}", parts.join(","))
            }
            [b'[', ..] => {
                for item in self.parse::<Vec<&RawValue>>(json, level)? {
                    parts.push(self.compact(item, level + 1)?);
                }
                format!("[{}]", parts.join(","))
            }
            [b'"', ..] => self.parse::<Value>(json, level)?.to_string(),
            _ => json.get().to_owned(),
        })
    }
}

/// An object's members in their order. A map would hide a repeated name.
struct ObjectMembers<'a>(Vec<(String, &'a RawValue)>);

impl<'de> Deserialize<'de> for ObjectMembers<'de> {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        json.deserialize_map(Self(Vec::new()))
    }
}

impl<'de> Visitor<'de> for ObjectMembers<'de> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut members: A) -> Result<Self, A::Error> {
        while let Some(member) = members.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}
