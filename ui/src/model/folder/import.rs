//! Turns an export, a nested JSON object or a `.env` file into the keys that `conclave apply` makes of it.

use std::collections::BTreeSet;

use conclave_shared::plan::export::{ExportEntry, ExportFormat};
use conclave_shared::plan::source::{JsonFormat, SourceValue, is_content_type};
use conclave_shared::plan::{JsonSlice, KeySet, dotenv, is_reserved};
use conclave_shared::text::decode;

use super::names;
use crate::model::{key_id, plan::counted, text::count};

/// Largest file, and most bytes of all its names and values.
pub const MAX_FILE_BYTES: u32 = 64 << 20;
const MAX_DOTENV_BYTES: usize = 4 << 20;
/// Maximum number of source folders that are offered.
const MAX_OFFERS: usize = 12;
const MAX_FILE_KEYS: usize = 200_000;
const TOO_LARGE: &str =
    "the dashboard imports at most 64 MiB and 200,000 keys. Use the command conclave apply";
const OTHER_FORMAT: &str = "it is not a Conclave export, a JSON object or a .env file. For YAML, TOML, INI, .properties and exports of etcd or Consul, use the command conclave apply";
const AMBIGUOUS: &str = "it may be an export of one key, or an object with the names key and value. Use the command conclave apply with --format";

#[derive(Debug)]
struct FileKey {
    name: Vec<u8>,
    value: SourceValue,
}

/// The keys of a file; at least one.
#[derive(Debug, Default)]
pub struct ImportFile {
    keys: Vec<FileKey>,
    /// The names are whole, not relative to the target folder.
    is_export: bool,
    nulls: u64,
    /// Number of values in a `.env` file whose name a later line gives again.
    replaced: u64,
    bytes: usize,
}

impl ImportFile {
    /// Reads and checks a whole file.
    ///
    /// # Errors
    ///
    /// A message for the user if the file has another format, is damaged or has no keys.
    pub fn parse(name: &str, bytes: &[u8]) -> Result<Self, String> {
        Self::read(&name.to_ascii_lowercase(), bytes)
            .and_then(|file| match file.keys.is_empty() {
                true => Err("it has no keys".to_owned()),
                false => Ok(file),
            })
            .map_err(|why| format!("The file cannot be imported: {why}."))
    }

    fn read(name: &str, bytes: &[u8]) -> Result<Self, String> {
        if bytes.len() > MAX_FILE_BYTES as usize {
            return Err(TOO_LARGE.to_owned());
        }
        let text = decode(bytes)
            .map_err(|error| format!("{error}. Choose an export, a JSON file or a .env file"))?;
        if text.trim_start().starts_with(|first| first != '{') {
            return Self::of_dotenv(name, &text);
        }
        let (mut documents, mut file) = (JsonSlice::documents(&text), Self::default());
        if let Some(first) = documents.next() {
            let first = first?;
            // A fault of the first object is reported before a foreign format.
            first.members()?;
            let has_more = documents.next().transpose()?.is_some();
            file.is_export = match JsonFormat::of(first, has_more) {
                JsonFormat::Export => true,
                JsonFormat::Nested if !has_more => false,
                JsonFormat::Nested | JsonFormat::EtcdListing => return Err(OTHER_FORMAT.to_owned()),
                JsonFormat::Ambiguous => return Err(AMBIGUOUS.to_owned()),
            };
        }
        for document in JsonSlice::documents(&text) {
            if file.is_export {
                file.add(exported(document?)?)?;
            } else {
                file.add_object(document?)?;
            }
        }
        Ok(file)
    }

    /// Names stay as they are written, and nothing is substituted.
    fn of_dotenv(name: &str, text: &str) -> Result<Self, String> {
        // Files of these formats can be valid `.env` files with another meaning.
        let ending = name.rsplit('.').next().unwrap_or_default();
        if ["json", "jsonc", "yaml", "yml", "toml", "ini", "properties"].contains(&ending) {
            return Err(OTHER_FORMAT.to_owned());
        }
        if text.len() > MAX_DOTENV_BYTES {
            return Err(
                "the dashboard imports .env files of at most 4 MiB. Use the command conclave apply"
                    .to_owned(),
            );
        }
        let text = dotenv::prepare(text);
        let ((document, diagnostics), mut file) = (adotenv::parse(&text), Self::default());
        let fault = diagnostics
            .into_iter()
            .find(|it| dotenv::fault(it.code()).is_some());
        if let Some(fault) = fault {
            return Err(if name.contains("env") {
                format!(
                    "line {} is not NAME=value, or lacks a closing quote",
                    fault.line()
                )
            } else {
                OTHER_FORMAT.to_owned()
            });
        }
        let mut names = BTreeSet::new();
        for entry in document.entries().rev() {
            if !names.insert(entry.key().to_owned()) {
                file.replaced += 1;
                continue;
            }
            file.add(FileKey {
                name: entry.key().into(),
                value: SourceValue::plain(dotenv::value(entry)),
            })?;
        }
        file.keys.reverse();
        Ok(file)
    }

    fn add(&mut self, key: FileKey) -> Result<(), String> {
        self.bytes += key.name.len() + key.value.bytes.len();
        if self.bytes > MAX_FILE_BYTES as usize || self.keys.len() == MAX_FILE_KEYS {
            return Err(TOO_LARGE.to_owned());
        }
        self.keys.push(key);
        Ok(())
    }

    fn add_object(&mut self, object: JsonSlice<'_>) -> Result<(), String> {
        object.for_each_key("", &mut |name, value, _| {
            let Some(value) = value else {
                self.nulls += 1;
                return Ok(());
            };
            self.add(FileKey {
                name: name.into(),
                value,
            })
        })
    }

    /// Returns the folders of the file that may be meant for `folder`: those that all keys share, and
    /// `folder` itself. Each comes with the name that one key would get.
    #[must_use]
    pub fn source_folders(&self, folder: &str) -> Vec<(String, String)> {
        let first = key_id::of(&self.keys[0].name);
        let above = first.match_indices('/').map(|(at, _)| &first[..=at]);
        let is_shared = |prefix: &&str| {
            self.keys
                .iter()
                .all(|it| it.name.starts_with(prefix.as_bytes()))
        };
        let mut sources = Vec::from_iter(
            [""].into_iter()
                .chain(above)
                .take(MAX_OFFERS)
                .filter(is_shared),
        );
        if !sources.contains(&folder) {
            sources.push(folder);
        }
        let with_example = |source: &str| {
            let key = names::moved(&self.used(source, folder).next()?.name, source, folder);
            Some((source.to_owned(), key_id::label(&key_id::of(&key))))
        };
        sources.into_iter().filter_map(with_example).collect()
    }

    /// Proposes the source folder whose keys match most of the target's `present` keys, which are sorted.
    /// An export does not record its folder, but its file name may.
    #[must_use]
    pub fn source_folder(&self, file_name: &str, folder: &str, present: &[Vec<u8>]) -> String {
        let rank = |source: &String| {
            let is_present = |it: &&FileKey| {
                present
                    .binary_search(&names::moved(&it.name, source, folder))
                    .is_ok()
            };
            let hints = match self.is_export {
                true => (
                    source == folder,
                    !source.is_empty() && file_name.starts_with(&names::export_stem(source)),
                ),
                false => (source.is_empty(), false),
            };
            let (all, matching) = (
                self.used(source, folder).count(),
                self.used(source, folder).filter(is_present).count(),
            );
            // Other files have relative names, unless most of their keys say otherwise.
            (
                self.is_export && hints.0,
                if self.is_export || matching * 2 > all {
                    matching
                } else {
                    0
                },
                hints,
            )
        };
        // Of equal folders, the last and so the deepest wins.
        self.source_folders(folder)
            .into_iter()
            .map(|it| it.0)
            .filter(|it| !is_reserved(it.as_bytes()))
            .max_by_key(rank)
            .unwrap_or_default()
    }

    /// Returns the keys below `source`, without those that would belong to Conclave itself.
    fn used(&self, source: &str, folder: &str) -> impl Iterator<Item = &FileKey> {
        self.keys.iter().filter(move |it| {
            it.name.starts_with(source.as_bytes())
                && !is_reserved(&names::moved(&it.name, source, folder))
        })
    }

    /// Says what becomes of the keys below `source`.
    #[must_use]
    pub fn summary(&self, source: &str, folder: &str) -> String {
        let mut used = self.used(source, folder);
        let Some(first) = used.next() else {
            return String::new();
        };
        let example = key_id::label(&key_id::of(&names::moved(&first.name, source, folder)));
        let used = used.count() + 1;
        let mut text = format!("{} to import, such as {example}.", counted(used as u64));
        if used < self.keys.len() {
            text += &format!(
                " Left out: {} {}.",
                counted((self.keys.len() - used) as u64),
                unused_place(source)
            );
        }
        if self.nulls > 0 {
            text += &format!(
                " {} no key.",
                count(self.nulls, "null value makes", "null values make")
            );
        }
        if self.replaced > 0 {
            text += &format!(
                " {} replaced by a later line.",
                count(self.replaced, "value is", "values are")
            );
        }
        text
    }

    /// Returns the keys below `source` with their names in `folder`. A value without a type keeps
    /// that of the `current` key.
    ///
    /// # Errors
    ///
    /// A message for the user if there is no such key, or one cannot be stored.
    pub fn wanted(&self, source: &str, folder: &str, current: &KeySet) -> Result<KeySet, String> {
        let mut wanted = KeySet::new();
        for one in self.used(source, folder) {
            let key = names::moved(&one.name, source, folder);
            let twice = wanted
                .contains_key(&key)
                .then_some("is given twice. Remove one");
            if let Some(problem) = one.problem(&key).or(twice) {
                return Err(format!(
                    "The key {:.100} {problem}.",
                    key_id::label(&key_id::of(&key))
                ));
            }
            let value = one.value.clone().into_wanted(current.get(&key));
            wanted.insert(key, value);
        }
        if wanted.is_empty() {
            return Err(format!(
                "All keys of the file are {}.",
                unused_place(source)
            ));
        }
        Ok(wanted)
    }
}

impl FileKey {
    fn problem(&self, key: &[u8]) -> Option<&'static str> {
        let value = &self.value;
        Some(if key.is_empty() {
            "has an empty name"
        } else if !value.content_type.as_deref().is_none_or(is_content_type) {
            "has a content type that is not valid"
        } else {
            return names::above_limit(key, value.bytes.len()).filter(|_| !value.is_temporary);
        })
    }
}

/// Says where the keys are that an import leaves out.
fn unused_place(source: &str) -> String {
    if source.is_empty() {
        "below conclave/, which belongs to Conclave itself".to_owned()
    } else {
        format!("outside {}", names::shown(source))
    }
}

/// Reads one line of an export.
fn exported(line: JsonSlice<'_>) -> Result<FileKey, String> {
    let entry = ExportEntry::of(line)?;
    if let Some(name) = entry.unknown_field() {
        return Err(line.at(&format!("an export has no field {name:.100}")));
    }
    // Lines of etcd and Consul look similar, but are in Base64.
    if entry.recognise(false) != Ok(ExportFormat::Conclave) {
        return Err(OTHER_FORMAT.to_owned());
    }
    let shown = |key: &[u8]| format!("{:.100}", key_id::label(&key_id::of(key)));
    let key = entry.decode(ExportFormat::Conclave, shown);
    let (name, value) = key.map_err(|reason| line.at(&reason))?.into_source();
    Ok(FileKey { name, value })
}
