//! Collects the licences of everything that is compiled into the program: the crates of the server
//! and of the dashboard, and the fonts.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::dashboard::PACKAGE;
use crate::process::output_of;
use crate::tools::WASM;
use crate::workspace::Workspace;

pub(super) const FILE: &str = "THIRD-PARTY-LICENSES";
/// How the names of licence files begin, in upper case.
const LICENCE_FILES: [&str; 4] = ["LICENSE", "LICENCE", "COPYING", "NOTICE"];
/// Licences of C code that a crate keeps below its top folder.
const BUNDLED: [&str; 1] = ["mimalloc/LICENSE"];

/// Returns a list of the crates with their licences, followed by each distinct licence text.
///
/// # Errors
///
/// When cargo fails, or a crate's source cannot be read.
pub(super) fn text(workspace: &Workspace, target: &str) -> Result<String> {
    let mut crates = dependencies(workspace, "conclave-server", target)?;
    crates.extend(dependencies(workspace, PACKAGE, WASM)?);
    let metadata = workspace.cargo(&["metadata", "--locked", "--format-version", "1"]);
    let metadata = output_of(metadata).context("cargo metadata failed")?;
    let mut page = String::from(
        "Conclave contains these crates. Their source is at https://crates.io/crates/NAME/VERSION.\n\n",
    );
    let mut texts: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (name, licence) in crates {
        writeln!(page, "{name}: {licence}")?;
        let folder = source_of(&metadata, &name).with_context(|| format!("no source of {name}"))?;
        for file in licence_files(&folder)? {
            let text = fs::read(&file).with_context(|| file.display().to_string())?;
            let text = String::from_utf8_lossy(&text).trim().to_owned();
            texts.entry(text).or_default().push(name.clone());
        }
    }
    for font in ["instrument-sans", "red-hat-mono"] {
        let file = workspace
            .root()
            .join(format!("assets/fonts/{font}-OFL.txt"));
        let text = fs::read_to_string(&file).with_context(|| file.display().to_string())?;
        texts.entry(text).or_default().push(format!("font {font}"));
    }
    for (text, users) in texts {
        write!(
            page,
            "\n{}\n{}\n\n{text}\n",
            "=".repeat(78),
            users.join(", ")
        )?;
    }
    Ok(page)
}

/// Returns the crates from crates.io that a package links, as (`name version`, licence).
fn dependencies(
    workspace: &Workspace,
    package: &str,
    target: &str,
) -> Result<BTreeSet<(String, String)>> {
    let mut tree = workspace.cargo(&["tree", "--locked", "--edges", "normal,no-proc-macro"]);
    tree.args(["--prefix", "none", "--format", "{p}|{l}"])
        .args(["--package", package, "--target", target]);
    let tree = output_of(tree).context("cargo tree failed")?;
    let crates = tree.lines().filter_map(|line| {
        let (name, licence) = line.trim_end_matches(" (*)").split_once('|')?;
        // A crate of this repository is followed by its path in brackets.
        (!name.contains('(')).then(|| (name.replacen(" v", " ", 1), licence.to_owned()))
    });
    Ok(crates.collect())
}

/// Finds a crate's folder in the output of `cargo metadata`.
fn source_of(metadata: &str, name: &str) -> Option<PathBuf> {
    let end = format!("/{}/Cargo.toml", name.replace(' ', "-"));
    let fields = metadata.split(r#""manifest_path":""#);
    let mut manifests = fields.filter_map(|rest| rest.split('"').next());
    let manifest = manifests.find(|path| path.ends_with(&end))?;
    Path::new(manifest).parent().map(Path::to_owned)
}

fn licence_files(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::from(BUNDLED.map(|file| folder.join(file)));
    for entry in fs::read_dir(folder).with_context(|| folder.display().to_string())? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().to_uppercase();
        if LICENCE_FILES.iter().any(|start| name.starts_with(start)) {
            files.push(entry.path());
        }
    }
    files.retain(|file| file.is_file());
    Ok(files)
}
