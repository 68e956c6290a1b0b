//! Builds the manual's site with mdBook, and checks its links and anchors without a network.

use std::{collections::BTreeMap, fs, path::Path};

use anyhow::{Context, Result, ensure};

use super::{copy, files_below, has_extension, links};
use crate::{process::run, tools, workspace::Workspace};

/// The files that mdBook needs beside the manual, and their paths in its folder.
const SETTINGS: [(&str, &str); 3] = [
    ("tests/tools/xtask/site/book.toml", "book.toml"),
    ("tests/tools/xtask/site/site.css", "site.css"),
    ("assets/icon.svg", "theme/favicon.svg"),
];

/// Builds the site in `target/site/html`.
///
/// # Errors
///
/// When mdBook cannot be installed or fails, or a link is broken.
pub(crate) fn build(workspace: &Workspace) -> Result<()> {
    let program = tools::ensure_mdbook(workspace)?;
    let book = workspace.target().join("site");
    if book.exists() {
        fs::remove_dir_all(&book).context("clearing the last site")?;
    }
    fs::create_dir_all(book.join("theme")).context("creating a folder for the site")?;
    copy(workspace.root(), &book)?;
    for (from, to) in SETTINGS {
        fs::copy(workspace.root().join(from), book.join(to)).context(from)?;
    }
    let mut mdbook = workspace.command(program);
    let title = concat!("Conclave ", env!("CARGO_PKG_VERSION"));
    mdbook.env("MDBOOK_BOOK__TITLE", title);
    mdbook.arg("build").arg(&book);
    run(mdbook)?;
    let site = book.join("html");
    check(&site)?;
    println!("==> open {}", site.join("index.html").display());
    Ok(())
}

/// Every relative link must lead to a file of the site, and its anchor to an element.
fn check(site: &Path) -> Result<()> {
    let mut pages = BTreeMap::new();
    for file in files_below(site, Path::new(""))? {
        if has_extension(&file, "html") {
            let html = fs::read_to_string(site.join(&file)).context("a page of the site")?;
            pages.insert(file, html);
        }
    }
    let ids = pages.iter();
    let ids = BTreeMap::from_iter(ids.map(|(page, html)| (page, links::attributes(html, "id"))));
    let exists = |page: &Path, link: &str| {
        let (path, anchor) = links::split_anchor(link);
        links::resolve(page, path).is_some_and(|file| match anchor {
            "" => site.join(file).is_file(),
            anchor => ids.get(&file).is_some_and(|ids| ids.contains(&anchor)),
        })
    };
    let (mut count, mut broken) = (0, Vec::new());
    for (page, html) in &pages {
        let found = ["href", "src", "srcset"].map(|name| links::attributes(html, name));
        for link in found.concat().iter().filter(|it| links::is_relative(it)) {
            count += 1;
            if !exists(page, link) {
                broken.push(format!("{}: {link}", page.display()));
            }
        }
    }
    ensure!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
    println!("    checked {count} links on {} pages", pages.len());
    Ok(())
}
