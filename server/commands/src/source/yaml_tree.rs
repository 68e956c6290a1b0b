//! Builds the tree of one YAML document, with aliases and merge keys resolved.
//!
//! An alias shares its anchor's node, but counts as a copy. So the limits also bound any walk of the tree.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::num::NonZeroUsize;
use std::rc::Rc;

use conclave_shared::limits;
use granit_parser::{ErrorKind, Event, Parser, ScalarStyle, ScanError, StrInput, Tag};

use super::collector::SOURCE_BYTES;
use super::error::SourceError;
use super::{at_line, memory};

/// Most names and values of a file, also within lists.
const MAX_NODES: usize = 3_000_000;
/// After this many nodes, the free memory must suffice for as many more, at 512 bytes each.
const MEMORY_STEP_NODES: usize = 1 << 16;
const MAX_LEVELS: usize = 64;
const TOO_DEEP: &str = "the nesting is deeper than 64 levels";
const SCALAR_TAGS: [&str; 7] = ["str", "merge", "int", "float", "bool", "null", "timestamp"];

pub(super) struct YamlNode<'a> {
    pub(super) content: YamlContent<'a>,
    size: ExpandedSize,
}

pub(super) enum YamlContent<'a> {
    /// Keeps its spelling, because it may be a name.
    Null(Cow<'a, str>),
    /// May be a number or a boolean.
    Plain(Cow<'a, str>),
    Text(Cow<'a, str>),
    List(Box<[Rc<YamlNode<'a>>]>),
    Map(Box<[YamlMember<'a>]>),
}

#[derive(Clone)]
pub(super) struct YamlMember<'a> {
    pub(super) line: usize,
    pub(super) name: Rc<str>,
    pub(super) value: Rc<YamlNode<'a>>,
}

/// A size with all aliases replaced by copies.
struct ExpandedSize {
    nodes: usize,
    bytes: usize,
    levels: usize,
}

/// A node with its line, or `None` at the end of a list, a mapping or the file.
type NextNode<'a> = Result<Option<(usize, Rc<YamlNode<'a>>)>, SourceError>;

/// Builds the only document, or the one with the number `wanted`.
pub(super) fn parse(text: &str, wanted: Option<NonZeroUsize>) -> NextNode<'_> {
    // As in libyaml, which most other readers use.
    let options = granit_parser::options! { block_scalar_eof_without_line_feed: true };
    let mut builder = TreeBuilder {
        parser: Parser::new_from_str_with_options(text, options),
        text,
        anchors: HashMap::new(),
        nodes: 0,
        bytes: 0,
        built_nodes: 0,
        document_line: 1,
    };
    let (mut root, mut documents) = (None, 0);
    while let Some((line, event)) = builder.event()? {
        if matches!(
            event,
            Event::Scalar {
                style: ScalarStyle::Plain { implicit: true, .. },
                ..
            }
        ) {
            continue;
        }
        documents += 1;
        if documents == wanted.map_or(1, NonZeroUsize::get) {
            root = builder.build(line, event, 0)?;
        } else if wanted.is_some() {
            builder.skip(&event)?;
        } else {
            return Err(SourceError::second_document("YAML", builder.document_line));
        }
    }
    match wanted {
        Some(number) if root.is_none() => Err(SourceError::no_document(number, documents)),
        _ => Ok(root),
    }
}

struct TreeBuilder<'a> {
    parser: Parser<'a, StrInput<'a>>,
    text: &'a str,
    anchors: HashMap<usize, Rc<YamlNode<'a>>>,
    nodes: usize,
    bytes: usize,
    /// Unlike `nodes`, this does not count the copies that aliases stand for.
    built_nodes: usize,
    document_line: usize,
}

impl<'a> TreeBuilder<'a> {
    /// Returns the event that starts the next node, and its line.
    fn event(&mut self) -> Result<Option<(usize, Event<'a>)>, SourceError> {
        for parsed in &mut self.parser {
            let (event, span) = parsed.map_err(|error| syntax_error(self.text, &error))?;
            let line = span.tag_start().unwrap_or(span.start).line();
            match event {
                Event::DocumentStart { .. } => self.document_line = line,
                Event::SequenceEnd { .. } | Event::MappingEnd { .. } => break,
                _ if event.is_node() => return Ok(Some((line, event))),
                _ => {}
            }
        }
        Ok(None)
    }

    /// Passes over the node that `first` starts.
    fn skip(&mut self, first: &Event<'_>) -> Result<(), SourceError> {
        let opened = |event: &Event<'_>| {
            usize::from(matches!(
                event,
                Event::SequenceStart { .. } | Event::MappingStart { .. }
            ))
        };
        let mut depth = opened(first);
        while depth > 0 {
            depth = self
                .event()?
                .map_or(depth - 1, |(_, event)| depth + opened(&event));
        }
        Ok(())
    }

    fn node(&mut self, level: usize) -> NextNode<'a> {
        self.event()?
            .map_or(Ok(None), |(line, event)| self.build(line, event, level))
    }

    fn build(&mut self, line: usize, event: Event<'a>, level: usize) -> NextNode<'a> {
        self.built_nodes += 1;
        if self.built_nodes.is_multiple_of(MEMORY_STEP_NODES) {
            memory::check_room(MEMORY_STEP_NODES * 512)?;
        }
        if level > MAX_LEVELS {
            return Err(SourceError::Other(at_line(line, TOO_DEEP)));
        }
        let (anchor, nodes_before, bytes_before) = (event.anchor_id(), self.nodes, self.bytes);
        let tag = tag_name(&event).map_err(|reason| at_line(line, &reason))?;
        let content = match event {
            Event::Alias { anchor_id, .. } => return self.alias(anchor_id, line, level),
            Event::Scalar { value, style, .. } => {
                self.bytes += value.len();
                scalar(value, style, tag)
            }
            Event::SequenceStart { .. } => self.list(line, level)?,
            _ => self.map(level)?,
        };
        self.count(1, 0, line)?;
        let levels = match &content {
            YamlContent::List(items) => items.iter().map(|it| it.size.levels + 1).max(),
            YamlContent::Map(members) => members.iter().map(|it| it.value.size.levels + 1).max(),
            _ => None,
        };
        let size = ExpandedSize {
            nodes: self.nodes - nodes_before,
            bytes: self.bytes - bytes_before,
            levels: levels.unwrap_or(0),
        };
        let node = Rc::new(YamlNode { content, size });
        if let Some(anchor) = anchor {
            self.anchors.insert(anchor, Rc::clone(&node));
        }
        Ok(Some((line, node)))
    }

    fn alias(&mut self, anchor: usize, line: usize, level: usize) -> NextNode<'a> {
        let Some(node) = self.anchors.get(&anchor).cloned() else {
            return Err(SourceError::Other(at_line(
                line,
                "an alias stands inside its own anchor",
            )));
        };
        if level + node.size.levels > MAX_LEVELS {
            return Err(SourceError::Other(at_line(line, TOO_DEEP)));
        }
        self.count(node.size.nodes, node.size.bytes, line)?;
        Ok(Some((line, node)))
    }

    fn count(&mut self, nodes: usize, bytes: usize, line: usize) -> Result<(), String> {
        self.nodes += nodes;
        self.bytes += bytes;
        if self.nodes > MAX_NODES || self.bytes > SOURCE_BYTES {
            return Err(at_line(
                line,
                "the file is above the limit of 512 MiB or 3,000,000 names and values; each alias counts as a copy",
            ));
        }
        Ok(())
    }

    fn list(&mut self, line: usize, level: usize) -> Result<YamlContent<'a>, SourceError> {
        let (mut items, mut least_json_bytes) = (Vec::new(), 0);
        while let Some((_, item)) = self.node(level + 1)? {
            least_json_bytes += item.size.bytes + item.size.nodes;
            if least_json_bytes > limits::VALUE_BYTES {
                return Err(SourceError::Other(at_line(
                    line,
                    "a list is one value, and this one is above the limit of 1 MiB; each alias counts as a copy",
                )));
            }
            items.push(item);
        }
        Ok(YamlContent::List(items.into()))
    }

    fn map(&mut self, level: usize) -> Result<YamlContent<'a>, SourceError> {
        let (mut members, mut names, mut merge_key) = (Vec::new(), HashSet::new(), None);
        while let Some((line, key)) = self.node(level + 1)?
            && let Some((_, value)) = self.node(level + 1)?
        {
            let (YamlContent::Null(name) | YamlContent::Plain(name) | YamlContent::Text(name)) =
                &key.content
            else {
                return Err(SourceError::Other(at_line(
                    line,
                    "a name must be text, not a list or a mapping; put a template's `{{ … }}` in quotes",
                )));
            };
            let member = YamlMember {
                line,
                name: Rc::from(&**name),
                value,
            };
            if !names.insert(Rc::clone(&member.name)) {
                return Err(SourceError::Other(format!(
                    "line {line}: the name `{name:.100}` is given twice"
                )));
            }
            if name == "<<" && matches!(key.content, YamlContent::Plain(_)) {
                merge_key = Some(member);
            } else {
                members.push(member);
            }
        }
        if let Some(merge_key) = merge_key {
            members = merge(&merge_key, members)?;
        }
        Ok(YamlContent::Map(members.into()))
    }
}

fn syntax_error(text: &str, error: &ScanError) -> SourceError {
    let line = error.marker().line();
    if matches!(error.kind(), ErrorKind::RecursionLimitExceeded) {
        return SourceError::Other(at_line(line, TOO_DEEP));
    }
    let mut near = (1..=line).zip(text.lines()).skip(line.saturating_sub(2));
    let hint = near
        .find(|(_, it)| it.contains('\u{a0}'))
        .map(|(line, _)| format!("; line {line} has a no-break space (U+00A0)"));
    SourceError::Other(format!(
        "line {line}: not valid YAML: {}{}",
        error.info(),
        hint.unwrap_or_default()
    ))
}

/// Puts the merged members first. A mapping's own value wins, and then that of the earliest source.
fn merge<'a>(
    merge_key: &YamlMember<'a>,
    own: Vec<YamlMember<'a>>,
) -> Result<Vec<YamlMember<'a>>, String> {
    let sources = match &merge_key.value.content {
        YamlContent::List(items) => items,
        _ => std::slice::from_ref(&merge_key.value),
    };
    let (mut all, mut positions) = (Vec::new(), HashMap::new());
    for source in sources {
        let YamlContent::Map(members) = &source.content else {
            return Err(at_line(
                merge_key.line,
                "the merge key `<<` needs a mapping, or a list of mappings",
            ));
        };
        for member in members {
            if *positions.entry(&member.name).or_insert(all.len()) == all.len() {
                all.push(member.clone());
            }
        }
    }
    for member in own {
        match positions.get(&member.name).copied() {
            Some(position) => all[position] = member,
            None => all.push(member),
        }
    }
    Ok(all)
}

/// Returns the name of a node's standard tag, such as `str` for `!!str`.
fn tag_name(event: &Event<'_>) -> Result<Option<&'static str>, String> {
    let known: &[&str] = match event {
        Event::SequenceStart { .. } => &["seq"],
        Event::MappingStart { .. } => &["map"],
        _ => &SCALAR_TAGS,
    };
    let name_of = |tag: &Tag| {
        let (written, name) = (
            tag.original(),
            tag.suffix_in_namespace("tag:yaml.org,2002:"),
        );
        let mut known = known.iter().copied();
        known
            .find(|it| written == "!" || name.as_deref() == Some(it))
            .ok_or_else(|| format!("the tag `{written}` is not supported here; remove it, or put the value in quotes"))
    };
    event.tag().map(name_of).transpose()
}

fn scalar<'a>(text: Cow<'a, str>, style: ScalarStyle, tag: Option<&str>) -> YamlContent<'a> {
    let (is_plain, text) = match style {
        // The parser spells an omitted value as `~`.
        ScalarStyle::Plain { implicit: true, .. } => (true, "".into()),
        ScalarStyle::Plain { .. } => (true, text),
        _ => (false, text),
    };
    match tag {
        Some("null") => YamlContent::Null(text),
        Some("str") => YamlContent::Text(text),
        None if !is_plain => YamlContent::Text(text),
        None if matches!(&*text, "" | "~" | "null" | "Null" | "NULL") => YamlContent::Null(text),
        _ => YamlContent::Plain(text),
    }
}
