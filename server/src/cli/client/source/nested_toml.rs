//! A TOML file as a source: tables are folders, and other values are keys.

use serde_json::Value;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::collector::KeyCollector;
use super::{SourceValue, at_offset};

pub(super) fn read(text: &str, keys: &mut KeyCollector<'_>) -> Result<(), String> {
    let root = DeTable::parse(text).map_err(|error| {
        let reason = format!("not valid TOML: {}", error.message());
        match error.span() {
            Some(span) => at_offset(text, span.start, &reason),
            None => reason,
        }
    })?;
    add_table(text, root.get_ref(), "", keys)
}

fn add_table(
    text: &str,
    table: &DeTable<'_>,
    folder: &str,
    keys: &mut KeyCollector<'_>,
) -> Result<(), String> {
    for (name, item) in table {
        let at_name = |reason: &str| at_offset(text, name.span().start, reason);
        if name.get_ref().is_empty() {
            return Err(at_name("a name is empty"));
        }
        let name = format!("{folder}{}", name.get_ref());
        let value = match item.get_ref() {
            DeValue::Table(inner) => {
                add_table(text, inner, &format!("{name}/"), keys)?;
                continue;
            }
            DeValue::Array(_) => SourceValue::list(to_json(text, item)?),
            DeValue::String(string) => SourceValue::plain(string.as_bytes()),
            _ => SourceValue::plain(literal(text, item)),
        };
        keys.add(name.as_bytes(), value)
            .map_err(|reason| at_name(&reason))?;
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
