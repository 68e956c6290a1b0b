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
        let (path, text) = ("server/api/src/http/api/new.rs".into(), text.to_owned());
        assert_eq!(violations(&SourceFile { path, text }).len(), expected);
    }
}

/// A handle's methods are its permissions only while the node inside it stays private.
#[test]
fn the_gateway_gives_out_no_whole_node() {
    let sources = sources();
    let mut found = Vec::new();
    for source in sources
        .iter()
        .filter(|it| it.path.starts_with("server/api/src/gateway"))
    {
        let mut is_exported = false;
        for (line, code) in source.code() {
            // The last visibility counts: a tuple struct's field follows that of the struct.
            if let Some((_, rest)) = code.rsplit_once("pub") {
                is_exported = !rest.starts_with("(super)");
            }
            let is_parameter = code.contains("fn attach(") || code.contains("fn set_multi(");
            let has_node = names(code, "Node") || names(code, "Multi");
            if names(code, "Deref") || (is_exported && has_node && !is_parameter) {
                found.push(source.violation(line, "the node must stay inside the gateway"));
            }
            is_exported &= !code.ends_with(['{', ';', '}']);
        }
    }
    assert_none(&found);
}
