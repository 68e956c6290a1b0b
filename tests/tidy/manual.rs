//! Every page can be found, alerts lead to existing sections, and the guides stay short.
//!
//! The limits are in `guides.txt`, and the sections that released alerts name in `alert-pages.txt`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use super::links::{exists, pages, prose, targets};
use super::{SourceFile, assert_none, read_source};

const SUMMARY: &str = "docs/SUMMARY.md";
/// The only page of the site that links to the pages for developers, which the site does not have.
const DEVELOPERS: &str = "docs/developers.md";
const GUIDES: &str = "tests/tidy/guides.txt";
/// The parts of the navigation that hold guides.
const GUIDE_PARTS: [&str; 4] = ["Start", "Use", "Deploy", "Operate"];
/// The part of the navigation with the changelog and the measurements.
const PROJECT_PART: &str = "The project";

fn root() -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    root.canonicalize().expect("the repository")
}

fn read(file: &str) -> SourceFile {
    let text = fs::read_to_string(root().join(file)).expect(file);
    let path = file.into();
    SourceFile { path, text }
}

/// Returns the numbered lines of a list, without its comments.
fn entries(list: &SourceFile) -> impl Iterator<Item = (usize, &str)> {
    let lines = (1..).zip(list.text.lines());
    lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}

/// Returns the path in the repository that a link leads to. Another test reports broken links.
fn linked_path(page: &Path, target: &str) -> Option<PathBuf> {
    let file = target.split('#').next().filter(|it| !it.is_empty())?;
    let path = root().join(page).with_file_name(file).canonicalize().ok()?;
    Some(path.strip_prefix(root()).ok()?.to_owned())
}

/// Returns the pages of the navigation, each with the title of its part.
fn navigation() -> BTreeMap<PathBuf, String> {
    let summary = read(SUMMARY);
    let (mut part, mut listed) = ("", BTreeMap::new());
    for line in summary.text.lines() {
        part = line.strip_prefix("# ").unwrap_or(part);
        for page in targets(line).filter_map(|it| linked_path(&summary.path, it)) {
            listed.insert(page, part.to_owned());
        }
    }
    listed
}

/// Returns the pages for users: the README, the guides and the reference.
pub(super) fn user_pages() -> BTreeSet<PathBuf> {
    let mut pages = navigation();
    pages.retain(|_, part| part.as_str() != PROJECT_PART);
    pages.into_keys().collect()
}

/// Counts the words outside code blocks, also those of tables and headings.
fn words(page: &str) -> usize {
    let words = prose(page).flat_map(|(_, line)| line.split([' ', '|']));
    words
        .filter(|it| it.contains(char::is_alphanumeric))
        .count()
}

#[test]
fn the_navigation_or_the_page_for_developers_lists_every_page() {
    let developers = read(DEVELOPERS);
    let links = prose(&developers.text).flat_map(|(_, line)| targets(line));
    let mut listed: BTreeSet<PathBuf> = navigation().into_keys().collect();
    listed.extend(links.filter_map(|it| linked_path(&developers.path, it)));
    listed.insert(SUMMARY.into());
    let mut violations = Vec::new();
    for page in pages().iter().filter(|it| it.path.starts_with("docs")) {
        if !listed.contains(&page.path) {
            let rule = format!("add the page to {SUMMARY} or to {DEVELOPERS}");
            violations.push(page.violation(1, rule));
        }
    }
    assert_none(&violations);
}

/// The site has no listings of folders, and only the pages of its navigation.
#[test]
fn pages_of_the_site_link_only_to_what_the_site_can_show() {
    let listed = navigation();
    let mut violations = Vec::new();
    for page in pages().iter().filter(|it| listed.contains_key(&it.path)) {
        let may_leave = page.path == Path::new(DEVELOPERS);
        for (line, text) in prose(&page.text) {
            for path in targets(text).filter_map(|it| linked_path(&page.path, it)) {
                let is_page = path.extension().is_some_and(|it| it == "md");
                let name = path.display();
                if root().join(&path).is_dir() {
                    violations.push(page.violation(line, format!("link to a file in `{name}`")));
                } else if is_page && !listed.contains_key(&path) && !may_leave {
                    let rule = format!("the site lacks `{name}`: link to {DEVELOPERS} instead");
                    violations.push(page.violation(line, rule));
                }
            }
        }
    }
    assert_none(&violations);
}

#[test]
fn every_alert_names_a_section_that_exists() {
    let rules = read("packaging/alerts.yml");
    let page_of =
        |(line, text): (usize, &str)| Some((line, text.trim().strip_prefix("page: ")?.to_owned()));
    let named = Vec::from_iter(entries(&rules).filter_map(page_of));
    assert_eq!(named.len(), rules.text.matches("- alert:").count());
    let mut violations = Vec::new();
    for (line, page) in named {
        if !exists(Path::new("README.md"), &page) {
            violations.push(rules.violation(line, format!("`{page}` does not exist")));
        }
    }
    assert_none(&violations);
}

#[test]
fn the_sections_that_released_alerts_name_still_exist() {
    let list = read("tests/tidy/alert-pages.txt");
    let mut violations = Vec::new();
    for (line, page) in entries(&list) {
        if !exists(Path::new("README.md"), page) {
            violations.push(list.violation(line, format!("keep the heading of `{page}`")));
        }
    }
    assert_none(&violations);
}

#[test]
fn guides_stay_within_their_limits() {
    let list = read(GUIDES);
    let mut guides = navigation();
    guides.retain(|_, part| GUIDE_PARTS.contains(&part.as_str()));
    let mut sizes = BTreeMap::new();
    for path in guides.keys() {
        let page = read_source(&root(), &root().join(path)).expect("a readable page");
        sizes.insert(path.display().to_string(), words(&page.text));
    }
    sizes.insert("total".to_owned(), sizes.values().sum());

    let (mut limited, mut violations) = (BTreeSet::new(), Vec::new());
    for (line, entry) in entries(&list) {
        let (name, limit) = entry.split_once(' ').expect("a page and its limit");
        let limit: usize = limit.trim().parse().expect("a number of words");
        limited.insert(name);
        let rule = match sizes.get(name) {
            None => format!("`{name}` is not a guide"),
            Some(size) if *size > limit => {
                format!("`{name}` has {size} words: cut a topic, or move it to the reference")
            }
            Some(_) => continue,
        };
        violations.push(list.violation(line, rule));
    }
    for (name, size) in sizes.iter().filter(|it| !limited.contains(it.0.as_str())) {
        violations.push(list.violation(1, format!("add a limit for `{name}` ({size} words)")));
    }
    assert_none(&violations);
}

#[test]
fn words_are_counted_in_tables_but_not_in_code_blocks() {
    let page = "# One\n```sh\nnot counted\n```\n|two|[three `4`](a.md)|\n|---|---|\n- five\n";
    assert_eq!(words(page), 5);
}
