//! A digest of everything that the dashboard is built from. It is stored with each build.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};

use crate::{
    dashboard::{PACKAGE, PROFILE},
    tools,
    workspace::Workspace,
};

const SOURCES: [&str; 7] = [
    "ui",
    "shared",
    "assets",
    "Trunk.toml",
    ".cargo/config.toml",
    "tests/tools/xtask/compress.mjs",
    "tests/tools/xtask/reorder.mjs",
];

/// Returns the digest of the present sources, dependencies, profile and tools. It uses FNV-1a, which
/// is stable across Rust versions.
///
/// # Errors
///
/// When a source cannot be read.
pub(crate) fn of_sources(workspace: &Workspace) -> Result<String> {
    let read = |name: &'static str| fs::read_to_string(workspace.root().join(name)).context(name);
    let (lock, manifest) = (read("Cargo.lock")?, read("Cargo.toml")?);
    let header = format!("[profile.{PROFILE}]");
    let profile = manifest.split("\n\n").filter(|it| it.contains(&header));
    let settings = profile.chain([tools::TRUNK, tools::BINARYEN]);
    let mut inputs: Vec<u8> = settings.flat_map(str::bytes).collect();
    inputs.extend(
        dependencies(&lock, PACKAGE)
            .into_iter()
            .flat_map(String::into_bytes),
    );
    for source in SOURCES {
        for (name, path) in files_below(workspace.root(), Path::new(source))? {
            if !name.ends_with(".md") {
                inputs.extend(name.bytes());
                inputs.extend(fs::read(&path).context(name)?);
            }
        }
    }
    let digest = inputs.iter().fold(0xcbf2_9ce4_8422_2325, |digest, byte| {
        (digest ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    });
    Ok(format!("{digest:016x}\n"))
}

/// Returns `NAME VERSION` of a package and of all that it depends on in `Cargo.lock`. The server's
/// other dependencies must not ask for a new dashboard: each build adds 0.7 MB to the repository.
fn dependencies(lock: &str, package: &str) -> BTreeSet<String> {
    let (mut found, mut wanted) = (BTreeSet::new(), vec![package]);
    while let Some(next) = wanted.pop() {
        for entry in lock.split("[[package]]").skip(1) {
            let id = quoted(entry).take(2).collect::<Vec<_>>().join(" ");
            let is_wanted = id == next || quoted(entry).next() == Some(next);
            if is_wanted && found.insert(id) {
                let (_, list) = entry.split_once("dependencies = [").unwrap_or_default();
                wanted.extend(quoted(list));
            }
        }
    }
    found
}

fn quoted(text: &str) -> impl Iterator<Item = &str> {
    text.split('"').skip(1).step_by(2)
}

/// Returns the files at or below a path, keyed by name relative to `root`.
/// Skips hidden files, build output and screenshots.
pub(crate) fn files_below(root: &Path, path: &Path) -> Result<BTreeMap<String, PathBuf>> {
    let full = root.join(path);
    let mut files = BTreeMap::new();
    if full.is_file() {
        files.insert(path.to_string_lossy().into_owned(), full);
        return Ok(files);
    }
    for entry in fs::read_dir(&full).with_context(|| full.display().to_string())? {
        let name = entry
            .with_context(|| full.display().to_string())?
            .file_name();
        let is_product = name == "dist" || name == "target" || name == "screenshots";
        if !is_product && !name.to_string_lossy().starts_with('.') {
            files.extend(files_below(root, &path.join(name))?);
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_dependencies_of_the_dashboard_count() {
        let found = dependencies(include_str!("../../../../Cargo.lock"), PACKAGE);
        let has = |name| found.iter().any(|id| id.starts_with(name));
        assert!(has("leptos 0.") && has("reactive_graph 0."), "{found:?}");
        assert!(!has("openraft "), "{found:?}");
    }
}
