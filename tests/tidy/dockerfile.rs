//! The Dockerfile describes the same image as `packaging/Containerfile`, and `.dockerignore` leaves
//! it the files that it needs. CI has no container engine, so these tests read the files.

use std::path::{Path, PathBuf};

use super::{assert_none, sources};

const DOCKERFILE: &str = include_str!("../../Dockerfile");
const CONTAINERFILE: &str = include_str!("../../packaging/Containerfile");
const DOCKERIGNORE: &str = include_str!("../../.dockerignore");
const WORKSPACE: &str = include_str!("../../Cargo.toml");
/// The folder of the Dockerfile's first stage that is the Containerfile's build context.
const IMAGE_FILES: &str = "/src/target/package/image/";

/// Returns the instructions of the last stage. It omits the stage and the mode of a `COPY`, because
/// the Dockerfile sets the modes in its first stage.
fn last_stage(recipe: &str) -> Vec<String> {
    let (_, stage) = recipe.rsplit_once("\nFROM ").expect("a stage");
    let lines = stage.lines().skip(1);
    lines
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .map(|line| {
            let words = line
                .split(' ')
                .filter(|word| !word.starts_with("--from=") && !word.starts_with("--chmod="));
            Vec::from_iter(words).join(" ").replace(IMAGE_FILES, "")
        })
        .collect()
}

/// Returns the files and folders of the Dockerfile's build context.
fn context_paths() -> impl Iterator<Item = &'static str> {
    DOCKERIGNORE.lines().filter_map(|it| it.strip_prefix('!'))
}

fn is_in_context(path: &Path) -> bool {
    context_paths().any(|listed| path.starts_with(listed))
}

/// Returns the file that a line of `source` embeds.
fn embedded_file(source: &Path, line: &str) -> Option<PathBuf> {
    let macros = ["include_str!(\"", "include_bytes!(\""];
    let (_, rest) = macros.iter().find_map(|start| line.split_once(start))?;
    let mut path = source.parent()?.to_owned();
    for part in rest.split_once('"')?.0.split('/') {
        if part == ".." {
            path.pop();
        } else {
            path.push(part);
        }
    }
    Some(path)
}

#[test]
fn the_dockerfile_and_the_containerfile_describe_the_same_image() {
    assert!(DOCKERFILE.contains("\nARG BASE_IMAGE=scratch\n"));
    assert!(CONTAINERFILE.contains("\nFROM scratch\n"));
    assert_eq!(last_stage(DOCKERFILE), last_stage(CONTAINERFILE));
    assert!(
        !CONTAINERFILE.contains("\\\n"),
        "scripts read the Containerfile by line, so an instruction must be one line"
    );
}

#[test]
fn the_build_context_lists_only_existing_paths() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    for path in context_paths() {
        assert!(root.join(path).exists(), ".dockerignore lists {path}");
    }
}

#[test]
fn the_build_context_has_every_member_of_the_workspace() {
    let (_, rest) = WORKSPACE.split_once("\nmembers = [").unwrap();
    let (members, _) = rest.split_once(']').unwrap();
    for member in members.split('"').skip(1).step_by(2) {
        assert!(
            is_in_context(&Path::new(member).join("Cargo.toml")),
            "add `!{member}/Cargo.toml` to .dockerignore"
        );
    }
}

#[test]
fn the_build_context_has_every_embedded_file() {
    let mut violations = Vec::new();
    for source in sources() {
        if !source.is_rust() || source.path.ends_with("tests.rs") || !is_in_context(&source.path) {
            continue;
        }
        for (line, code) in source.code() {
            if let Some(file) = embedded_file(&source.path, code).filter(|it| !is_in_context(it)) {
                let rule = format!("add `!{}` to .dockerignore", file.display());
                violations.push(source.violation(line, rule));
            }
        }
    }
    assert_none(&violations);
}
