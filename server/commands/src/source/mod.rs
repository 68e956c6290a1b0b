//! The sources of `apply` and `diff --source`: a directory, an export or a file of settings.
//!
//! A source is read and checked as a whole before the cluster is changed.

mod collector;
mod directory;
mod dotenv;
mod error;
mod format;
mod ignored;
mod ini;
mod json;
mod memory;
mod nested_toml;
mod properties;
mod yaml;
mod yaml_tree;

use std::collections::BTreeMap;
use std::io::{ErrorKind, Read as _};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use clap::Args;
use conclave_base::platform;
use conclave_shared::limits;
use conclave_shared::plan::export::ExportFormat;
use conclave_shared::plan::source::SourceValue;
use conclave_shared::plan::{KeySet, is_reserved};
use conclave_shared::syntax::merge_conflict;
use conclave_shared::text::{TextFault, decode};
use encoding_rs::mem::decode_latin1;

use self::collector::{KeyCollector, SOURCE_BYTES};
use self::error::SourceError;
use self::format::{Reading, SourceFormat};
use super::folders::folder_name;
use super::keys::open_input;
use super::{import, key_name, say};
use crate::tool::{Status, ToolError};

const READ_BACKUP: &str = ", or read a backup with `conclave export --backup`";
const STORE_WHOLE: &str =
    "; to store the file whole, use `conclave put KEY --file FILE`, or apply its directory";

#[derive(Debug, Default, Args)]
pub(crate) struct SourceFlags {
    /// The format of a source file [default: by its ending, else JSON or an export].
    #[arg(long, value_name = "FORMAT", requires = "source")]
    format: Option<SourceFormat>,
    /// Use only this folder of the source, such as staging/ of an export that is meant for prod/.
    #[arg(long, value_name = "FOLDER", requires = "source")]
    source_folder: Option<String>,
    /// Use this document of a YAML or .properties file that has several. The first is 1; empty ones do not count.
    #[arg(long, value_name = "N", requires = "source")]
    document: Option<NonZeroUsize>,
}

/// A source's values, by their whole names in the target folder.
#[derive(Debug)]
pub(crate) struct SourceKeys {
    values: BTreeMap<Vec<u8>, SourceValue>,
    /// The keys of the files and directories that were left out. What is stored there stays as it is.
    spared: Vec<Vec<u8>>,
    /// The keys and paths of the files and directories that git ignores.
    ignored: Vec<(Vec<u8>, PathBuf)>,
    /// The directory whose files are the values, if the source is one.
    pub(crate) directory: Option<PathBuf>,
}

impl SourceKeys {
    pub(crate) fn is_empty(&self) -> bool {
        self.values.keys().all(|key| is_reserved(key))
    }

    /// Gives each value without a type that of the `current` key, or else a default.
    pub(crate) fn into_wanted(self, current: &KeySet) -> Result<KeySet, ToolError> {
        self.refuse_ignored_keys(current)?;
        let typed = self.values.into_iter().map(|(key, value)| {
            let value = value.into_wanted(current.get(&key));
            (key, value)
        });
        let mut wanted: KeySet = typed.collect();
        for name in self.spared {
            let starting = current.range(name.clone()..);
            for (key, value) in starting.take_while(|(key, _)| key.starts_with(&name)) {
                if matches!(key[name.len()..], [] | [b'/', ..]) {
                    wanted.insert(key.clone(), value.clone());
                }
            }
        }
        Ok(wanted)
    }

    /// Programs may read the key of an ignored file, so it must neither stay old nor be pruned.
    fn refuse_ignored_keys(&self, current: &KeySet) -> Result<(), ToolError> {
        for (name, path) in &self.ignored {
            let starting = current.range(name.clone()..).map(|(key, _)| key);
            for key in starting.take_while(|key| key.starts_with(name)) {
                let file = match &key[name.len()..] {
                    [] => path.clone(),
                    [b'/', rest @ ..] => path.join(platform::os_string(rest)),
                    _ => continue,
                };
                if file.is_file() {
                    let problem = format!(
                        "git ignores this file, but it has the key `{}`. To go on storing it, use `git add -f`, or apply a copy outside the checkout; otherwise delete the key with `conclave del`",
                        key_name::shown(key)
                    );
                    let text = format!("nothing was changed: `{}`: {problem}", file.display());
                    return Err(ToolError::new(Status::Data, text));
                }
            }
        }
        Ok(())
    }
}

/// Reads the keys that a source has for `folder`. The path `-` is standard input. Blocks.
pub(crate) fn read(
    path: &Path,
    flags: &SourceFlags,
    folder: &str,
) -> Result<SourceKeys, ToolError> {
    let mut keys = KeyCollector::new(folder, flags.source_folder.as_deref().map(folder_name));
    let is_directory = path != Path::new("-") && path.is_dir();
    if !is_directory {
        let input = open_input(path)?.take(SOURCE_BYTES as u64 + 1);
        let bytes = memory::read_all(input).map_err(|error| match error.kind() {
            ErrorKind::OutOfMemory => invalid(path, memory::NO_MEMORY),
            _ => ToolError::reading(path, &error),
        })?;
        let fits_in_a_key = bytes.len() <= limits::VALUE_BYTES;
        read_file(path, bytes, flags, &mut keys).map_err(|error| {
            let is_settings = matches!(error, SourceError::Other(_));
            let advice = if is_settings && fits_in_a_key {
                STORE_WHOLE
            } else {
                ""
            };
            ToolError::new(Status::Data, about(path, &error.into_message()) + advice)
        })?;
    } else if flags.format.is_some() || flags.document.is_some() {
        return Err(ToolError::new(
            Status::Usage,
            about(
                path,
                "this is a directory, and --format and --document are for files",
            ),
        ));
    } else {
        directory::read(path, &mut keys)?;
    }
    let (mut keys, warnings) = keys.finish().map_err(|reason| invalid(path, &reason))?;
    let source_folder = flags.source_folder.as_deref().unwrap_or_default();
    keys.directory = is_directory.then(|| path.join(source_folder));
    for warning in warnings {
        say(&format!("warning: {}", about(path, &warning)));
    }
    if keys.is_empty() && !keys.ignored.is_empty() {
        let problem = "git ignores all of its files; apply a copy outside the checkout";
        return Err(invalid(path, problem));
    }
    Ok(keys)
}

fn read_file(
    path: &Path,
    bytes: Vec<u8>,
    flags: &SourceFlags,
    keys: &mut KeyCollector<'_>,
) -> Result<(), SourceError> {
    if bytes.len() > SOURCE_BYTES {
        return Err(SourceError::Other(collector::too_large()));
    }
    // For the decoded text, and for a reader's copy of one huge value.
    memory::check_room(2 * bytes.len())?;
    let named = flags.format.map(Reading::As);
    let named = named.or_else(|| Reading::of_name(path));
    let is_properties = named == Some(Reading::As(SourceFormat::Properties));
    let decoded = match decode(&bytes) {
        Ok(text) => text,
        // Java's resource bundles fall back to ISO 8859-1 too.
        Err(error) if is_properties && error.fault == TextFault::NotUtf8 => {
            keys.warn(|| "this is not UTF-8, and is read as ISO 8859-1".to_owned());
            decode_latin1(&bytes)
        }
        Err(error) => return Err(SourceError::Other(format!("{error}{READ_BACKUP}"))),
    };
    let text = &with_unix_line_ends(&decoded);
    drop(decoded);
    drop(bytes);
    if text.trim().is_empty() {
        return Ok(());
    }
    if let Some(fault) = merge_conflict(text) {
        let message = at_line(fault.line, &fault.reason());
        return Err(SourceError::WithoutAdvice(message));
    }
    match named.map_or_else(|| Reading::of_unnamed(text), Ok)? {
        Reading::As(SourceFormat::Yaml) if flags.document.is_some() => {
            yaml::read(text, flags.document, keys)
        }
        Reading::As(SourceFormat::Properties) if flags.document.is_some() => {
            properties::read(text, flags.document, keys)
        }
        _ if flags.document.is_some() => Err(SourceError::WithoutAdvice(
            "--document is for YAML and .properties files".to_owned(),
        )),
        Reading::As(format) => read_as(format, text, keys),
        Reading::JsonOrExport => {
            let text = &json::without_comments(text)?;
            match SourceFormat::of_json(text)? {
                SourceFormat::Json => Ok(json::read(text, keys)?),
                export => read_as(export, text, keys),
            }
        }
    }
}

fn read_as(
    format: SourceFormat,
    text: &str,
    keys: &mut KeyCollector<'_>,
) -> Result<(), SourceError> {
    match format {
        SourceFormat::Json => Ok(json::read(&json::without_comments(text)?, keys)?),
        SourceFormat::Yaml => yaml::read(text, None, keys),
        SourceFormat::Ini => ini::read(text, keys),
        SourceFormat::Properties => properties::read(text, None, keys),
        SourceFormat::Toml => nested_toml::read(text, keys),
        SourceFormat::Env => dotenv::read(text, keys),
        SourceFormat::Export => read_export(text, None, keys),
        SourceFormat::Conclave => read_export(text, Some(ExportFormat::Conclave), keys),
        SourceFormat::Etcd => read_export(text, Some(ExportFormat::Etcd), keys),
        SourceFormat::Consul => read_export(text, Some(ExportFormat::Consul), keys),
    }
}

/// Ends each line with LF, so that values of several lines do not depend on the editor.
fn with_unix_line_ends(text: &str) -> String {
    if text.contains('\n') {
        text.replace("\r\n", "\n")
    } else {
        text.replace('\r', "\n")
    }
}

fn read_export(
    text: &str,
    format: Option<ExportFormat>,
    keys: &mut KeyCollector<'_>,
) -> Result<(), SourceError> {
    let read = import::read(text.as_bytes(), format, &mut |entry| {
        let (key, value) = entry.into_source();
        keys.add_exported(&key, value)
            .map_err(SourceError::into_message)
    });
    // The reader's advice names the flag of `import`. In `diff`, that flag takes a revision.
    let refusal = |message: String| {
        let message = message.replace(import::USE_APPLY, "");
        let message = message.replace(" --from", " --format");
        // Any JSON list is tried as an export, even a program's own data.
        if text.contains("\"key\"") || text.contains("\"Key\"") {
            SourceError::WithoutAdvice(message)
        } else {
            SourceError::Other(message)
        }
    };
    let totals = read.map_err(refusal)?;
    totals.check_values().map_err(refusal)?;
    for warning in totals.warnings() {
        keys.warn(|| warning);
    }
    Ok(())
}

/// Puts the line of a byte offset before a message.
fn at_offset(text: &str, offset: usize, message: &str) -> String {
    let line = 1 + text
        .bytes()
        .take(offset)
        .filter(|byte| *byte == b'\n')
        .count();
    at_line(line, message)
}

fn at_line(line: usize, message: &str) -> String {
    format!("line {line}: {message}")
}

/// Puts the file's name before a message.
fn about(path: &Path, message: &str) -> String {
    let message = import::shorten(message);
    if path == Path::new("-") {
        format!("standard input: {message}")
    } else {
        format!("`{}`: {message}", path.display())
    }
}

fn invalid(path: &Path, reason: &str) -> ToolError {
    ToolError::new(Status::Data, about(path, reason))
}
