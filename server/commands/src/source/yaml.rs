//! A YAML file as a source. It gives the keys of its JSON twin, and scalars stay as they are written.

use std::num::NonZeroUsize;

use conclave_shared::limits;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::collector::KeyCollector;
use super::error::SourceError;
use super::yaml_tree::{self, YamlContent, YamlMember, YamlNode};
use super::{SourceValue, at_line, folder_name};

/// Words that are booleans in YAML 1.1, and text in YAML 1.2.
const OLD_BOOLEANS: [&str; 4] = ["yes", "no", "on", "off"];

/// Reads the only document, or the one with this number. Empty documents do not count.
pub(super) fn read(
    text: &str,
    document: Option<NonZeroUsize>,
    keys: &mut KeyCollector<'_>,
) -> Result<(), SourceError> {
    let Some((line, root)) = yaml_tree::parse(text, document)? else {
        return Ok(());
    };
    match &root.content {
        YamlContent::Map(members) => add_map(members, "", keys),
        YamlContent::Null(_) => Ok(()),
        _ => Err(SourceError::Other(at_line(
            line,
            "expected a YAML mapping, such as `name: value`",
        ))),
    }
}

fn add_map(
    members: &[YamlMember<'_>],
    folder: &str,
    keys: &mut KeyCollector<'_>,
) -> Result<(), SourceError> {
    for member in members {
        let line = member.line;
        if member.name.is_empty() {
            return Err(SourceError::Other(at_line(line, "a name is empty")));
        }
        let name = format!("{folder}{}", member.name);
        if name.len() > limits::LONG_KEY_BYTES {
            return Err(SourceError::Other(format!(
                "line {line}: the name `{name:.100}…` is longer than 4,096 bytes"
            )));
        }
        if member.name.starts_with('\u{a0}') {
            keys.warn(|| {
                at_line(
                    line,
                    "a name starts with a no-break space (U+00A0), which does not indent",
                )
            });
        }
        let value = match &member.value.content {
            YamlContent::Map(inner) => {
                add_map(inner, &folder_name(&name), keys)?;
                continue;
            }
            YamlContent::Null(_) => {
                keys.add_null(|| format!("line {line}: `{name}` is null, and makes no key"));
                continue;
            }
            YamlContent::List(_) => {
                if let Some(word) = doubtful_word(&member.value) {
                    keys.warn(|| format!("line {line}: `{word}` in the list `{name}` is stored as text; write booleans and numbers as in JSON, such as false or 0.5, and put text in quotes"));
                }
                let mut json = String::new();
                write_json(&member.value, &mut json);
                json.shrink_to_fit();
                SourceValue::list(json)
            }
            YamlContent::Plain(text) | YamlContent::Text(text) => {
                SourceValue::plain(text.as_bytes())
            }
        };
        keys.add(name.as_bytes(), value)
            .map_err(|error| error.at_line(line))?;
    }
    Ok(())
}

/// Finds an unquoted word that its author may have meant as a boolean or a number.
fn doubtful_word<'a>(node: &'a YamlNode<'_>) -> Option<&'a str> {
    match &node.content {
        YamlContent::Plain(text) => {
            let is_old = OLD_BOOLEANS.iter().any(|it| text.eq_ignore_ascii_case(it));
            let is_number = text.contains(|it: char| it.is_ascii_digit())
                && (text.parse::<f64>().is_ok() || text.starts_with("0x"));
            (is_old || (is_number && !is_json_literal(text))).then_some(&**text)
        }
        YamlContent::List(items) => items.iter().find_map(|item| doubtful_word(item)),
        YamlContent::Map(members) => members.iter().find_map(|it| doubtful_word(&it.value)),
        YamlContent::Null(_) | YamlContent::Text(_) => None,
    }
}

fn write_json(node: &YamlNode<'_>, json: &mut String) {
    let quoted = |text: &str| Value::from(text).to_string();
    match &node.content {
        YamlContent::Null(_) => json.push_str("null"),
        YamlContent::Plain(text) if matches!(&**text, "True" | "TRUE" | "False" | "FALSE") => {
            json.push_str(&text.to_ascii_lowercase());
        }
        YamlContent::Plain(text) if is_json_literal(text) => json.push_str(text),
        YamlContent::Plain(text) | YamlContent::Text(text) => json.push_str(&quoted(text)),
        YamlContent::List(items) => {
            json.push('[');
            for (index, item) in items.iter().enumerate() {
                json.extend((index > 0).then_some(','));
                write_json(item, json);
            }
            json.push(']');
        }
        YamlContent::Map(members) => {
            json.push('{');
            for (index, member) in members.iter().enumerate() {
                json.extend((index > 0).then_some(','));
                json.push_str(&(quoted(&member.name) + ":"));
                write_json(&member.value, json);
            }
            json.push('}');
        }
    }
}

/// Returns true if JSON has a number or boolean with this spelling. `no` and `0755` become strings.
fn is_json_literal(text: &str) -> bool {
    text.starts_with(|first| matches!(first, '-' | '0'..='9' | 't' | 'f'))
        && serde_json::from_str::<IgnoredAny>(text).is_ok()
}
