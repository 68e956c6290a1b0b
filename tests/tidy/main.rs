//! Repository conventions that the compiler cannot check. A violation names the file, the line and
//! the rule.
//!
//! `tables.rs` has the layers inside each crate of the server. Test modules are exempt.

#![cfg(target_os = "linux")]

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use tables::{BY_SYSTEM, FORBIDDEN, LINUX_ONLY, MODULES, OWNED_CRATES};

mod dockerfile;
mod flags;
mod gateway;
mod links;
mod manual;
mod modules;
mod names;
mod releases;
mod tables;
mod test_modules;

/// Maximum lines per file, excluding tests.
const LINES: usize = 500;

struct TidyViolation {
    file: PathBuf,
    line: usize,
    rule: String,
}

/// A text file, with its path relative to the repository root.
struct SourceFile {
    path: PathBuf,
    text: String,
}

impl SourceFile {
    /// Returns the numbered lines outside test modules, without comments.
    fn code(&self) -> impl Iterator<Item = (usize, &str)> {
        let lines = test_modules::without(&self.text).into_iter();
        lines.map(|(number, line)| (number, without_comment(line)))
    }

    fn is_rust(&self) -> bool {
        self.path
            .extension()
            .is_some_and(|extension| extension == "rs")
    }

    fn violation(&self, line: usize, rule: impl Into<String>) -> TidyViolation {
        TidyViolation {
            file: self.path.clone(),
            line,
            rule: rule.into(),
        }
    }

    /// Returns the path below a server crate's `src` without the extension, such as `node/error`.
    /// The crates `state` and `commands` have no layers, and each counts as one module.
    fn server_module(&self) -> Option<String> {
        let path = self.path.to_str()?.strip_prefix("server/")?;
        let inside = match path.split_once("src/")? {
            ("histogram/", _) => return None,
            (folder @ ("state/" | "commands/"), inside) => Path::new(folder).join(inside),
            (_, inside) => inside.into(),
        };
        let inside = inside.with_extension("");
        let is_test = inside.iter().any(|part| part == "tests");
        (self.is_rust() && !is_test).then(|| inside.to_string_lossy().into_owned())
    }
}

fn without_comment(line: &str) -> &str {
    let trimmed = line.trim_start();
    if trimmed.starts_with("//") {
        return "";
    }
    line.split_once(" // ").map_or(line, |(code, _)| code)
}

/// Returns all hand-written text files, sorted.
fn sources() -> Vec<SourceFile> {
    const SKIPPED: [&str; 5] = ["target", "node_modules", "dist", "data", "transcripts"];
    let root = Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .expect("the repository");
    let mut sources = Vec::new();
    let mut folders = vec![root.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).expect("a readable folder").flatten() {
            let path = entry.path();
            let name = entry.file_name().to_string_lossy().into_owned();
            let hidden = name.starts_with('.') && name != ".ci" && name != ".cargo";
            if hidden || SKIPPED.contains(&name.as_str()) {
                continue;
            }
            if path.is_dir() {
                folders.push(path);
            } else if let Some(source) = read_source(root, &path) {
                sources.push(source);
            }
        }
    }
    sources.sort_by(|a, b| a.path.cmp(&b.path));
    assert!(
        sources.len() > 20,
        "only {} files below {}",
        sources.len(),
        root.display()
    );
    sources
}

fn read_source(root: &Path, path: &Path) -> Option<SourceFile> {
    const EXTENSIONS: &str = "css example html js json md mjs py rs service sh toml yaml yml";
    let written = path
        .extension()
        .is_none_or(|extension| EXTENSIONS.split(' ').any(|known| extension == known));
    // Binary files without an extension are skipped here, because they are not UTF-8.
    let text = fs::read_to_string(path).ok().filter(|_| written)?;
    let path = path.strip_prefix(root).ok()?.to_owned();
    Some(SourceFile { path, text })
}

/// Returns whether a file such as `node/error` is `owner` or below it.
fn is_within(module: &str, owner: &str) -> bool {
    module
        .strip_prefix(owner)
        .is_some_and(|rest| !rest.starts_with(is_word))
}

fn assert_none(violations: &[TidyViolation]) {
    let mut report = String::new();
    for violation in violations {
        let TidyViolation { file, line, rule } = violation;
        writeln!(report, "{}:{line}: {rule}", file.display()).expect("a writable string");
    }
    assert!(
        violations.is_empty(),
        "{} violations\n{report}",
        violations.len()
    );
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// Returns the text after each occurrence of `start` that begins a path.
fn after_paths<'a>(line: &'a str, start: &'a str) -> impl Iterator<Item = &'a str> {
    line.match_indices(start).filter_map(move |(at, _)| {
        let before = line[..at].chars().next_back();
        let begins = !before.is_some_and(|c| is_word(c) || c == ':');
        begins.then(|| &line[at + start.len()..])
    })
}

fn first_word(text: &str) -> &str {
    text.split(|c| !is_word(c)).next().unwrap_or_default()
}

/// Returns the first segment of each path in a `{…}` group, ignoring nested groups.
fn words_of_group(group: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut depth = 0;
    let mut word = String::new();
    let mut done = false;
    for c in group.chars() {
        match c {
            '{' => depth += 1,
            '}' => depth -= 1,
            ',' if depth == 1 => done = false,
            c if depth == 1 && !done && is_word(c) => word.push(c),
            c if depth == 1 && !word.is_empty() && !c.is_whitespace() => done = true,
            _ => {}
        }
        let ended = depth == 0 || done || c == ',';
        if ended && !word.is_empty() {
            words.push(std::mem::take(&mut word));
        }
        if depth == 0 {
            break;
        }
    }
    words
}

/// Returns the top-level modules of its crate that a file refers to, with line numbers.
fn named_modules(source: &SourceFile, module: &str) -> Vec<(usize, String)> {
    let depth = module.split('/').filter(|part| *part != "mod").count();
    let to_root = "super::".repeat(depth);
    let lines: Vec<_> = source.code().collect();
    let mut named = Vec::new();
    for (index, (number, line)) in lines.iter().enumerate() {
        for start in ["crate::", to_root.as_str()] {
            for rest in after_paths(line, start) {
                if rest.starts_with('{') {
                    let more = lines[index + 1..].iter().map(|(_, line)| *line);
                    let group: String = std::iter::once(rest).chain(more.take(60)).collect();
                    named.extend(
                        words_of_group(&group)
                            .into_iter()
                            .map(|word| (*number, word)),
                    );
                } else {
                    named.push((*number, first_word(rest).to_owned()));
                }
            }
        }
    }
    named
}

#[test]
fn modules_of_the_server_use_only_what_the_table_allows() {
    let mut violations = Vec::new();
    for source in sources() {
        let Some(module) = source.server_module() else {
            continue;
        };
        let top = first_word(&module);
        if matches!(top, "state" | "commands") {
            continue;
        }
        let rows = MODULES.iter().filter(|(name, _)| is_within(&module, name));
        let row = rows.max_by_key(|(name, _)| name.len());
        let allowed = row.map_or(&[][..], |(_, allowed)| allowed);
        for (line, used) in named_modules(&source, &module) {
            if used != top && !allowed.contains(&used.as_str()) {
                let rule = format!("`{module}` must not depend on `{used}`");
                violations.push(source.violation(line, rule));
            }
        }
    }
    assert_none(&violations);
}

#[test]
fn foreign_crates_stay_with_their_owners() {
    let mut violations = Vec::new();
    for source in sources() {
        let Some(module) = source.server_module() else {
            continue;
        };
        let owns = |owner: &&str| is_within(&module, owner);
        for (line, code) in source.code() {
            for (name, owners) in OWNED_CRATES {
                let used = after_paths(code, name).any(|rest| rest.starts_with("::"));
                if used && !owners.iter().any(owns) {
                    let rule = format!("`{name}` may only be used in {owners:?}");
                    violations.push(source.violation(line, rule));
                }
            }
        }
    }
    assert_none(&violations);
}

#[test]
fn the_state_machine_is_the_same_function_on_every_node() {
    let mut violations = Vec::new();
    for source in sources() {
        let Some(module) = source.server_module() else {
            continue;
        };
        for (owner, names) in FORBIDDEN
            .iter()
            .filter(|(owner, _)| first_word(&module) == *owner)
        {
            for (line, code) in source.code() {
                for name in code
                    .split(|c| !is_word(c))
                    .filter(|word| names.contains(word))
                {
                    let rule = format!("`{owner}` must not use `{name}`");
                    violations.push(source.violation(line, rule));
                }
            }
        }
    }
    assert_none(&violations);
}

/// Cargo refuses cycles. These dependencies would be none, but a crate's `lib.rs` forbids them.
#[test]
fn no_crate_depends_on_what_it_must_not_know() {
    for (package, forbidden) in [
        ("conclave-state", &["conclave-base", "tokio"][..]),
        ("conclave-core", &["axum", "clap", "h2", "hyper", "rustls"]),
        ("conclave-commands", &["conclave-api", "conclave-core"]),
    ] {
        let mut tree = std::process::Command::new(env!("CARGO"));
        tree.args([
            "tree",
            "--locked",
            "--edges=normal",
            "--prefix=none",
            "--package",
            package,
        ]);
        let output = tree.output().unwrap();
        assert!(output.status.success(), "{output:?}");
        for line in String::from_utf8(output.stdout).unwrap().lines() {
            let (name, _) = line.split_once(' ').unwrap();
            assert!(!forbidden.contains(&name), "{package} depends on {name}");
        }
    }
}

#[test]
fn only_the_platform_module_needs_linux() {
    let mut violations = Vec::new();
    for source in sources() {
        if source
            .server_module()
            .is_none_or(|module| is_within(&module, "platform"))
        {
            continue;
        }
        for (line, code) in source.code() {
            let may_differ = source
                .server_module()
                .is_some_and(|module| BY_SYSTEM.iter().any(|it| is_within(&module, it)));
            if !may_differ && (code.contains("(unix)") || code.contains("(windows)")) {
                violations
                    .push(source.violation(line, "code for one system belongs in `platform`"));
            }
            for name in LINUX_ONLY.iter().filter(|name| code.contains(*name)) {
                let rule = format!("`{name}` may only be used in `platform`");
                violations.push(source.violation(line, rule));
            }
        }
    }
    assert_none(&violations);
}

#[test]
fn the_wire_contract_knows_no_consensus_library() {
    let mut violations = Vec::new();
    for source in sources()
        .iter()
        .filter(|source| source.path.starts_with("shared"))
    {
        for (line, text) in (1..).zip(source.text.lines()) {
            if text.contains("openraft") {
                violations.push(source.violation(line, "`openraft` in the wire contract"));
            }
        }
    }
    assert_none(&violations);
}

#[test]
fn files_open_with_what_they_own_and_are_short() {
    let mut violations = Vec::new();
    for source in sources().iter().filter(|source| source.is_rust()) {
        if !source.text.starts_with("//!") {
            violations.push(source.violation(1, "the file must start with a `//!` summary"));
        }
        let lines = source.code().count();
        let is_tests = source.path.ends_with("tests.rs");
        if lines > LINES && !is_tests {
            let rule = format!("{lines} lines outside the tests; at most {LINES}");
            violations.push(source.violation(lines, rule));
        }
    }
    assert_none(&violations);
}

#[test]
fn nothing_is_left_for_later_and_no_test_is_switched_off() {
    // The words are split, so that this file does not break its own rule.
    let ignore = concat!("#[", "ignore");
    let unfinished = [
        concat!("to", "do!("),
        concat!("un", "implemented!("),
        ignore,
    ];
    let mut violations = Vec::new();
    for source in sources().iter().filter(|source| source.is_rust()) {
        for (line, text) in (1..).zip(source.text.lines()) {
            // Only `tests/faults` has commands that run its ignored tests, and a reason names them.
            if source.path.starts_with("tests/faults") && text.contains(&format!("{ignore} = ")) {
                continue;
            }
            for word in unfinished.iter().filter(|word| text.contains(*word)) {
                violations.push(source.violation(line, format!("`{word}`")));
            }
        }
    }
    assert_none(&violations);
}

#[test]
fn tests_wait_on_conditions_and_on_nothing_else() {
    let sleep = concat!("sl", "eep(");
    let mut violations = Vec::new();
    for source in sources().iter().filter(|source| {
        // Python has no `wait_for` of the harness, so its checks bring their own.
        let is_python = source.path.extension().is_some_and(|it| it == "py");
        !is_python
            && (source.path.starts_with("tests/faults") || source.path.starts_with("tests/quick"))
    }) {
        for (line, text) in (1..).zip(source.text.lines()) {
            if text.contains(sleep) {
                violations.push(source.violation(line, "a sleep; use `wait_for`"));
            }
        }
    }
    assert_none(&violations);
}

#[test]
fn the_reader_of_paths_sees_groups_and_parents() {
    let source = |text: &str| SourceFile {
        path: "server/src/a/b.rs".into(),
        text: text.to_owned(),
    };
    let text = "use crate::{\n    node::{Node, state},\n    state::Key, raft,\n};\n\
                // crate::http\nlet x = super::super::storage::Wal;\n\
                #[cfg(test)]\nmod tests {\n    crate::app\n}\ncrate::util";
    let named = named_modules(&source(text), "a/b");
    let names: Vec<_> = named
        .iter()
        .map(|(line, name)| (*line, name.as_str()))
        .collect();
    assert_eq!(
        names,
        [
            (1, "node"),
            (1, "state"),
            (1, "raft"),
            (6, "storage"),
            (11, "util")
        ]
    );
}
