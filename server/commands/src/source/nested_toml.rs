//! A TOML file as a source: tables are folders, and other values are keys.

use conclave_shared::limits;
use serde_json::Value;
use toml::Spanned;
use toml::de::{DeTable, DeValue};
use toml_parser::Source;
use toml_parser::lexer::TokenKind;

use super::collector::KeyCollector;
use super::error::SourceError;
use super::{SourceValue, at_offset, folder_name, memory};

// Estimates of the parser's memory for a byte of the file, a token, a value and a table.
const BYTE_MEMORY_BYTES: usize = 7;
const TOKEN_MEMORY_BYTES: usize = 72;
const VALUE_MEMORY_BYTES: usize = 200;
const TABLE_MEMORY_BYTES: usize = 1_300;

pub(super) fn read(text: &str, keys: &mut KeyCollector<'_>) -> Result<(), SourceError> {
    check_size(text, keys)?;
    let root = DeTable::parse(text).map_err(|error| {
        let reason = format!("not valid TOML: {}", error.message());
        match error.span() {
            Some(span) => SourceError::Other(at_offset(text, span.start, &reason)),
            None => SourceError::Other(reason),
        }
    })?;
    add_table(text, root.get_ref(), "", keys)
}

/// The parser builds the whole tree first, which can take a hundred times the file's size.
fn check_size(text: &str, keys: &KeyCollector<'_>) -> Result<(), SourceError> {
    let mut memory_bytes = text.len() * BYTE_MEMORY_BYTES;
    let (mut open_lists, mut commas, mut dots) = (0_usize, 0, 0);
    for token in Source::new(text).lex() {
        memory_bytes += TOKEN_MEMORY_BYTES;
        match token.kind() {
            TokenKind::LeftSquareBracket => open_lists += 1,
            TokenKind::RightSquareBracket => {
                open_lists = open_lists.saturating_sub(1);
                memory_bytes += (1 + dots) * TABLE_MEMORY_BYTES;
            }
            TokenKind::LeftCurlyBracket => memory_bytes += TABLE_MEMORY_BYTES,
            TokenKind::Dot => dots += 1,
            TokenKind::Equals => memory_bytes += VALUE_MEMORY_BYTES + dots * TABLE_MEMORY_BYTES,
            TokenKind::Comma => {
                commas += 1;
                dots = 0;
                memory_bytes += VALUE_MEMORY_BYTES;
            }
            TokenKind::Newline => dots = 0,
            _ => {}
        }
        if open_lists == 0 {
            commas = 0;
        } else if 2 * commas > limits::VALUE_BYTES && keys.takes_all() {
            let reason = "a list is one value, and this one is above the limit of 1 MiB";
            return Err(SourceError::Other(at_offset(
                text,
                token.span().start(),
                reason,
            )));
        }
    }
    memory::check_room(memory_bytes)
}

fn add_table(
    text: &str,
    table: &DeTable<'_>,
    folder: &str,
    keys: &mut KeyCollector<'_>,
) -> Result<(), SourceError> {
    for (name, item) in table {
        let at_name = |reason: &str| at_offset(text, name.span().start, reason);
        if name.get_ref().is_empty() {
            return Err(SourceError::Other(at_name("a name is empty")));
        }
        let name = format!("{folder}{}", name.get_ref());
        let value = match item.get_ref() {
            DeValue::Table(inner) => {
                add_table(text, inner, &folder_name(&name), keys)?;
                continue;
            }
            DeValue::Array(_) => SourceValue::list(to_json(text, item)?),
            DeValue::String(string) => SourceValue::plain(string.as_bytes()),
            _ => SourceValue::plain(literal(text, item)),
        };
        keys.add(name.as_bytes(), value)
            .map_err(|error| error.map_message(at_name))?;
    }
    Ok(())
}

/// Returns a number, boolean or date as it is written, without TOML's `_` and leading `+`.
fn literal(text: &str, item: &Spanned<DeValue<'_>>) -> String {
    text[item.span()].trim_start_matches('+').replace('_', "")
}

fn to_json(text: &str, item: &Spanned<DeValue<'_>>) -> Result<String, String> {
    let not_json = || {
        at_offset(
            text,
            item.span().start,
            "a list is stored as JSON, which cannot have this number; put it in quotes",
        )
    };
    let mut parts = Vec::new();
    Ok(match item.get_ref() {
        DeValue::Table(table) => {
            let mut members = Vec::from_iter(table);
            members.sort_by_key(|(name, _)| name.span().start);
            for (name, value) in members {
                parts.push(format!(
                    "{}:{}",
                    Value::from(&**name.get_ref()),
                    to_json(text, value)?
                ));
            }
            format!("{{{}}}", parts.join(","))
        }
        DeValue::Array(items) => {
            for item in items {
                parts.push(to_json(text, item)?);
            }
            format!("[{}]", parts.join(","))
        }
        DeValue::String(string) => Value::from(&**string).to_string(),
        DeValue::Datetime(_) => Value::from(literal(text, item)).to_string(),
        DeValue::Integer(number) if number.radix() != 10 => {
            u128::from_str_radix(number.as_str(), number.radix())
                .map_err(|_too_large| not_json())?
                .to_string()
        }
        DeValue::Float(number) if number.as_str().ends_with(char::is_alphabetic) => {
            return Err(not_json());
        }
        DeValue::Integer(_) | DeValue::Float(_) | DeValue::Boolean(_) => literal(text, item),
    })
}
