//! Finds the links in Markdown and HTML, and converts between links and paths. It reads no files.

use std::{
    iter,
    ops::Range,
    path::{Path, PathBuf},
};

/// What stands before and after a link's target in Markdown.
const DELIMITERS: [(&str, [char; 2]); 3] = [
    ("](", [')', '#']),
    (" src=\"", ['"', '#']),
    (" srcset=\"", ['"', '#']),
];

/// Returns where the paths of a page's relative links are, in order and without their anchors.
pub(super) fn paths_in_markdown(text: &str) -> Vec<Range<usize>> {
    let mut paths = Vec::new();
    let (mut offset, mut is_code) = (0, false);
    for line in text.split_inclusive('\n') {
        is_code ^= line.trim_start().starts_with("```");
        for (before, after) in DELIMITERS.into_iter().filter(|_| !is_code) {
            for (at, _) in line.match_indices(before) {
                let start = at + before.len();
                let length = line[start..].find(after).unwrap_or(0);
                paths.push(offset + start..offset + start + length);
            }
        }
        offset += line.len();
    }
    paths.retain(|path| !path.is_empty() && is_relative(&text[path.clone()]));
    paths.sort_by_key(|path| path.start);
    paths
}

/// Replaces the Markdown link that has this path by its text. Returns `None` if it is no such link.
pub(super) fn unlink(text: &mut String, path: Range<usize>) -> Option<()> {
    let (before, label) = text[..path.start].strip_suffix("](")?.rsplit_once('[')?;
    let (_, after) = text[path.end..].split_once(')')?;
    *text = format!("{before}{label}{after}");
    Some(())
}

/// Returns the values of an attribute in all tags of a page.
pub(super) fn attributes<'a>(html: &'a str, name: &str) -> Vec<&'a str> {
    let start = format!(" {name}=\"");
    let tags = html.split('<').filter_map(|rest| rest.split_once('>'));
    tags.filter_map(|(tag, _)| Some(tag.split_once(&start)?.1.split_once('"')?.0))
        .collect()
}

/// Returns whether a link has no scheme, such as `https:`.
pub(super) fn is_relative(link: &str) -> bool {
    !link.contains(':')
}

/// Returns a link's path and its anchor. Either may be empty.
pub(super) fn split_anchor(link: &str) -> (&str, &str) {
    link.split_once('#').unwrap_or((link, ""))
}

/// Returns the file that `path` names on `page`, or `None` if that is above the root of both.
pub(super) fn resolve(page: &Path, path: &str) -> Option<PathBuf> {
    if path.is_empty() {
        return Some(page.to_owned());
    }
    if path.starts_with('/') {
        return None;
    }
    let mut file = page.parent()?.to_owned();
    for part in path.split('/') {
        match part {
            ".." => file = file.parent()?.to_owned(),
            "." | "" => {}
            name => file.push(name),
        }
    }
    Some(file)
}

/// Returns the link that leads from `page` to `file`.
pub(super) fn relative(page: &Path, file: &Path) -> String {
    let folder = page.parent().unwrap_or(page);
    let common = folder.iter().zip(file).take_while(|(a, b)| a == b).count();
    let up = iter::repeat_n("..".into(), folder.iter().count() - common);
    let down = file.iter().skip(common).map(|part| part.to_string_lossy());
    Vec::from_iter(up.chain(down)).join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markdown_has_paths_outside_code_blocks_only() {
        let text = "<img src=\"é.png\"> [a](b.md#c) [d](#e) [f](https://example.com)\n\
                    ```js\ng[0](h)\n```\n![i](../j.svg)";
        let paths = paths_in_markdown(text).into_iter().map(|it| &text[it]);
        assert_eq!(Vec::from_iter(paths), ["é.png", "b.md", "../j.svg"]);
    }

    #[test]
    fn a_link_is_reduced_to_its_text() {
        let mut text = "[a](b.md), [`é`](c.md#d) (e)".to_owned();
        let last = paths_in_markdown(&text).pop().unwrap();
        unlink(&mut text, last).unwrap();
        assert_eq!(text, "[a](b.md), `é` (e)");
    }

    #[test]
    fn html_has_attributes_in_tags_only() {
        let html = r#"<a id="b" href="c#d">e</a><code>&lt;a href="f"&gt;</code>"#;
        assert_eq!(attributes(html, "href"), ["c#d"]);
    }

    #[test]
    fn links_and_paths_convert_both_ways() {
        for (page, link, file) in [
            ("a.md", "docs/b.md", "docs/b.md"),
            ("docs/a.md", "b.md", "docs/b.md"),
            ("docs/a/b.md", "../c/d.md", "docs/c/d.md"),
            ("docs/a/b.md", "../../c.md", "c.md"),
        ] {
            assert_eq!(resolve(Path::new(page), link), Some(file.into()));
            assert_eq!(relative(Path::new(page), Path::new(file)), link);
        }
        assert_eq!(resolve(Path::new("a/b.md"), "../../c.md"), None);
        assert_eq!(resolve(Path::new("a.md"), "/b.md"), None);
    }
}
