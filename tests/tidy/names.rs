//! Type names are unique in their crate, so that a search there finds one definition.

use std::collections::BTreeMap;
use std::path::Path;

use super::{assert_none, first_word, sources};

/// Returns the name of the type that a line defines.
fn defined_type(line: &str) -> Option<&str> {
    let mut words = line
        .split_whitespace()
        .skip_while(|word| word.starts_with("pub"));
    let is_definition = match words.next()? {
        "struct" | "enum" | "trait" => true,
        // An indented `type` is an associated type.
        "type" => !line.starts_with(' '),
        _ => false,
    };
    words
        .next()
        .map(first_word)
        .filter(|name| is_definition && !name.is_empty())
}

#[test]
fn no_two_types_share_a_name() {
    let sources = sources();
    let paths = sources.iter().map(|source| source.path.clone());
    let manifests: Vec<_> = paths.filter(|path| path.ends_with("Cargo.toml")).collect();
    let (mut files, mut violations) = (BTreeMap::new(), Vec::new());
    for source in sources.iter().filter(|source| source.is_rust()) {
        let mut folders = source.path.ancestors();
        let package = folders.find(|it| manifests.contains(&it.join("Cargo.toml")));
        for (line, text) in (1..).zip(source.text.lines()) {
            let Some(name) = defined_type(text) else {
                continue;
            };
            // One file may define a type twice, for different features, and so may the code for Windows.
            let first = *files.entry((package, name)).or_insert(&source.path);
            let is_of_windows = |path: &Path| path.to_string_lossy().contains("/windows");
            if *first != source.path && is_of_windows(first) == is_of_windows(&source.path) {
                violations.push(
                    source.violation(line, format!("`{name}` is also in {}", first.display())),
                );
            }
        }
    }
    assert!(files.len() > 500, "only {} types were found", files.len());
    assert_none(&violations);
}
