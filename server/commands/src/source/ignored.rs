//! Finds the files that git ignores. Only git can tell, because a tracked file is never ignored.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use conclave_base::platform;
use conclave_base::util::text::escape_controls;

use super::collector::KeyCollector;

pub(super) const GIT: &str = ".git";

/// Ignored files and directories, by paths whose parents have no links.
#[derive(Default)]
pub(super) struct IgnoredPaths(BTreeSet<PathBuf>);

impl IgnoredPaths {
    /// Asks about a source, whose path must be canonical.
    pub(super) fn of_source(root: &Path, keys: &mut KeyCollector<'_>) -> Self {
        let mut ignored = Self::default();
        // A copy of a checkout has rules but no repository, and gets the warning.
        if root.ancestors().any(|it| it.join(GIT).exists()) || root.join(".gitignore").exists() {
            ignored.add_below(root, keys);
        }
        ignored
    }

    /// Adds what is ignored below a directory. Git does not look into other repositories.
    pub(super) fn add_below(&mut self, directory: &Path, keys: &mut KeyCollector<'_>) {
        match ask_git(directory) {
            Ok(paths) => self.0.extend(paths),
            Err(error) => keys.warn(|| {
                escape_controls(&format!(
                    "git cannot tell which files of `{}` it ignores, so such files are not left out: {error}",
                    directory.display()
                ))
            }),
        }
    }

    pub(super) fn has(&self, path: &Path) -> bool {
        let real = || Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?));
        !self.0.is_empty() && real().is_some_and(|it| self.0.contains(&it))
    }
}

fn ask_git(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let directory = directory.canonicalize()?;
    // Whoever names an ignored directory, such as that of a build, means its files. As `.`, the
    // directory would also match a rule for its content.
    let itself = Path::new("..").join(directory.file_name().unwrap_or_default());
    let verdict = git(&directory, "check-ignore -q").arg(itself).output()?;
    if verdict.status.success() {
        return Ok(Vec::new());
    }
    let list = "ls-files -z --others --ignored --exclude-standard --directory";
    let listed = git(&directory, list).output()?;
    if !listed.status.success() {
        let reason = String::from_utf8_lossy(&listed.stderr);
        return Err(io::Error::other(reason.lines().next().unwrap_or_default()));
    }
    let names = listed.stdout.split(|byte| *byte == 0);
    // A directory that only has ignored files is listed before them. The files are the better names.
    let pairs = names.clone().zip(names.skip(1));
    let leaves = pairs.filter(|(name, next)| !(name.ends_with(b"/") && next.starts_with(name)));
    let paths = leaves.map(|(name, _)| directory.join(platform::os_string(name)));
    Ok(paths.collect())
}

fn git(directory: &Path, words: &str) -> Command {
    let mut git = Command::new("git");
    // A repository's configuration must not start a program.
    git.args(["-c", "core.fsmonitor="]).args(words.split(' '));
    // A hook has these variables for its own repository and working directory.
    for name in ["GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE"] {
        git.env_remove(name);
    }
    git.current_dir(directory);
    git
}
