//! Precedence of settings: flag, then environment, then file, then default.
//!
//! The command line is parsed a second time, with the file's values as the flags' defaults. So
//! values from every source pass the same checks, and a new flag needs no code here.

use std::ffi::OsString;
use std::fmt;
use std::path::PathBuf;

use clap::builder::Resettable;
use clap::error::{ContextKind, ContextValue};
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};
use conclave_base::util::text::escape_controls;
use toml::Value;

use super::ConfigError;
use super::file::{self, FileLine, Setting, SettingType};
use super::forming::CompatEnvironment;

/// Flags that are not node settings and so cannot appear in a file.
const NO_KEYS: [&str; 5] = ["addr", "config", "json", "help", "version"];

/// Where a value comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Source {
    Default,
    File(FileLine),
    Environment(String),
    Flag(String),
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("default"),
            Self::File(location) => write!(f, "file {location}"),
            Self::Environment(variable) => write!(f, "environment {variable}"),
            Self::Flag(flag) => write!(f, "flag {flag}"),
        }
    }
}

/// Why parsing produced no configuration.
#[derive(Debug)]
pub(crate) enum EarlyExit {
    /// Help was requested.
    Show(String),
    Wrong(ConfigError),
}

impl From<clap::Error> for EarlyExit {
    fn from(error: clap::Error) -> Self {
        match error.use_stderr() {
            true => Self::Wrong(ConfigError::Usage(message(error))),
            false => Self::Show(error.to_string()),
        }
    }
}

impl From<ConfigError> for EarlyExit {
    fn from(error: ConfigError) -> Self {
        Self::Wrong(error)
    }
}

/// The command line, environment and file, merged.
#[derive(Debug)]
pub(crate) struct Layers {
    command: Command,
    matches: ArgMatches,
    /// The file's settings, including overridden ones.
    file: Vec<Setting>,
    /// `PORT` or `CLUSTER` is set, which selects the HTTP port unless `-haddr` or `CONCLAVE_HADDR`
    /// is set.
    has_port: bool,
}

impl Layers {
    /// Parses a command line, and the file that it or the environment names.
    ///
    /// # Errors
    ///
    /// Help was requested, or a setting is invalid.
    pub(crate) fn new(
        command: Command,
        arguments: &[OsString],
        compat_env: &CompatEnvironment,
    ) -> Result<Self, EarlyExit> {
        let mut command = command.mut_args(without_empty_variable);
        let matches = command.clone().try_get_matches_from(arguments);
        let mut matches = matches.map_err(|error| naming_the_variable(&command, error))?;
        // A typed `-insecure` overrides `CONCLAVE_SECURE`, which the container image sets.
        if matches.value_source("insecure") == Some(ValueSource::CommandLine)
            && matches.get_one("insecure") == Some(&true)
        {
            command = command.mut_args(|flag| {
                if is_named(&flag, "secure") {
                    flag.env(Resettable::Reset)
                } else {
                    flag
                }
            });
            matches = command.clone().try_get_matches_from(arguments)?;
        }
        let path = matches.get_one::<PathBuf>("config").cloned();
        let mut layers = Self {
            command,
            matches,
            file: Vec::new(),
            has_port: compat_env.port().is_some(),
        };
        let Some(path) = path else {
            return Ok(layers);
        };
        let flags: Vec<&Arg> = settings(&layers.command).collect();
        let file = file::read(&path, &flags).map_err(ConfigError::File)?;
        let mut with_file = layers.command.clone();
        for setting in &file {
            let flag = flags.iter().find(|flag| is_named(flag, &setting.key));
            let Some(flag) = flag else { continue };
            check(&layers.command, flag, setting)?;
            // An empty list is already the default.
            if setting.values.is_empty() || layers.is_overruled(flag) {
                continue;
            }
            let values = setting.values.clone();
            let id = flag.get_id().clone();
            with_file = with_file.mut_arg(id, |flag| flag.default_values(values));
        }
        layers.matches = with_file.try_get_matches_from(arguments)?;
        layers.file = file;
        Ok(layers)
    }

    pub(crate) const fn matches(&self) -> &ArgMatches {
        &self.matches
    }

    /// Returns whether a value is on the command line.
    pub(crate) fn is_flag(&self, id: &str) -> bool {
        self.matches.value_source(id) == Some(ValueSource::CommandLine)
    }

    /// Returns where the value of a flag such as `-haddr` comes from.
    pub(crate) fn source(&self, flag: &str) -> Source {
        let name = flag.trim_start_matches('-');
        match self
            .command
            .get_arguments()
            .find(|flag| is_named(flag, name))
        {
            Some(flag) => self.source_of(flag),
            None => Source::Default,
        }
    }

    /// Returns true for `haddr` when `PORT` overrides the file's value, as any variable would.
    fn is_overruled(&self, flag: &Arg) -> bool {
        self.has_port && is_named(flag, "haddr")
    }

    fn source_of(&self, flag: &Arg) -> Source {
        let name = flag.get_long().unwrap_or_default();
        if name == "data-dir" && self.is_flag("directory") {
            return Source::Flag("DATA_DIR".to_owned());
        }
        match self.matches.value_source(flag.get_id().as_str()) {
            Some(ValueSource::CommandLine) => Source::Flag(format!("-{name}")),
            Some(ValueSource::EnvVariable) => {
                let variable = flag.get_env().unwrap_or_default();
                Source::Environment(variable.to_string_lossy().into_owned())
            }
            _ if self.is_overruled(flag) => Source::Environment("PORT".to_owned()),
            _ => match self.file.iter().find(|setting| setting.key == name) {
                Some(setting) => Source::File(setting.location.clone()),
                None => Source::Default,
            },
        }
    }

    /// Formats all settings as a configuration file. `derived` holds values computed from other
    /// settings; `name` is the node's name.
    pub(crate) fn effective(&self, name: &str, derived: &[(&str, String)]) -> String {
        let mut out = String::from(
            "# Effective configuration. Flags override the environment, which overrides the file.\n\
             # Start a node with it: conclave -c FILE\n",
        );
        for flag in settings(&self.command) {
            let key = flag.get_long().unwrap_or_default();
            let source = self.source_of(flag);
            let line = match (
                self.value(flag),
                derived.iter().find(|(known, _)| *known == key),
            ) {
                (None, None) if key == "id" => {
                    // Commented out: an explicit id could conflict with the name in an existing
                    // data directory.
                    format!("# id = {}", Value::from(name))
                }
                (None, None) => format!("# {key} ="),
                // This also covers a data directory given as DATA_DIR.
                (_, Some((_, value))) => format!("{key} = {}", Value::from(value.as_str())),
                (Some(value), None) => format!("{key} = {value}"),
            };
            out.push_str(&format!("{line}  # {source}\n"));
        }
        out.truncate(out.trim_end().len());
        out
    }

    fn value(&self, flag: &Arg) -> Option<Value> {
        let raw = self.matches.get_raw(flag.get_id().as_str());
        let mut texts = raw
            .into_iter()
            .flatten()
            .map(|value| value.to_string_lossy().into_owned())
            .filter(|value| !value.is_empty());
        match SettingType::of(flag) {
            SettingType::List => Some(Value::from(texts.collect::<Vec<_>>())),
            SettingType::Text | SettingType::Duration => texts.next().map(Value::from),
            SettingType::Number | SettingType::NumberOrAll | SettingType::Size => {
                let text = texts.next()?;
                Some(text.parse().map_or(Value::String(text), Value::Integer))
            }
            SettingType::Switch => {
                let on = self.matches.get_one::<bool>(flag.get_id().as_str());
                on.copied().map(Value::from)
            }
        }
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "part of reading the configuration"
)]
fn variable_of(flag: &Arg) -> Option<OsString> {
    std::env::var_os(flag.get_env()?)
}

/// Treats an empty environment variable as unset. Compose and Helm set a variable to the empty
/// string when a template has no value for it.
pub(crate) fn without_empty_variable(flag: Arg) -> Arg {
    match variable_of(&flag).is_some_and(|value| value.is_empty()) {
        true => flag.env(Resettable::Reset),
        false => flag,
    }
}

/// Adds the environment variable's name to an error caused by its value. clap names only the flag.
fn naming_the_variable(command: &Command, error: clap::Error) -> EarlyExit {
    let context = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    let (usage, value) = (
        context(ContextKind::InvalidArg),
        context(ContextKind::InvalidValue),
    );
    let name = usage.trim_start_matches('-').split([' ', '[', '=']).next();
    let flag = settings(command).find(|flag| flag.get_long() == name);
    let flag = flag.filter(|flag| variable_of(flag).is_some_and(|set| set == *value));
    match flag.and_then(Arg::get_env) {
        Some(variable) => {
            ConfigError::Usage(format!("{}: {}", variable.display(), message(error))).into()
        }
        None => error.into(),
    }
}

/// Returns clap's message, with control characters of the user's input escaped.
fn message(mut error: clap::Error) -> String {
    for kind in [ContextKind::InvalidValue, ContextKind::InvalidArg] {
        if let Some(ContextValue::String(text)) = error.get(kind) {
            error.insert(kind, ContextValue::String(escape_controls(text)));
        }
    }
    error.to_string().trim_end().to_owned()
}

/// Returns the flags that are settings of a node.
fn settings(command: &Command) -> impl Iterator<Item = &Arg> {
    command
        .get_arguments()
        .filter(|flag| flag.get_long().is_some_and(|name| !NO_KEYS.contains(&name)))
}

fn is_named(flag: &Arg, name: &str) -> bool {
    flag.get_long() == Some(name)
}

/// Validates the file's value with the flag's parser, so that an error can name the file.
fn check(command: &Command, flag: &Arg, setting: &Setting) -> Result<(), ConfigError> {
    if SettingType::of(flag) == SettingType::Switch {
        return Ok(());
    }
    let alone = |flag: Arg| flag.env(Resettable::Reset);
    for value in &setting.values {
        let arguments = ["conclave".to_owned(), format!("--{}={value}", setting.key)];
        if let Err(error) = command
            .clone()
            .mut_args(alone)
            .try_get_matches_from(arguments)
        {
            let text = message(error);
            let first = text.lines().next().unwrap_or_default();
            let reason = first.trim_start_matches("error: ");
            let location = &setting.location;
            return Err(ConfigError::File(format!("{location}: {reason}")));
        }
    }
    Ok(())
}
