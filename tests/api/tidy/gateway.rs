//! An API reaches keys and locks only through `gateway`, which checks the caller's permission.

use super::tables::{APIS, BEHIND_THE_GATEWAY};
use super::{SourceFile, TidyViolation, assert_none, is_within, is_word, sources};

/// Returns whether a line of code has a name. A name in a module also counts inside a `{…}` group.
fn names(code: &str, path: &str) -> bool {
    let (module, name) = path.split_once("::").unwrap_or(("", path));
    let mut words = code
        .split('"')
        .step_by(2)
        .flat_map(|part| part.split(|c| !is_word(c)));
    words.any(|word| word == name) && (module.is_empty() || code.contains(&format!("{module}::")))
}

fn violations(source: &SourceFile) -> Vec<TidyViolation> {
    let module = source.server_module().unwrap_or_default();
    let is_api = APIS.iter().any(|api| is_within(&module, api));
    let mut found = Vec::new();
    let mut statement = String::new();
    for (line, code) in source.code().filter(|_| is_api) {
        // An import may span lines.
        statement.push_str(code);
        if statement.starts_with("use ") && !statement.ends_with(';') {
            continue;
        }
        for name in BEHIND_THE_GATEWAY
            .iter()
            .filter(|name| names(&statement, name))
        {
            found.push(source.violation(line, format!("`{name}` is behind the gateway")));
        }
        statement.clear();
    }
    found
}

#[test]
fn no_api_passes_the_gateway() {
    assert_none(&sources().iter().flat_map(violations).collect::<Vec<_>>());
}

#[test]
fn a_planted_way_past_the_gateway_is_found() {
    for (text, expected) in [
        ("fn read(node: &crate::node::Node) {}", 1),
        ("use crate::multi::{\n    Content,\n    Multi,\n};", 1),
        ("edge.attach(other);", 1),
        (
            "let status: NodeStatus = edge.node(Need::Status)?.status(\"Node\");",
            0,
        ),
    ] {
        let (path, text) = ("server/src/http/api/new.rs".into(), text.to_owned());
        assert_eq!(violations(&SourceFile { path, text }).len(), expected);
    }
}
