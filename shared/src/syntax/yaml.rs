//! Reads YAML, and so JSON too, into a flat list of nodes that know their place in the text.

use std::borrow::Cow;

use granit_parser::{ErrorKind, Event, Parser, ScalarStyle, ScanError, StructureStyle};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeKind {
    Scalar,
    /// A value that is left out, as after `name:`.
    Omitted,
    Alias,
    List,
    Mapping,
}

/// A node. Its descendants follow it in the list, and a mapping's keys and values alternate.
#[derive(Debug)]
pub struct YamlNode<'a> {
    pub kind: NodeKind,
    /// A scalar's text, without quotes and escapes.
    pub text: Cow<'a, str>,
    /// Its first byte in the source, after a tag or an anchor.
    pub start: usize,
    /// `None` for the root of a document.
    pub parent: Option<usize>,
    pub is_key: bool,
    /// It is a mapping in braces.
    pub is_flow: bool,
}

/// Reads all documents of a text that has no byte order mark.
///
/// # Errors
///
/// The first syntax error.
pub fn nodes(text: &str) -> Result<Vec<YamlNode<'_>>, ScanError> {
    let mut nodes: Vec<YamlNode<'_>> = Vec::new();
    // The open collections, each with the number of its children so far.
    let mut open: Vec<(usize, usize)> = Vec::new();
    for parsed in Parser::new_from_str(text) {
        let (event, span) = parsed?;
        let (mut decoded, mut is_flow) = (Cow::Borrowed(""), false);
        let kind = match event {
            Event::Scalar {
                style: ScalarStyle::Plain { implicit: true, .. },
                ..
            } => NodeKind::Omitted,
            Event::Scalar { value, .. } => {
                decoded = value;
                NodeKind::Scalar
            }
            Event::Alias { .. } => NodeKind::Alias,
            Event::SequenceStart { .. } => NodeKind::List,
            Event::MappingStart { style, .. } => {
                is_flow = style == StructureStyle::Flow;
                NodeKind::Mapping
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                open.pop();
                continue;
            }
            _ => continue,
        };
        let is_key = count_child(&nodes, &mut open);
        let (parent, at) = (open.last().map(|it| it.0), nodes.len());
        if matches!(kind, NodeKind::List | NodeKind::Mapping) {
            open.push((at, 0));
        }
        nodes.push(YamlNode {
            kind,
            text: decoded,
            start: span.byte_range().unwrap_or_default().start,
            parent,
            is_key,
            is_flow,
        });
    }
    Ok(nodes)
}

/// Counts a child of the innermost open collection, and returns true if it is a key.
fn count_child(nodes: &[YamlNode<'_>], open: &mut [(usize, usize)]) -> bool {
    open.last_mut().is_some_and(|(parent, children)| {
        *children += 1;
        nodes[*parent].kind == NodeKind::Mapping && *children % 2 == 1
    })
}

/// Repairs what the specification forbids but libyaml reads, so that the rest of the text can be judged.
/// Returns `None` for any other error. Lines keep their numbers.
pub(super) fn repaired(text: &str, error: &ScanError) -> Option<String> {
    let (before, rest) = text.split_at_checked(error.marker().byte_offset()?)?;
    match error.kind() {
        ErrorKind::CommentNotSeparated => Some([before, " ", rest].concat()),
        ErrorKind::PlainScalarStartsWithDashFlowIndicator => {
            Some([before, "_", rest.strip_prefix('-')?].concat())
        }
        ErrorKind::TabInBlockIndentation if ends_in_brackets(before) => {
            let earlier = before.trim_end_matches([' ', '\t']);
            let spaces = " ".repeat(before.len() - earlier.len());
            Some([earlier, spaces.as_str(), rest].concat())
        }
        _ => None,
    }
}

fn ends_in_brackets(text: &str) -> bool {
    nodes(text).is_err_and(|it| matches!(it.kind(), ErrorKind::UnclosedFlowCollection { .. }))
}

/// Returns a text without its byte order mark.
#[must_use]
pub fn without_mark(text: &str) -> &str {
    text.strip_prefix('\u{feff}').unwrap_or(text)
}
