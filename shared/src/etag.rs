//! The revision in an entity tag, as nodes send it and as proxies rewrite it.

/// What Apache and Caddy append to an entity tag when they compress the response.
const SUFFIXES: [&str; 4] = ["-gzip", "-br", "-deflate", "-zstd"];

/// Returns the revision in an entity tag. A weak tag counts too: nginx weakens the tags of
/// compressed responses.
#[must_use]
pub fn revision(tag: &str) -> Option<u64> {
    let tag = without_suffix(tag.strip_prefix("W/").unwrap_or(tag));
    let unquoted = tag
        .strip_prefix('"')
        .and_then(|rest| rest.strip_suffix('"'));
    let digits = without_suffix(unquoted.unwrap_or(tag));
    let is_number = digits.bytes().all(|byte| byte.is_ascii_digit());
    digits.parse().ok().filter(|_| is_number)
}

fn without_suffix(tag: &str) -> &str {
    let cut = SUFFIXES.iter().find_map(|suffix| tag.strip_suffix(suffix));
    cut.unwrap_or(tag)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_keeps_its_revision_through_a_proxy() {
        for tag in ["\"25\"", "25", "W/\"25\"", "\"25-gzip\"", "W/\"25\"-br"] {
            assert_eq!(revision(tag), Some(25), "{tag}");
        }
        for tag in ["", "\"\"", "\"+25\"", "\"25", "\"2-5\"", "*"] {
            assert_eq!(revision(tag), None, "{tag}");
        }
    }
}
