//! Reads a JSON object as keys: inner objects are folders, and other values are keys.
//!
//! Values stay slices of the text, so that numbers keep their digits and errors have a line.

use std::collections::BTreeSet;
use std::fmt;

use serde::Deserializer as _;
use serde::de::{MapAccess, SeqAccess, Visitor};
use serde_json::Deserializer;
use serde_json::value::RawValue;

use super::transactions::quoted;

/// Deepest nesting. Each level parses its content again.
const LEVELS: usize = 64;

/// The names and values of an object's members, in their order. A list's items have empty names.
pub type JsonChildren<'a> = Vec<(String, JsonSlice<'a>)>;

/// One valid JSON value within a file. Each error is a message that starts with a line number.
#[derive(Debug, Clone, Copy)]
pub struct JsonSlice<'a> {
    file: &'a str,
    text: &'a str,
    level: usize,
}

impl<'a> JsonSlice<'a> {
    /// Returns the top-level values of a file, up to the first that is not valid JSON.
    pub fn documents(file: &'a str) -> impl Iterator<Item = Result<Self, String>> {
        let values = Deserializer::from_slice(file.as_bytes()).into_iter::<&RawValue>();
        values.map(move |parsed| Self::top(file, parsed))
    }

    /// Returns the only value of a file.
    ///
    /// # Errors
    ///
    /// If the file is not valid JSON.
    pub fn parse(file: &'a str) -> Result<Self, String> {
        Self::top(file, serde_json::from_str(file))
    }

    fn top(file: &'a str, parsed: serde_json::Result<&'a RawValue>) -> Result<Self, String> {
        let text = parsed.map_err(|error| syntax_error(file, &error))?.get();
        Ok(Self {
            file,
            text,
            level: 0,
        })
    }

    /// Returns the value as the file spells it.
    #[must_use]
    pub const fn text(self) -> &'a str {
        self.text
    }

    /// Puts the value's line before a message.
    #[must_use]
    pub fn at(self, message: &str) -> String {
        let offset = self.text.as_ptr().addr() - self.file.as_ptr().addr();
        format!(
            "line {}: {message}",
            self.file[..offset].split('\n').count()
        )
    }

    /// Returns the content of a string.
    ///
    /// # Errors
    ///
    /// If the value is not a string of Unicode characters.
    pub fn string(self) -> Result<String, String> {
        serde_json::from_slice(self.text.as_bytes())
            .map_err(|error| self.at(&without_position(&error)))
    }

    /// Returns the members of an object.
    ///
    /// # Errors
    ///
    /// If the value is not an object, is nested too deeply, or repeats a name.
    pub fn members(self) -> Result<JsonChildren<'a>, String> {
        if !self.text.starts_with('{') {
            return Err(self.at("expected a JSON object"));
        }
        let (members, mut names) = (self.children()?, BTreeSet::new());
        for (name, json) in &members {
            if !names.insert(name.clone()) {
                return Err(json.at(&format!(
                    "the name `{name:.100}` is given twice; remove one"
                )));
            }
        }
        Ok(members)
    }

    /// Calls `add` for each value below an object, with its name in `folder` and its bytes as a
    /// key. A list is one value, and `null` has no bytes.
    ///
    /// # Errors
    ///
    /// As [`Self::members`], if a name is empty, and if `add` fails.
    pub fn for_each_key(
        self,
        folder: &str,
        add: &mut impl FnMut(String, Option<String>, Self) -> Result<(), String>,
    ) -> Result<(), String> {
        for (name, json) in self.members()? {
            if name.is_empty() {
                return Err(json.at("a name is empty"));
            }
            let name = format!("{folder}{name}");
            let value = match json.text.as_bytes() {
                [b'{', ..] => {
                    json.for_each_key(&(name + "/"), add)?;
                    continue;
                }
                b"null" => None,
                [b'"', ..] => Some(json.string()?),
                _ => Some(json.compact()?),
            };
            add(name, value, json).map_err(|reason| json.at(&reason))?;
        }
        Ok(())
    }

    fn children(self) -> Result<JsonChildren<'a>, String> {
        if self.level > LEVELS {
            return Err(self.at(&format!("the nesting is deeper than {LEVELS} levels")));
        }
        Deserializer::from_slice(self.text.as_bytes())
            .deserialize_any(ChildVisitor(self))
            .map_err(|error| self.at(&without_position(&error)))
    }

    fn child(self, json: &'a RawValue) -> Self {
        Self {
            text: json.get(),
            level: self.level + 1,
            ..self
        }
    }

    /// Writes a value without spaces, and with one spelling of each string.
    fn compact(self) -> Result<String, String> {
        let (open, children, close) = match self.text.as_bytes() {
            [b'{', ..] => ('{', self.members()?, '}'),
            [b'[', ..] => ('[', self.children()?, ']'),
            [b'"', ..] => return Ok(quoted(&self.string()?)),
            _ => return Ok(self.text.to_owned()),
        };
        let mut parts = Vec::new();
        for (name, child) in children {
            let name = if open == '{' {
                quoted(&name) + ":"
            } else {
                name
            };
            parts.push(name + &child.compact()?);
        }
        Ok(format!("{open}{}{close}", parts.join(",")))
    }
}

fn syntax_error(file: &str, error: &serde_json::Error) -> String {
    let problem = if error.is_eof() {
        "the JSON is cut off"
    } else {
        "not valid JSON"
    };
    let line = file.lines().nth(error.line().saturating_sub(1));
    let found = line.and_then(|it| it.as_bytes().get(error.column().saturating_sub(1)));
    let cause = if matches!(found, Some(b'/' | b'#')) && !error.is_eof() {
        "comments are not allowed".to_owned()
    } else {
        without_position(error)
    };
    format!(
        "line {}, column {}: {problem}: {cause}",
        error.line(),
        error.column()
    )
}

fn without_position(error: &serde_json::Error) -> String {
    let mut message = error.to_string();
    message.truncate(message.rfind(" at line ").unwrap_or(message.len()));
    message
}

/// Keeps the order of members, and repeated names, which a map would hide.
struct ChildVisitor<'a>(JsonSlice<'a>);

impl<'de> Visitor<'de> for ChildVisitor<'de> {
    type Value = JsonChildren<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or a list")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self::Value, A::Error> {
        let mut all = Vec::new();
        while let Some((name, json)) = members.next_entry::<String, &RawValue>()? {
            all.push((name, self.0.child(json)));
        }
        Ok(all)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self::Value, A::Error> {
        let mut all = Vec::new();
        while let Some(json) = items.next_element::<&RawValue>()? {
            all.push((String::new(), self.0.child(json)));
        }
        Ok(all)
    }
}
