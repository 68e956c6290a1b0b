//! Judges whether a text parses as JSON, YAML or TOML, for `conclave apply` and the dashboard's editor.
//!
//! A text is broken only if the programs that commonly read its format would all refuse it. So JSON
//! may have comments, YAML may have several documents and any tags, and each may have placeholders.
//! What only some programs refuse is a *doubt*.

pub mod json;
mod placeholders;
#[cfg(test)]
mod tests;
pub mod yaml;

use std::borrow::Cow;
use std::collections::BTreeMap;

use self::yaml::{NodeKind, YamlNode};

/// Bytes of a field's name that a message quotes.
const QUOTED_BYTES: usize = 60;
/// Limits the repairs of a YAML text times its length, because it is parsed again after each.
const REPARSED_BYTES: usize = 16 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValueFormat {
    Json,
    Yaml,
    Toml,
}

impl ValueFormat {
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Json => "JSON",
            Self::Yaml => "YAML",
            Self::Toml => "TOML",
        }
    }

    /// Returns the format that the ending of a file's or key's name states.
    #[must_use]
    pub fn by_name(name: &str) -> Option<Self> {
        match name.rsplit_once('.')?.1.to_ascii_lowercase().as_str() {
            "json" | "jsonc" => Some(Self::Json),
            "yaml" | "yml" => Some(Self::Yaml),
            "toml" => Some(Self::Toml),
            _ => None,
        }
    }
}

/// The first fault of a text. Lines and columns count from 1, columns in characters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyntaxFault {
    pub line: usize,
    pub column: usize,
    /// A sentence without the position.
    pub message: String,
}

impl SyntaxFault {
    #[must_use]
    pub fn new(line: usize, column: usize, what: &str) -> Self {
        let mut message = format!("{what}.");
        if let Some(first) = message.get_mut(..1) {
            first.make_ascii_uppercase();
        }
        Self {
            line,
            column,
            message,
        }
    }

    fn at_offset(text: &str, offset: usize, what: &str) -> Self {
        let (line, column) = json::position(text, offset);
        Self::new(line, column, what)
    }

    /// Returns the message for the middle of a sentence.
    #[must_use]
    pub fn reason(&self) -> String {
        let mut reason = self.message.clone();
        reason.pop();
        if !reason
            .get(1..)
            .is_some_and(|rest| rest.starts_with(char::is_uppercase))
            && let Some(first) = reason.get_mut(..1)
        {
            first.make_ascii_lowercase();
        }
        reason
    }

    /// Describes the fault and its position.
    #[must_use]
    pub fn sentence(&self) -> String {
        let reason = self.reason();
        format!("Line {}, column {}: {reason}.", self.line, self.column)
    }
}

impl From<json::JsonError> for SyntaxFault {
    fn from(error: json::JsonError) -> Self {
        Self::new(error.line, error.column, error.what)
    }
}

/// What is known of a text that parses.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ParsedText {
    /// A name that is given twice, JSON without comments that has a trailing comma or several lines of
    /// values, or YAML that only lenient parsers read.
    pub doubt: Option<SyntaxFault>,
    /// YAML has an unquoted `{{ … }}`, which it reads as a mapping whose key is a mapping.
    pub has_template_braces: bool,
}

impl ParsedText {
    const fn with_doubt(doubt: Option<SyntaxFault>) -> Self {
        Self {
            doubt,
            has_template_braces: false,
        }
    }
}

/// Judges a text that has no byte order mark.
///
/// # Errors
///
/// The text does not parse.
pub fn check(format: ValueFormat, text: &str) -> Result<ParsedText, SyntaxFault> {
    judge(format, text, true)
}

/// As [`check`], without the search for repeated names, which is slow in a large text.
///
/// # Errors
///
/// The text does not parse.
pub fn check_quickly(format: ValueFormat, text: &str) -> Result<ParsedText, SyntaxFault> {
    judge(format, text, false)
}

fn judge(format: ValueFormat, text: &str, compares_names: bool) -> Result<ParsedText, SyntaxFault> {
    // The markers can be valid YAML: with the lines between them, they make one long word.
    if let Some(fault) = merge_conflict(text) {
        return Err(fault);
    }
    let parse = |text: &str, compares_names| match format {
        ValueFormat::Json => parse_json(text, compares_names).map(ParsedText::with_doubt),
        ValueFormat::Yaml => parse_yaml(text, compares_names),
        ValueFormat::Toml => parse_toml(text),
    };
    parse(text, compares_names).or_else(|fault| match placeholders::filled(text) {
        // A repeated name would be quoted with its filling.
        Some(filled) => parse(&filled, false),
        None => Err(fault),
    })
}

/// Finds the first line that git has left in a text of any format.
#[must_use]
pub fn merge_conflict(text: &str) -> Option<SyntaxFault> {
    let is_marker = |line: &str| {
        matches!(line.split_at_checked(7), Some(("<<<<<<<" | ">>>>>>>", rest))
            if rest.is_empty() || rest.starts_with(' '))
    };
    let index = text.lines().position(is_marker)?;
    let what = "the line marks an unresolved merge conflict";
    Some(SyntaxFault::new(index + 1, 1, what))
}

/// Returns the doubt, if there is one.
fn parse_json(text: &str, compares_names: bool) -> Result<Option<SyntaxFault>, SyntaxFault> {
    let repetition = |valid: &str| {
        let mut names = DuplicateFinder::default();
        if compares_names {
            json::names(valid, &mut |object, at, name| names.add(object, at, name)).ok()?;
        }
        names.repetition(valid)
    };
    let Err(strict) = json::check(text) else {
        return Ok(repetition(text));
    };
    let (plain, _) = json::without_comments(text);
    // Comments show that the text is for a lenient reader, which also takes trailing commas.
    let has_comments = text.bytes().zip(plain.bytes()).any(|it| it == (b'/', b' '));
    match json::check(&plain) {
        Ok(()) if has_comments => Ok(repetition(&plain)),
        Ok(()) => Ok(Some(strict.into())),
        Err(_) if has_comments && plain.trim().is_empty() => Ok(None),
        Err(_) if is_json_lines(text) => Ok(Some(strict.into())),
        Err(error) => Err(error.into()),
    }
}

fn is_json_lines(text: &str) -> bool {
    let mut lines = text.lines().filter(|line| !line.trim().is_empty());
    lines.next().is_some_and(json::is_document) && lines.all(json::is_document)
}

fn parse_yaml(text: &str, compares_names: bool) -> Result<ParsedText, SyntaxFault> {
    let mut repairs_left = REPARSED_BYTES / text.len().max(1);
    let (mut text, mut doubt) = (Cow::Borrowed(text), None);
    loop {
        let error = match yaml::nodes(&text) {
            Ok(nodes) => {
                let mut parsed = judge_yaml_keys(&text, &nodes, compares_names);
                parsed.doubt = parsed.doubt.or(doubt);
                return Ok(parsed);
            }
            Err(error) => error,
        };
        // An error at the end of the text is reported for the line after it.
        let (at, lines) = (error.marker(), text.split('\n').count());
        let fault = SyntaxFault::new(at.line().min(lines), at.col() + 1, &error.info());
        let Some(repaired) = yaml::repaired(&text, &error).filter(|_| repairs_left > 0) else {
            return Err(fault);
        };
        text = Cow::Owned(repaired);
        doubt = doubt.or(Some(fault));
        repairs_left -= 1;
    }
}

fn judge_yaml_keys(text: &str, nodes: &[YamlNode<'_>], compares_names: bool) -> ParsedText {
    let (mut names, mut has_template_braces) = (DuplicateFinder::default(), false);
    for key in nodes.iter().filter(|it| it.is_key) {
        let mapping = key.parent.unwrap_or_default();
        has_template_braces |= key.kind == NodeKind::Mapping && nodes[mapping].is_flow;
        if compares_names && key.kind == NodeKind::Scalar && key.text != "<<" {
            names.add(mapping, key.start, &key.text);
        }
    }
    ParsedText {
        doubt: names.repetition(text),
        has_template_braces,
    }
}

fn parse_toml(text: &str) -> Result<ParsedText, SyntaxFault> {
    toml::de::DeTable::parse(text).map_err(|error| {
        let offset = error.span().map_or(0, |span| span.start);
        SyntaxFault::at_offset(text, offset, error.message())
    })?;
    Ok(ParsedText::default())
}

/// Finds the first name that a mapping has twice.
#[derive(Default)]
struct DuplicateFinder {
    /// The offset of each name so far, by the number of its mapping.
    known: BTreeMap<(usize, String), usize>,
    /// The name, and both its offsets.
    repeated: Option<(String, usize, usize)>,
}

impl DuplicateFinder {
    fn add(&mut self, mapping: usize, offset: usize, name: &str) {
        if self.repeated.is_none()
            && let Some(first) = self.known.insert((mapping, name.to_owned()), offset)
        {
            self.repeated = Some((name.to_owned(), first, offset));
        }
    }

    fn repetition(self, text: &str) -> Option<SyntaxFault> {
        let (name, first, second) = self.repeated?;
        let name = name[..name.floor_char_boundary(QUOTED_BYTES)].escape_debug();
        let (earlier, _) = json::position(text, first);
        let what = format!("“{name}” is already set on line {earlier}");
        Some(SyntaxFault::at_offset(text, second, &what))
    }
}
