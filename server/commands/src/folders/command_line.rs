//! Writes `conclave rollback` commands that a user can paste into a shell.

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches};
use conclave_base::util::shell::quoted;

/// The credentials among these flags are names of files.
const REPEATED: [&str; 6] = ["addr", "secret", "token", "cacert", "timeout", "client"];

/// The flags that a printed command repeats, quoted. Values from variables are among them, so that
/// the command reaches the same cluster from another shell.
#[derive(Debug, Clone)]
pub(super) struct RepeatedFlags(String);

impl RepeatedFlags {
    pub(super) fn add(&mut self, name: &str, value: &[u8]) {
        let separator = if value.starts_with(b"-") { '=' } else { ' ' };
        self.0 += &format!(" --{name}{separator}{}", quoted(value));
    }

    pub(super) fn rollback_revision(&self, revision: u64, in_parts: bool) -> String {
        let parts = if in_parts { " --parts" } else { "" };
        format!("conclave rollback --revision {revision}{parts}{}", self.0)
    }

    /// Returns the command that takes back a run in parts. `of_folders` also undoes later changes of
    /// other clients, so it serves only when there are too many parts for one line.
    pub(super) fn rollback_parts(
        &self,
        revisions: &[u64],
        of_folders: Option<String>,
    ) -> Option<String> {
        const MAX_LISTED_PARTS: usize = 20;
        let commands = revisions.iter().map(|it| self.rollback_revision(*it, true));
        of_folders
            .filter(|_| revisions.len() > MAX_LISTED_PARTS)
            .or_else(|| commands.reduce(|earlier, later| format!("{later} && {earlier}")))
    }

    pub(super) fn rollback_folder(&self, folder: &str, to: u64) -> String {
        let (name, flags) = (
            quoted(folder.as_bytes()),
            // The folder may have been empty, and an exact revision is no slip.
            format!("--to {to} --parts --allow-empty{}", self.0),
        );
        match folder.chars().next() {
            None => format!("conclave rollback {name} --all {flags}"),
            Some('-') => format!("conclave rollback {flags} -- {name}"),
            Some(_) => format!("conclave rollback {name} {flags}"),
        }
    }
}

impl FromArgMatches for RepeatedFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut flags = Self(String::new());
        for name in REPEATED {
            if matches.value_source(name) != Some(ValueSource::DefaultValue)
                && let Some(value) = matches.get_raw(name).and_then(|mut values| values.next())
            {
                flags.add(name, value.as_encoded_bytes());
            }
        }
        Ok(flags)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|flags| *self = flags)
    }
}

impl Args for RepeatedFlags {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}
