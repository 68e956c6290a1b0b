//! Recognises the format of a source file: by its name, or else by how it starts.

use std::collections::BTreeMap;
use std::path::Path;

use clap::ValueEnum;
use serde_json::value::RawValue;

use crate::cli::client::import;

const NO_YAML: &str = "YAML is not supported; convert it to JSON, such as with `yq -o json`";

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(super) enum SourceFormat {
    Json,
    Toml,
    Env,
    // Any of the following three.
    Export,
    Conclave,
    Etcd,
    Consul,
}

impl SourceFormat {
    pub(super) fn recognise(path: &Path, text: &str) -> Result<Self, String> {
        let name = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .to_lowercase();
        match name.rsplit_once('.').unwrap_or_default().1 {
            "json" => Self::of_json(text),
            "jsonl" | "ndjson" => Ok(Self::Export),
            "toml" => Ok(Self::Toml),
            "yaml" | "yml" => Err(NO_YAML.to_owned()),
            _ if name.split('.').skip(1).any(|part| part == "env") => Ok(Self::Env),
            _ => Self::of_first_line(text),
        }
    }

    fn of_first_line(text: &str) -> Result<Self, String> {
        let mut lines = (1..).zip(text.lines().map(str::trim));
        let Some((number, line)) =
            lines.find(|(_, line)| !line.is_empty() && !line.starts_with('#'))
        else {
            return Ok(Self::Env);
        };
        let is_json_list = line
            .strip_prefix('[')
            .is_some_and(|rest| matches!(rest.trim_start().chars().next(), None | Some('{' | ']')));
        let (name, rest) = line.split_at(line.find(['=', ':']).unwrap_or(line.len()));
        let is_spaced = name.ends_with([' ', '\t']) && !name.starts_with("export ");
        if line.starts_with('{') || is_json_list {
            Self::of_json(text)
        } else if line.starts_with('[') || (rest.starts_with('=') && is_spaced) {
            Ok(Self::Toml)
        } else if rest.starts_with('=') {
            Ok(Self::Env)
        } else if line == "---" || line.starts_with("- ") || rest == ":" || rest.starts_with(": ") {
            Err(format!("line {number}: {NO_YAML}"))
        } else {
            Err(format!(
                "line {number}: this is not an export, JSON, TOML or a .env file; to store files as they are, name their directory"
            ))
        }
    }

    /// Tells an export from a nested object.
    fn of_json(text: &str) -> Result<Self, String> {
        if text.trim_start().starts_with('[') {
            return Ok(Self::Export);
        }
        let mut objects =
            serde_json::Deserializer::from_str(text).into_iter::<BTreeMap<String, &RawValue>>();
        let Some(Ok(first)) = objects.next() else {
            // The reader reports the error.
            return Ok(Self::Json);
        };
        let has_any = |names: &[&str]| names.iter().any(|name| first.contains_key(*name));
        let has_only = |names: &[&str]| first.keys().all(|name| names.contains(&name.as_str()));
        let has_etcd_header = first
            .get("header")
            .is_some_and(|it| it.get().contains("\"revision\""));
        if has_only(&import::ETCD_FIELDS) && (has_etcd_header || has_any(&["kvs"])) {
            Ok(Self::Etcd)
        } else if !has_any(&["key", "key_base64"]) {
            Ok(Self::Json)
        } else if has_any(&["mod_revision"]) || objects.next().is_some() {
            Ok(Self::Export)
        } else if has_only(&import::FIELDS) && has_any(&["value", "value_base64"]) {
            Err("this may be an export of one key, or an object with the names `key` and `value`; add --format export or --format json".to_owned())
        } else {
            Ok(Self::Json)
        }
    }
}
