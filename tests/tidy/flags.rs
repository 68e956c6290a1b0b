//! The table in `docs/configuration.md` lists exactly the program's flags. The environment
//! variables and configuration keys follow from those flags, as the page says.

use std::collections::BTreeSet;
use std::path::Path;

use tempfile::TempDir;

use super::sources;
use conclave_tests::tools::run;

const PAGE: &str = "docs/configuration.md";

/// Returns the flags in the table's first column, without their dashes.
fn documented_flags(page: &str) -> BTreeSet<String> {
    let rows = page.lines().filter(|line| line.starts_with("| `-"));
    let cells = rows.filter_map(|row| row.split('|').nth(1));
    let names = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2));
    let names = names.filter_map(|name| name.split(' ').next());
    names
        .map(|name| name.trim_start_matches('-').to_owned())
        .collect()
}

/// Returns the flags that a help text lists.
fn flags(help: &str) -> BTreeSet<String> {
    // Lines with more indentation are descriptions.
    let is_flag = |line: &&str| line.starts_with("  -") || line.starts_with("      --");
    let lines = help.lines().filter(is_flag);
    let words = lines.flat_map(|line| line.split([' ', ',', '[']));
    let names = words.filter(|word| word.starts_with('-'));
    names
        .map(|name| name.trim_start_matches('-').to_owned())
        .collect()
}

fn variables(help: &str) -> BTreeSet<String> {
    let named = help.split("[env: ").skip(1);
    let names = named.filter_map(|rest| rest.split(['=', ']']).next());
    names.map(str::to_owned).collect()
}

/// Returns the keys that `conclave config` prints; those without a value are comments.
fn keys(configuration: &str) -> BTreeSet<String> {
    let pairs = configuration
        .lines()
        .filter_map(|line| line.split_once(" ="));
    pairs
        .map(|(key, _)| key.trim_start_matches("# ").to_owned())
        .collect()
}

#[tokio::test]
async fn the_table_of_settings_is_complete() {
    let sources = sources();
    let page = sources
        .iter()
        .find(|source| source.path == Path::new(PAGE))
        .expect(PAGE);
    let folder = TempDir::new().expect("a temporary folder");
    let help = run(folder.path(), &["--help"], 0).await.stdout;
    let configuration = run(folder.path(), &["config"], 0).await.stdout;
    let mut names = documented_flags(&page.text);
    assert_eq!(names, flags(&help), "flags in {PAGE}");

    names.retain(|name| name.len() > 1 && name != "help" && name != "version");
    let variable = |name: &String| format!("CONCLAVE_{}", name.to_uppercase().replace('-', "_"));
    let expected: BTreeSet<String> = names.iter().map(variable).collect();
    assert_eq!(expected, variables(&help), "variables by {PAGE}");

    names.remove("config");
    assert_eq!(names, keys(&configuration), "keys by {PAGE}");
}
