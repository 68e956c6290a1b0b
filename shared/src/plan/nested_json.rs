//! Reads a JSON object as keys: inner objects are folders, and other values are keys.
//!
//! Values stay slices of the text, so that numbers keep their digits and errors have a line.

use std::collections::BTreeSet;
use std::fmt;

use serde::Deserializer as _;
use serde::de::{Error as _, MapAccess, SeqAccess, Visitor};
use serde_json::Deserializer;
use serde_json::value::RawValue;

use super::source::{SourceValue, folder_name};
use super::transactions::quoted;

/// Deepest nesting. Each level parses its content again.
const MAX_DEPTH: usize = 64;
/// Most names of an object and the objects around it. They are kept to find repeated ones.
const MAX_OPEN_NAMES: usize = 2_000_000;

/// Takes a member of an object, or an item of a list with an empty name.
type ChildSink<'s, 'a> = &'s mut dyn FnMut(String, JsonSlice<'a>) -> Result<(), String>;

/// One valid JSON value within a file. Each error is a message that starts with a line number.
#[derive(Debug, Clone, Copy)]
pub struct JsonSlice<'a> {
    file: &'a str,
    text: &'a str,
    level: usize,
    /// Number of earlier names in the objects around this value.
    open_names: usize,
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
            open_names: 0,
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

    /// Returns the names and values of an object's members, in their order.
    ///
    /// # Errors
    ///
    /// If the value is not an object, is too large or too deep, or repeats a name.
    pub fn members(self) -> Result<Vec<(String, Self)>, String> {
        let mut members = Vec::new();
        self.for_each_member(&mut |name, json| {
            members.push((name, json));
            Ok(())
        })?;
        Ok(members)
    }

    fn for_each_member(self, take: ChildSink<'_, 'a>) -> Result<(), String> {
        if !self.text.starts_with('{') {
            return Err(self.at("expected a JSON object"));
        }
        let mut names = BTreeSet::new();
        self.for_each_child(&mut |name, mut json| {
            if !names.insert(name.clone()) {
                return Err(json.at(&format!("the name `{name:.100}` is given twice")));
            }
            json.open_names += names.len();
            if json.open_names > MAX_OPEN_NAMES {
                return Err(json.at("an object is above the limit of 2,000,000 names"));
            }
            take(name, json)
        })
    }

    /// Calls `add` for each value below an object, with its name in `folder`. A list is one value,
    /// and `null` is none.
    ///
    /// # Errors
    ///
    /// As [`Self::members`], if a name is empty, and if `add` fails.
    pub fn for_each_key(
        self,
        folder: &str,
        add: &mut impl FnMut(String, Option<SourceValue>, Self) -> Result<(), String>,
    ) -> Result<(), String> {
        self.for_each_member(&mut |name, json| {
            if name.is_empty() {
                return Err(json.at("a name is empty"));
            }
            let name = format!("{folder}{name}");
            let value = match json.text.as_bytes() {
                [b'{', ..] => return json.for_each_key(&folder_name(&name), add),
                b"null" => None,
                [b'"', ..] => Some(SourceValue::plain(json.string()?)),
                [b'[', ..] => {
                    let mut compact = String::with_capacity(json.text.len());
                    json.write_compact(&mut compact)?;
                    Some(SourceValue::list(compact))
                }
                _ => Some(SourceValue::plain(json.text)),
            };
            add(name, value, json).map_err(|reason| json.at(&reason))
        })
    }

    pub(super) fn for_each_child(self, take: ChildSink<'_, 'a>) -> Result<(), String> {
        if self.level > MAX_DEPTH {
            return Err(self.at(&format!("the nesting is deeper than {MAX_DEPTH} levels")));
        }
        let mut visitor = ChildVisitor {
            parent: self,
            take,
            refusal: None,
        };
        Deserializer::from_slice(self.text.as_bytes())
            .deserialize_any(&mut visitor)
            .map_err(|error| {
                visitor
                    .refusal
                    .unwrap_or_else(|| self.at(&without_position(&error)))
            })
    }

    fn child(self, json: &'a RawValue) -> Self {
        Self {
            text: json.get(),
            level: self.level + 1,
            ..self
        }
    }

    /// Writes a value without spaces, and with one spelling of each string.
    fn write_compact(self, compact: &mut String) -> Result<(), String> {
        let mut separator = None;
        match self.text.as_bytes() {
            [b'{', ..] => {
                compact.push('{');
                self.for_each_member(&mut |name, json| {
                    compact.extend(separator.replace(','));
                    compact.push_str(&(quoted(&name) + ":"));
                    json.write_compact(compact)
                })?;
                compact.push('}');
            }
            [b'[', ..] => {
                compact.push('[');
                self.for_each_child(&mut |_, json| {
                    compact.extend(separator.replace(','));
                    json.write_compact(compact)
                })?;
                compact.push(']');
            }
            [b'"', ..] => compact.push_str(&quoted(&self.string()?)),
            _ => compact.push_str(self.text),
        }
        Ok(())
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

pub(super) fn without_position(error: &serde_json::Error) -> String {
    let mut message = error.to_string();
    message.truncate(message.rfind(" at line ").unwrap_or(message.len()));
    message
}

/// Passes on each child at once, so that a long list takes no memory. A map would hide repeated names.
struct ChildVisitor<'s, 'a> {
    parent: JsonSlice<'a>,
    take: ChildSink<'s, 'a>,
    /// The error of `take`, which has its line already.
    refusal: Option<String>,
}

impl<'de> Visitor<'de> for &mut ChildVisitor<'_, 'de> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or a list")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self::Value, A::Error> {
        while let Some((name, json)) = members.next_entry::<String, &RawValue>()? {
            (self.take)(name, self.parent.child(json))
                .map_err(|reason| A::Error::custom(self.refusal.insert(reason)))?;
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self::Value, A::Error> {
        while let Some(json) = items.next_element::<&RawValue>()? {
            (self.take)(String::new(), self.parent.child(json))
                .map_err(|reason| A::Error::custom(self.refusal.insert(reason)))?;
        }
        Ok(())
    }
}
