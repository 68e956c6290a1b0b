//! The product and its manual name no release before the previous one, because only that one may be
//! mixed into a cluster. Readers of stored data are exempt: they read the files of every release.

use std::collections::BTreeSet;
use std::path::Path;

use super::manual::user_pages;
use super::{assert_none, sources, test_modules};

/// The commit and version of each release, oldest first.
const RELEASES: &str = include_str!("../released/releases.txt");
const PRODUCT_FOLDERS: [&str; 5] = ["client", "packaging", "server", "shared", "ui"];
/// The ends of the paths of files that read or describe what old releases have stored.
const STORED_DATA_READERS: [&str; 2] = ["storage/log/recovery.rs", "cut_marker.rs"];
/// Programs that are named with a version that Conclave had too.
const OTHER_PROGRAMS: [&str; 1] = ["eetcd"];
/// After these words, a number such as `0.4` is a release too. Elsewhere it is a decimal.
const RELEASE_WORDS: [&str; 6] = [
    "conclave", "release", "releases", "v", "version", "versions",
];

/// Returns the versions before the previous release. The list has `current` once that is released.
fn old_releases<'a>(list: &'a str, current: &str) -> Vec<&'a str> {
    let versions = list.lines().filter_map(|line| line.split(' ').nth(1));
    let mut earlier = Vec::from_iter(versions.take_while(|version| *version != current));
    earlier.pop();
    earlier
}

/// Returns the releases of `old` that a line names.
fn named_releases<'a>(line: &str, old: &[&'a str]) -> Vec<&'a str> {
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let (mut named, mut rest) = (Vec::new(), line);
    while let Some(start) = rest.find(|c: char| c.is_ascii_digit()) {
        let (before, from_number) = rest.split_at(start);
        rest = from_number.trim_start_matches(is_numeric);
        // The whole run of digits and dots counts, so no part of an IP address is a version.
        let number = from_number[..from_number.len() - rest.len()].trim_end_matches('.');
        let mut words = before.rsplit(|c: char| !c.is_alphabetic());
        let word = words.find(|it| !it.is_empty()).unwrap_or_default();
        let word = word.to_lowercase();
        if OTHER_PROGRAMS.contains(&word.as_str()) {
            continue;
        }
        let may_be_short = RELEASE_WORDS.contains(&word.as_str());
        for release in old {
            if *release == number || (may_be_short && release.strip_suffix(".0") == Some(number)) {
                named.push(*release);
            }
        }
    }
    named
}

fn is_product(path: &Path) -> bool {
    let is_test =
        path.iter().any(|part| part == "tests") || path.to_string_lossy().ends_with("tests.rs");
    let is_generated = path.starts_with("server/dashboard");
    // A manifest has the versions of other crates.
    let is_manifest = path.ends_with("Cargo.toml");
    PRODUCT_FOLDERS.iter().any(|it| path.starts_with(it))
        && !(is_test || is_generated || is_manifest)
}

#[test]
fn only_readers_of_stored_data_name_an_old_release() {
    let old = old_releases(RELEASES, env!("CARGO_PKG_VERSION"));
    let pages = user_pages();
    let mut sources = sources();
    sources.retain(|source| is_product(&source.path) || pages.contains(&source.path));
    let mut unused_readers = BTreeSet::from(STORED_DATA_READERS);
    let mut violations = Vec::new();
    for source in &sources {
        let reader = STORED_DATA_READERS
            .iter()
            .find(|it| source.path.ends_with(it));
        for (line, text) in test_modules::without(&source.text) {
            for release in named_releases(text, &old) {
                if let Some(reader) = reader {
                    unused_readers.remove(reader);
                    continue;
                }
                let rule = format!(
                    "{release} is older than the previous release: delete what serves it, or see \
                     the exceptions in tests/tidy/releases.rs"
                );
                violations.push(source.violation(line, rule));
            }
        }
    }
    assert_none(&violations);
    assert!(
        unused_readers.is_empty(),
        "{unused_readers:?} name no old release: remove them from the readers of stored data"
    );
}

#[test]
fn the_previous_release_is_not_old_until_the_next_version_begins() {
    let list = "a 0.1.0\nb 0.2.0\nc 0.3.0\n";
    assert_eq!(old_releases(list, "0.3.0"), ["0.1.0"]);
    assert_eq!(old_releases(list, "0.4.0"), ["0.1.0", "0.2.0"]);
}

#[test]
fn releases_differ_from_addresses_decimals_and_other_programs() {
    let old = ["0.1.0", "0.5.0"];
    for line in [
        "/// Null for versions before 0.5.0.",
        "0.5.0 closes the connection",
        "image: conclave:0.5.0",
        "conclave_0.5.0_amd64.deb",
        "git checkout v0.5.0",
        "Version 0.5 ignores it",
        "× eetcd 0.1.0 and nodes of `0.5.0`",
    ] {
        assert_eq!(named_releases(line, &old), ["0.5.0"], "{line}");
    }
    assert_eq!(named_releases("from 0.1.0 to 0.5.0", &old), old);
    for line in [
        "10.0.1.0/24, 127.0.5.0:11000 and 0.1.0.0",
        "it takes 0.5 s, or 0.1.",
        "etcd 3.0.1.0, tooz 10.5.0, eetcd 0.5.0, Leptos 0.5",
        "version 0.8.0, version 0.5.01 and version 0.50",
    ] {
        assert_eq!(named_releases(line, &old), [""; 0], "{line}");
    }
}

#[test]
fn tests_and_generated_files_are_not_the_product() {
    for (path, expected) in [
        ("server/state/src/lib.rs", true),
        ("client/python/conclave_client/_client.py", true),
        ("packaging/compose.yaml", true),
        ("server/core/src/storage/log/tests/crashes.rs", false),
        ("server/core/src/storage/golden_tests.rs", false),
        ("server/dashboard/index.html", false),
        ("server/Cargo.toml", false),
        ("CHANGELOG.md", false),
    ] {
        assert_eq!(is_product(Path::new(path)), expected, "{path}");
    }
}
