//! Relative links of the documentation lead to a file of the repository, and their anchors to a
//! heading.

use std::collections::BTreeSet;
use std::path::Path;
use std::{fs, iter};

use super::{SourceFile, assert_none, sources};

/// Returns every Markdown file of the repository.
pub(super) fn pages() -> Vec<SourceFile> {
    let is_markdown = |it: &SourceFile| it.path.extension().is_some_and(|name| name == "md");
    sources().into_iter().filter(is_markdown).collect()
}

/// Returns the numbered lines outside of code blocks.
pub(super) fn prose(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut is_code = false;
    (1..).zip(text.lines()).filter(move |(_, line)| {
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        !is_code && !is_fence
    })
}

/// Returns the targets of the links and pictures in a line.
pub(super) fn targets(line: &str) -> impl Iterator<Item = &str> {
    let kinds = [("](", ')'), ("src=\"", '"'), ("srcset=\"", '"')];
    kinds.into_iter().flat_map(move |(start, end)| {
        let rests = line.split(start).skip(1);
        rests.filter_map(move |rest| rest.split(end).next())
    })
}

/// Returns the anchors that GitHub gives the headings of a page; a repeated heading gets a number.
fn anchors(text: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for (_, line) in prose(text).filter(|(_, line)| line.starts_with('#')) {
        let title = line.trim_start_matches('#').trim().to_lowercase();
        let kept = title
            .chars()
            .filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
        let first: String = kept.map(|c| if c == ' ' { '-' } else { c }).collect();
        let numbered = (1..).map(|number| format!("{first}-{number}"));
        let free = iter::once(first.clone())
            .chain(numbered)
            .find(|anchor| !anchors.contains(anchor));
        anchors.extend(free);
    }
    anchors
}

/// Returns whether a link on the page at this path of the repository works.
pub(super) fn exists(page: &Path, target: &str) -> bool {
    let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
    let path = match file {
        "" => page.to_owned(),
        file => page.with_file_name(file),
    };
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path);
    match anchor {
        "" => path.exists(),
        anchor => fs::read_to_string(path).is_ok_and(|text| anchors(&text).contains(anchor)),
    }
}

#[test]
fn links_of_the_documentation_lead_to_files_and_headings() {
    let mut violations = Vec::new();
    for page in pages() {
        for (line, text) in prose(&page.text) {
            let relative = targets(text).filter(|target| !target.contains("://"));
            for target in relative.filter(|target| !exists(&page.path, target)) {
                violations.push(page.violation(line, format!("`{target}` does not exist")));
            }
        }
    }
    assert_none(&violations);
}

#[test]
fn the_reader_of_links_sees_pictures_and_repeated_headings() {
    let line = r#"[a](b.md#c), <img src="d.png">, [`e`](#f)"#;
    let found: Vec<_> = targets(line).collect();
    assert_eq!(found, ["b.md#c", "#f", "d.png"]);
    let page = "# `GET /a/{b}`\n```sh\n# no heading\n```\n## Two words\n## Two words\n";
    let found: Vec<_> = anchors(page).into_iter().collect();
    assert_eq!(found, ["get-ab", "two-words", "two-words-1"]);
}
