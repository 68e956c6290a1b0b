//! The one rule for whether a value is JSON, YAML or TOML: by its name, else by its content type, else
//! by its old value. The rule decides the colours, the marked line and the question before a save.
//! The text is judged by the code of `conclave apply`, and what that only warns of is a fault here.
//!
//! Almost any text is valid YAML, so an old value counts as YAML only if it has settings. There is
//! no question for a template, for a value that was already broken, or for another format's ending.

use conclave_shared::syntax::yaml::{self, NodeKind, YamlNode, without_mark};
use conclave_shared::syntax::{self, ParsedText};
pub use conclave_shared::syntax::{SyntaxFault, ValueFormat};

use super::{
    json,
    record::{KeyRecord, RecordStamps},
};

/// Endings of names whose text may look like plain JSON or YAML by chance.
const OTHER_FORMATS: &str = "txt md ini properties env toml xml html csv sh hcl jsonc json5 jsonl \
    ndjson tpl tmpl gotmpl j2 jinja jinja2 erb";
/// Up to this many bytes, a text is fully checked at each keystroke. A larger one is checked only
/// for JSON's syntax until it is saved.
const MAX_LIVE_CHECK_BYTES: usize = 64 << 10;

/// Knows `application/ld+json; charset=utf-8` and `text/x-yaml`, but not `application/x-ndjson`.
fn by_content_type(content_type: &str) -> Option<ValueFormat> {
    let essence = content_type.split(';').next().unwrap_or_default();
    let essence = essence.trim().to_ascii_lowercase();
    match essence.rsplit(['/', '+', '-']).next() {
        Some("json") => Some(ValueFormat::Json),
        Some("yaml" | "yml") => Some(ValueFormat::Yaml),
        Some("toml") => Some(ValueFormat::Toml),
        _ => None,
    }
}

fn has_other_ending(name: &str) -> bool {
    let ending = name.rsplit_once('.').map_or("", |(_, ending)| ending);
    let mut others = OTHER_FORMATS.split(' ');
    others.any(|other| other.eq_ignore_ascii_case(ending))
}

/// Chooses the content type of a new key.
#[must_use]
pub fn content_type(name: &str, text: &str) -> &'static str {
    match ValueFormat::by_name(name) {
        _ if has_other_ending(name) => "text/plain",
        Some(ValueFormat::Json) => "application/json",
        Some(ValueFormat::Yaml) => "application/yaml",
        None if json::is_document(text) => "application/json",
        Some(ValueFormat::Toml) | None => "text/plain",
    }
}

/// What the value before an edit was, judged by the format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum OldValue {
    /// The key is new or empty, so a template may become its first value.
    Empty,
    Valid,
    /// Faults are marked, but a save does not ask.
    Broken,
    /// A template or another format, in which nothing is a fault.
    Foreign,
}

/// What a key's text is expected to be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SyntaxRule {
    pub format: Option<ValueFormat>,
    old: OldValue,
    /// The old value begins with a byte order mark, so its readers accept one.
    has_mark: bool,
}

impl SyntaxRule {
    /// Finds the rule for the key `name`. This reads all of the old value.
    #[must_use]
    pub fn of(name: &str, old: Option<&KeyRecord>) -> Self {
        let whole = old.map_or(Some(""), KeyRecord::text);
        let text = without_mark(whole.unwrap_or_default());
        let is_empty = text.trim().is_empty();
        let by_type = old.and_then(|old| by_content_type(&old.content_type));
        // Some clients send every value as `application/json`.
        let may_be_json =
            || is_empty || text.trim_start().starts_with(['{', '[']) || json::check(text).is_ok();
        let by_type = by_type.filter(|it| *it != ValueFormat::Json || may_be_json());
        let by_name = ValueFormat::by_name(name);
        let is_other = by_name.is_none() && has_other_ending(name);
        let format = by_name
            .or(by_type)
            .or_else(|| json::is_document(text).then_some(ValueFormat::Json))
            .or_else(|| {
                let is_yaml = !is_other && yaml::nodes(text).is_ok_and(|it| has_settings(&it));
                is_yaml.then_some(ValueFormat::Yaml)
            });
        let old = match format {
            None => OldValue::Foreign,
            _ if is_other => OldValue::Foreign,
            _ if whole.is_none() => OldValue::Broken,
            _ if is_empty => OldValue::Empty,
            Some(format) => match check(format, text) {
                Ok(false) => OldValue::Valid,
                Err(_) if !is_template(format, text) => OldValue::Broken,
                _ => OldValue::Foreign,
            },
        };
        let has_mark = whole.is_some_and(|whole| whole.len() > text.len());
        Self {
            format,
            old,
            has_mark,
        }
    }

    /// Returns the fault to mark while the user types.
    #[must_use]
    pub fn fault(self, text: &str) -> Option<SyntaxFault> {
        let is_large = text.len() > MAX_LIVE_CHECK_BYTES;
        if text.is_empty() || (is_large && self.format != Some(ValueFormat::Json)) {
            return None;
        }
        self.first_fault(text, is_large)
    }

    fn first_fault(self, whole: &str, is_quick: bool) -> Option<SyntaxFault> {
        let format = self.format.filter(|_| self.old != OldValue::Foreign)?;
        let text = without_mark(whole);
        if self.old == OldValue::Empty && (text.trim().is_empty() || is_template(format, text)) {
            return None;
        }
        if format == ValueFormat::Json && text.len() < whole.len() && !self.has_mark {
            return Some(SyntaxFault::new(
                1,
                1,
                "the text begins with a byte order mark",
            ));
        }
        if is_quick {
            return syntax::check_quickly(format, text)
                .and_then(without_doubt)
                .err();
        }
        check(format, text).err()
    }
}

/// The format that a save would break, with a sentence about the fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SyntaxLoss {
    Json(String),
    Yaml(String),
    Toml(String),
}

impl SyntaxLoss {
    /// Checks `new`, which is `None` for binary data, as the successor of `old` under the key `name`.
    #[must_use]
    pub fn of(name: &str, old: Option<&KeyRecord>, new: Option<&str>) -> Option<Self> {
        // A new key is judged by the content type that it will get.
        let is_new = old.is_none_or(|it| it.bytes.is_empty() && it.content_type.is_empty());
        let typed = is_new.then(|| {
            let chosen = content_type(name, new.unwrap_or_default());
            KeyRecord::new(Vec::new(), chosen.to_owned(), RecordStamps::default())
        });
        let rule = SyntaxRule::of(name, typed.as_ref().or(old));
        let sentence = match (rule.old, new) {
            (OldValue::Broken | OldValue::Foreign, _) => return None,
            (_, Some(text)) => rule.first_fault(text, false)?.sentence(),
            (_, None) => "The file is not text.".to_owned(),
        };
        Some(match rule.format? {
            ValueFormat::Json => Self::Json(sentence),
            ValueFormat::Yaml => Self::Yaml(sentence),
            ValueFormat::Toml => Self::Toml(sentence),
        })
    }
}

/// Returns the first fault, or else whether the text is YAML with an unquoted `{{ … }}`.
fn check(format: ValueFormat, text: &str) -> Result<bool, SyntaxFault> {
    syntax::check(format, text).and_then(without_doubt)
}

fn without_doubt(parsed: ParsedText) -> Result<bool, SyntaxFault> {
    parsed.doubt.map_or(Ok(parsed.has_template_braces), Err)
}

/// Looks for `{{` or `{%`. JSON and TOML may have them in strings, and `{{"a": 1}` is a typing error.
fn is_template(format: ValueFormat, text: &str) -> bool {
    let opens = |code: &str| code.contains("{{") || code.contains("{%");
    match format {
        ValueFormat::Yaml => opens(text),
        ValueFormat::Json | ValueFormat::Toml => {
            let unescaped = text.replace("\\\\", "").replace("\\\"", "");
            let mut outside = unescaped.split('"').step_by(2);
            outside.any(|code| opens(code.trim_end().trim_end_matches('{')))
        }
    }
}

/// Returns true if YAML has lines such as `name: value`, and is not prose.
fn has_settings(nodes: &[YamlNode<'_>]) -> bool {
    let is_word = |node: &YamlNode<'_>| !node.text.contains([' ', '=']);
    let has_setting = nodes.windows(2).any(|pair| {
        let is_block = pair[0].kind == NodeKind::Mapping && !pair[0].is_flow;
        is_block && pair[1].kind == NodeKind::Scalar && is_word(&pair[1])
    });
    let has_prose = nodes
        .iter()
        .any(|it| it.parent.is_none() && it.kind == NodeKind::Scalar);
    // The whole text is like "Note: call Ada".
    let is_phrase =
        matches!(nodes, [_, _, value] if value.kind == NodeKind::Omitted || !is_word(value));
    has_setting && !has_prose && !is_phrase
}

#[cfg(test)]
#[path = "syntax_tests.rs"]
mod tests;
