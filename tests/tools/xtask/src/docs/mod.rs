//! Copies the manual into one self-contained folder, for the site and for the packages.
//!
//! The folder has the pages that `docs/SUMMARY.md` lists, and the pictures and examples of `docs/`.
//! A linked file from elsewhere in the repository goes below `docs/repository/`, and the links are
//! adjusted. No link may lead out of the folder, so one to any other page is reduced to its text.

mod links;
pub(crate) mod site;

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};

pub(crate) const FOLDER: &str = "docs";
const SUMMARY: &str = "docs/SUMMARY.md";
const OTHER_FILES: &str = "docs/repository";

/// Copies the manual of the repository at `root` to `docs/` in `folder`.
///
/// # Errors
///
/// When a link does not lead to a file of the repository, or a file cannot be copied.
pub(crate) fn copy(root: &Path, folder: &Path) -> Result<()> {
    let mut pending = files_below(root, Path::new(FOLDER))?;
    // The summary's links add the other pages.
    pending.retain(|file| !has_extension(file, "md") || file == Path::new(SUMMARY));
    let mut copied = BTreeSet::new();
    while let Some(file) = pending.pop() {
        if copied.insert(file.clone()) {
            pending.extend(copy_file(root, &file, folder, &path_of_copy(&file))?);
        }
    }
    Ok(())
}

/// Copies `file` of the repository to `copy` in `folder`, and returns the files that it links to.
/// The copy's links lead to where [`copy()`] puts those files.
///
/// # Errors
///
/// As [`copy()`].
pub(crate) fn copy_file(
    root: &Path,
    file: &Path,
    folder: &Path,
    copy: &Path,
) -> Result<Vec<PathBuf>> {
    let name = || file.display().to_string();
    let mut content = fs::read(root.join(file)).with_context(name)?;
    let mut linked = Vec::new();
    if has_extension(file, "md") {
        let pages = listed_pages(root)?;
        let mut text = String::from_utf8(content).with_context(name)?;
        // The last link comes first, so that a replacement does not move the remaining ones.
        for range in links::paths_in_markdown(&text).into_iter().rev() {
            let link = &text[range.clone()];
            let target = links::resolve(file, link).filter(|it| root.join(it).is_file());
            let target =
                target.with_context(|| format!("{}: `{link}` is not a file", file.display()))?;
            if has_extension(&target, "md") && !pages.contains(&target) {
                links::unlink(&mut text, range).with_context(name)?;
            } else {
                text.replace_range(range, &links::relative(copy, &path_of_copy(&target)));
                linked.push(target);
            }
        }
        content = text.into_bytes();
    }
    let copy = folder.join(copy);
    fs::create_dir_all(copy.parent().context("a file has a folder")?).with_context(name)?;
    fs::write(copy, content).with_context(name)?;
    Ok(linked)
}

/// Checks that an unpacked package has the manual, and every file that its pages and alerts name.
///
/// # Errors
///
/// When a file is missing.
pub(crate) fn check_packaged(folder: &Path) -> Result<()> {
    let read = |file: &Path| {
        fs::read_to_string(folder.join(file))
            .with_context(|| format!("cannot read {} of the package", file.display()))
    };
    // This page links to every other one.
    read(Path::new(SUMMARY))?;
    let mut broken = Vec::new();
    for file in files_below(folder, Path::new(""))? {
        let mut check = |link: &str| {
            if !links::resolve(&file, link).is_some_and(|it| folder.join(it).is_file()) {
                broken.push(format!("{}: {link}", file.display()));
            }
        };
        if has_extension(&file, "md") {
            let text = read(&file)?;
            for range in links::paths_in_markdown(&text) {
                check(&text[range]);
            }
        } else if file == Path::new("alerts.yml") {
            let text = read(&file)?;
            for page in text
                .lines()
                .filter_map(|it| it.trim().strip_prefix("page: "))
            {
                check(links::split_anchor(page).0);
            }
        }
    }
    ensure!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
    Ok(())
}

/// Returns the manual's pages, as paths in the repository.
fn listed_pages(root: &Path) -> Result<BTreeSet<PathBuf>> {
    let text = fs::read_to_string(root.join(SUMMARY)).context(SUMMARY)?;
    let paths = links::paths_in_markdown(&text).into_iter();
    let pages = paths.filter_map(|range| links::resolve(Path::new(SUMMARY), &text[range]));
    Ok(pages.collect())
}

fn path_of_copy(file: &Path) -> PathBuf {
    if file.starts_with(FOLDER) {
        file.to_owned()
    } else {
        Path::new(OTHER_FILES).join(file)
    }
}

fn has_extension(file: &Path, extension: &str) -> bool {
    file.extension().is_some_and(|it| it == extension)
}

/// Returns the files below `folder`, without hidden ones and caches. All paths are relative to `root`.
fn files_below(root: &Path, folder: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(root.join(folder)).with_context(|| folder.display().to_string())? {
        let name = entry?.file_name();
        if name.as_encoded_bytes().starts_with(b".") || name == "__pycache__" {
            continue;
        }
        let path = folder.join(name);
        if root.join(&path).is_dir() {
            files.extend(files_below(root, &path)?);
        } else {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

#[cfg(test)]
mod tests {
    use std::{env, process};

    use super::*;

    #[test]
    fn the_copied_manual_is_complete_and_a_missing_file_is_noticed() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
        let folder = env::temp_dir().join(format!("conclave-manual-{}", process::id()));
        copy(&root, &folder).unwrap();
        let changelog = Path::new("CHANGELOG.md");
        copy_file(&root, changelog, &folder, changelog).unwrap();
        fs::copy(root.join("packaging/alerts.yml"), folder.join("alerts.yml")).unwrap();
        let complete = check_packaged(&folder);
        fs::remove_file(folder.join("docs/disks.md")).unwrap();
        let incomplete = check_packaged(&folder);
        fs::remove_dir_all(&folder).unwrap();

        complete.unwrap();
        let report = incomplete.unwrap_err().to_string();
        assert!(report.contains("docs/SUMMARY.md: disks.md"), "{report}");
        assert!(report.contains("alerts.yml: docs/disks.md"), "{report}");
    }

    #[test]
    fn the_copied_manual_names_the_pages_for_developers_but_does_not_have_them() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
        let folder = env::temp_dir().join(format!("conclave-manual-pages-{}", process::id()));
        copy(&root, &folder).unwrap();
        let files = files_below(&folder, Path::new("")).unwrap();
        let page = fs::read_to_string(folder.join("docs/developers.md")).unwrap();
        fs::remove_dir_all(&folder).unwrap();

        let mut expected = listed_pages(&root).unwrap();
        expected.insert(SUMMARY.into());
        let expected: BTreeSet<_> = expected.iter().map(|it| path_of_copy(it)).collect();
        let pages = files.into_iter().filter(|it| has_extension(it, "md"));
        assert_eq!(pages.collect::<BTreeSet<_>>(), expected);
        assert!(!expected.contains(Path::new("docs/architecture.md")));
        assert!(page.contains("| `docs/architecture.md` |"), "{page}");
    }
}
