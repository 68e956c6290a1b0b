//! What the connector does with S3's XML before `object_store` parses it. A name
//! cannot imitate a tag, because XML escapes every `<` in a text.

use super::url::is_plain;

/// Returns the text of the first element with a name, still escaped.
pub(super) fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    Some(rest.split_once('<')?.0)
}

/// Returns true for a page of a listing that has further pages, but no way to ask for them.
pub(super) fn is_cut_without_token(listing: &str) -> bool {
    let text = |name| element(listing, name).unwrap_or_default().trim();
    text("IsTruncated").eq_ignore_ascii_case("true") && text("NextContinuationToken").is_empty()
}

/// Removes the folders from a listing, and the objects whose names are not plain. `object_store`
/// would fail the whole listing for one foreign name with `//`, `..` or a control character.
pub(super) fn with_plain_names_only(listing: &str) -> String {
    let objects = retain(listing, "CommonPrefixes", |_| false);
    retain(&objects, "Contents", |object| {
        let key = element(object, "Key").unwrap_or_default();
        let name = key.rsplit('/').next().unwrap_or_default();
        !matches!(name, "" | "." | "..") && name.chars().all(is_plain)
    })
}

/// Removes the elements with a name unless their content is wanted.
fn retain(xml: &str, name: &str, is_wanted: impl Fn(&str) -> bool) -> String {
    let (start, end) = (format!("<{name}>"), format!("</{name}>"));
    let (mut kept, mut rest) = (String::new(), xml);
    while let Some((before, after)) = rest.split_once(&start)
        && let Some((content, after)) = after.split_once(&end)
    {
        kept.push_str(before);
        if is_wanted(content) {
            kept.extend([start.as_str(), content, end.as_str()]);
        }
        rest = after;
    }
    kept + rest
}
