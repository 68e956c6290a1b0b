//! Gives a source's keys their names in the target folder, and checks the limits.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use conclave_shared::limits;
use conclave_shared::plan::source::is_content_type;

use super::error::SourceError;
use super::{SourceKeys, SourceValue, memory};
use crate::key_name;

/// Largest source file, and most bytes of all names and values. A plan is made in memory.
pub(super) const SOURCE_BYTES: usize = 512 << 20;
/// Most keys of a source, and most entries of a directory.
pub(super) const MAX_SOURCE_KEYS: usize = 1_000_000;
/// The free memory is checked each time that the names and values have grown by this much.
const MEMORY_STEP_BYTES: usize = 8 << 20;
/// It is also checked after this many keys, because each has an overhead.
const MEMORY_STEP_KEYS: usize = 1 << 16;
/// Further warnings are only counted.
const MAX_SHOWN_WARNINGS: usize = 10;

pub(super) fn too_large() -> String {
    "a source may have 512 MiB and 1,000,000 keys; split it by folder".to_owned()
}

#[derive(Default)]
pub(super) struct KeyCollector<'a> {
    folder: &'a str,
    source_folder: Option<String>,
    keys: BTreeMap<Vec<u8>, SourceValue>,
    spared: Vec<Vec<u8>>,
    ignored: Vec<(Vec<u8>, PathBuf)>,
    bytes: usize,
    /// Number of relative names that start with the target folder's name.
    doubled_names: usize,
    has_two_slashes: bool,
    warnings: Vec<String>,
    further_warnings: usize,
    /// The warning about the first null, and the number of nulls.
    nulls: Option<(String, usize)>,
}

impl<'a> KeyCollector<'a> {
    pub(super) fn new(folder: &'a str, source_folder: Option<String>) -> Self {
        Self {
            folder,
            source_folder,
            ..Self::default()
        }
    }

    /// Adds a key whose name is relative to the source's top.
    pub(super) fn add(&mut self, name: &[u8], value: SourceValue) -> Result<(), SourceError> {
        let Some(source_folder) = &self.source_folder else {
            self.doubled_names += usize::from(name.starts_with(self.folder.as_bytes()));
            self.warn_of_two_slashes(name);
            return self.insert(name, value);
        };
        name.strip_prefix(source_folder.as_bytes())
            .map_or(Ok(()), |rest| self.insert(rest, value))
    }

    /// Names such as `/app/db` or a URL stay as they are, but not every command can use their keys.
    fn warn_of_two_slashes(&mut self, name: &[u8]) {
        let folder = self.folder;
        let has_two = (name.starts_with(b"/") && !folder.is_empty())
            || name.windows(2).any(|pair| pair == b"//");
        if has_two && !std::mem::replace(&mut self.has_two_slashes, true) {
            self.warn(|| {
                format!(
                    "the key `{folder}{}` has two slashes in a row; `mirror` refuses a folder with such keys",
                    key_name::shown(name)
                )
            });
        }
    }

    /// Leaves out a file with private settings. A key of its name is neither written nor pruned.
    pub(super) fn spare(&mut self, name: &[u8]) {
        let Some(key) = self.key_of(name) else {
            return;
        };
        self.warn(|| {
            format!(
                "`{}` is left out, because such files often have passwords; to store it, use `conclave put KEY --file FILE`",
                key_name::shown(name)
            )
        });
        self.spared.push(key);
    }

    /// Leaves out a file or directory that git ignores.
    pub(super) fn ignore(&mut self, name: &[u8], path: &Path) {
        if let Some(key) = self.key_of(name) {
            let name = key_name::shown(name);
            self.warn(|| format!("`{name}` is left out, because git ignores it; to store it, apply a copy outside the checkout"));
            self.ignored.push((key, path.to_owned()));
        }
    }

    /// Returns true if `--source-folder` names this directory, or one below it.
    pub(super) fn is_source_folder_in(&self, name: &[u8]) -> bool {
        let source_folder = self.source_folder.as_deref().unwrap_or_default();
        source_folder.as_bytes().starts_with(&[name, b"/"].concat())
    }

    /// Returns `None` for a name outside `--source-folder`.
    fn key_of(&self, name: &[u8]) -> Option<Vec<u8>> {
        let source_folder = self.source_folder.as_deref().unwrap_or_default();
        let rest = name.strip_prefix(source_folder.as_bytes())?;
        Some([self.folder.as_bytes(), rest].concat())
    }

    /// As [`Self::add`], for a format in which the last of two values counts.
    pub(super) fn replace(
        &mut self,
        line: usize,
        name: &str,
        value: SourceValue,
    ) -> Result<(), SourceError> {
        if self.remove(name.as_bytes()) {
            self.warn(|| format!("line {line}: `{name}` is given again; the last value counts"));
        }
        self.add(name.as_bytes(), value)
            .map_err(|error| error.at_line(line))
    }

    /// Takes back [`Self::add`]. Returns false if there is no such key.
    fn remove(&mut self, name: &[u8]) -> bool {
        let key = self.key_of(name);
        let Some((key, value)) = key.and_then(|key| self.keys.remove_entry(&key)) else {
            return false;
        };
        self.bytes -= key.len() + value.bytes.len();
        self.doubled_names -=
            usize::from(self.takes_all() && name.starts_with(self.folder.as_bytes()));
        true
    }

    /// Returns false if only one folder of the source counts, also for the limits.
    pub(super) const fn takes_all(&self) -> bool {
        self.source_folder.is_none()
    }

    /// Adds a key that has its whole name. An export does not record which folder was exported, so
    /// only the user can say what a key outside the target means.
    pub(super) fn add_exported(
        &mut self,
        key: &[u8],
        value: SourceValue,
    ) -> Result<(), SourceError> {
        if self.source_folder.is_some() {
            return self.add(key, value);
        }
        let folder = self.folder;
        let rest = key.strip_prefix(folder.as_bytes()).ok_or_else(|| {
            format!(
                "the key `{}` is outside `{folder}`; name the export's folder that belongs in `{folder}` with --source-folder",
                key_name::shown(key)
            )
        })?;
        self.insert(rest, value)
    }

    fn insert(&mut self, name: &[u8], value: SourceValue) -> Result<(), SourceError> {
        let key = [self.folder.as_bytes(), name].concat();
        let steps = self.bytes / MEMORY_STEP_BYTES;
        self.bytes += key.len() + value.bytes.len();
        if self.bytes / MEMORY_STEP_BYTES > steps
            || (self.keys.len() + 1).is_multiple_of(MEMORY_STEP_KEYS)
        {
            memory::check_room(8 * MEMORY_STEP_BYTES)?;
        }
        let problem = if key.is_empty() {
            "has an empty name"
        } else if key.len() > limits::LONG_KEY_BYTES {
            "is longer than 4,096 bytes"
        } else if value.bytes.len() > limits::VALUE_BYTES && !value.is_temporary {
            "has a value above the limit of 1 MiB"
        } else if !value.content_type.as_deref().is_none_or(is_content_type) {
            "has a content type that is not valid"
        } else if self.keys.contains_key(&key) {
            "is given twice"
        } else if self.bytes > SOURCE_BYTES || self.keys.len() == MAX_SOURCE_KEYS {
            return Err(SourceError::Other(too_large()));
        } else {
            self.keys.insert(key, value);
            return Ok(());
        };
        Err(SourceError::Other(format!(
            "the key `{}` {problem}",
            key_name::shown(&key)
        )))
    }

    pub(super) fn warn(&mut self, warning: impl FnOnce() -> String) {
        if self.warnings.len() < MAX_SHOWN_WARNINGS {
            self.warnings.push(warning());
        } else {
            self.further_warnings += 1;
        }
    }

    /// Counts a name whose value is null. All of them share one warning, which `first` begins.
    pub(super) fn add_null(&mut self, first: impl FnOnce() -> String) {
        self.nulls.get_or_insert_with(|| (first(), 0)).1 += 1;
    }

    /// Returns the keys and the warnings.
    pub(super) fn finish(mut self) -> Result<(SourceKeys, Vec<String>), String> {
        let folder = self.folder;
        if let Some((first, count)) = self.nulls.take() {
            let others = match count - 1 {
                0 => String::new(),
                others => format!(" (further nulls: {others})"),
            };
            self.warnings.push(format!(
                "{first}{others}; a stored value stays unless `apply --prune` deletes it, and \"\" is an empty value"
            ));
        }
        if self.further_warnings > 0 {
            self.warnings
                .push(format!("further warnings: {}", self.further_warnings));
        }
        if self.keys.is_empty() {
            if let Some(source_folder) = self.source_folder {
                return Err(format!(
                    "there are no keys below `{source_folder}`; check --source-folder"
                ));
            }
        } else if self.doubled_names == self.keys.len() && !folder.is_empty() {
            self.warnings.push(format!(
                "all keys go below `{folder}{folder}`; to avoid that, add {}",
                conclave_base::util::shell::flag("--source-folder", folder)
            ));
        }
        let keys = SourceKeys {
            values: self.keys,
            spared: self.spared,
            ignored: self.ignored,
            directory: None,
        };
        Ok((keys, self.warnings))
    }
}
