//! A JSON file as a source. It may have comments and trailing commas.

use std::borrow::Cow;
use std::ops::Range;

use conclave_shared::plan::JsonSlice;
use jsonc_parser::tokens::Token;
use jsonc_parser::{Scanner, ScannerOptions};
use serde::de::IgnoredAny;

use super::at_offset;
use super::collector::KeyCollector;
use super::error::SourceError;

/// Reads the result of [`without_comments`].
pub(super) fn read(text: &str, keys: &mut KeyCollector<'_>) -> Result<(), String> {
    JsonSlice::parse(text)?.for_each_key("", &mut |name, value, json| match value {
        Some(value) => keys
            .add(name.as_bytes(), value)
            .map_err(SourceError::into_message),
        None => {
            keys.add_null(|| json.at(&format!("`{name}` is null, and makes no key")));
            Ok(())
        }
    })
}

/// Replaces comments and trailing commas with spaces, so that errors keep their line and column.
pub(super) fn without_comments(text: &str) -> Result<Cow<'_, str>, String> {
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    if values.all(|it| it.is_ok()) {
        return Ok(text.into());
    }
    let mut plain = text.as_bytes().to_vec();
    let mut erase = |range: Range<usize>| {
        for line in plain[range].split_mut(|byte| *byte == b'\n') {
            line.fill(b' ');
        }
    };
    let mut scanner = Scanner::new(text, &ScannerOptions::default());
    let (mut is_after_value, mut comma) = (false, None);
    while let Ok(Some(token)) = scanner.scan() {
        let range = scanner.token_start()..scanner.token_end();
        match (&token, &comma) {
            (Token::CommentLine(_) | Token::CommentBlock(_), _) => {
                erase(range);
                continue;
            }
            (Token::CloseBrace | Token::CloseBracket, Some(comma)) => erase(Range::clone(comma)),
            _ => {}
        }
        comma = (token == Token::Comma && is_after_value).then_some(range);
        is_after_value = !matches!(
            token,
            Token::OpenBrace | Token::OpenBracket | Token::Comma | Token::Colon
        );
    }
    // The JSON reader reports all other errors.
    if matches!(plain.get(scanner.token_start()), Some(b'#' | b'/')) {
        let reason = "not valid JSON: comments start with `//`, or stand between `/*` and `*/`";
        return Err(at_offset(text, scanner.token_start(), reason));
    }
    String::from_utf8(plain)
        .map(Cow::Owned)
        .map_err(|error| error.to_string())
}
