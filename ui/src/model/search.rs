//! Matching of commands in the palette.

/// Returns true when each word of `query` begins a word of `text`, in any case.
#[must_use]
pub fn begins_words(query: &str, text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    let query = query.to_ascii_lowercase();
    let begins = |typed: &str| text.split(' ').any(|word| word.starts_with(typed));
    query.split_whitespace().all(begins)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_matches_only_by_the_beginnings_of_its_words() {
        assert!(begins_words("", "Go to Keys"));
        assert!(begins_words("DARK th", "Use the dark theme"));
        assert!(!begins_words("users", "Turn single-key shortcuts off"));
        assert!(!begins_words("eys", "Go to Keys"));
    }
}
