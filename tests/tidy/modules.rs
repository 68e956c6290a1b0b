//! Every Rust file is part of a crate. The tests of a file that no `mod` line names never run.

use std::path::{Path, PathBuf};

use super::{SourceFile, assert_none, sources};

/// Folders in which every file is the root of its own program.
const PROGRAMS: [&str; 3] = ["client/examples", "server/examples", "tests/fuzz/targets"];
const ROOTS: [&str; 3] = ["main.rs", "lib.rs", "build.rs"];

/// Returns a file's module name and the files that may declare it; `None` for a crate's root.
fn declared_in(file: &Path) -> Option<(String, [PathBuf; 4])> {
    if ROOTS.iter().any(|root| file.ends_with(root))
        || PROGRAMS.iter().any(|folder| file.starts_with(folder))
    {
        return None;
    }
    let module = match file.ends_with("mod.rs") {
        true => file.parent()?.to_owned(),
        false => file.with_extension(""),
    };
    let folder = module.parent()?;
    let [one, two, three] = ["mod.rs", "main.rs", "lib.rs"].map(|name| folder.join(name));
    let name = module.file_name()?.to_string_lossy().into_owned();
    Some((name, [one, two, three, folder.with_extension("rs")]))
}

fn has_line(source: &SourceFile, end: &str) -> bool {
    let mut lines = source.text.lines().map(super::without_comment);
    lines.any(|line| line.ends_with(end))
}

#[test]
fn every_rust_file_is_named_by_its_parent_module() {
    let sources = sources();
    let mut violations = Vec::new();
    for source in sources.iter().filter(|source| source.is_rust()) {
        let Some((name, parents)) = declared_in(&source.path) else {
            continue;
        };
        let (by_name, by_path) = (format!("mod {name};"), format!("#[path = \"{name}.rs\"]"));
        let declares = |other: &SourceFile| {
            (parents.contains(&other.path) && has_line(other, &by_name))
                || (other.path.parent() == source.path.parent() && has_line(other, &by_path))
        };
        if !sources.iter().any(declares) {
            violations.push(source.violation(1, format!("no parent module has `mod {name};`")));
        }
    }
    assert_none(&violations);
}
