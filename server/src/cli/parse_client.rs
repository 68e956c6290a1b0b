//! Recognises the command line of a client command.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::parser::ValueSource;
use clap::{ArgMatches, Command, CommandFactory as _, FromArgMatches as _};
use conclave_commands::stderr::print_stderr;
use conclave_security::security::SECRET_FILE;

use super::client_command::ClientCommand;
use super::secret::matches_of;
use super::slips;
use crate::config::ConfigError;
use crate::config::layers::EarlyExit;
use crate::config::values::refuse_secret_text;

/// Flags with a value that may also stand before the command.
const LEADING: [&str; 10] = [
    "a", "addr", "timeout", "level", "client", "token", "cacert", "secret", "c", "config",
];

/// Parses a line whose first word is a client command. Returns `None` for any other line.
pub(super) fn recognise(arguments: &[OsString]) -> Option<Result<Box<ClientCommand>, EarlyExit>> {
    let all = ClientCommand::command();
    let index = command_index(arguments);
    let command = all.find_subcommand(arguments.get(index)?)?;
    let mut line = arguments.to_vec();
    line[1..=index].rotate_right(1);
    for argument in line
        .iter_mut()
        .skip(2)
        .take_while(|argument| *argument != "--")
    {
        if is_long_flag(command, argument) {
            *argument = format!("-{}", argument.to_string_lossy()).into();
        }
    }
    Some(parse(all, &line))
}

fn flag_name(argument: &OsString) -> Option<&str> {
    let name = argument.to_str()?.strip_prefix('-')?;
    name.strip_prefix('-').unwrap_or(name).split('=').next()
}

/// Moves the name of a tool that talks to a node in front of leading flags such as `--addr`.
pub(super) fn move_tool_first(arguments: &mut [OsString]) {
    let index = command_index(arguments);
    let words = match arguments.get(index..) {
        Some([name, ..]) if name == "backup" || name == "doctor" => 1,
        Some([name, verb, ..]) if name == "token" && verb != "show" => 2,
        _ => return,
    };
    arguments[1..index + words].rotate_right(words);
}

/// Returns the index of the first argument after the leading flags.
pub(super) fn command_index(arguments: &[OsString]) -> usize {
    let mut index = 1;
    while let Some(name) = arguments.get(index).and_then(flag_name) {
        if !LEADING.contains(&name) {
            return 1;
        }
        index += if arguments[index].as_encoded_bytes().contains(&b'=') {
            1
        } else {
            2
        };
    }
    index
}

/// Returns true for a long flag with one dash. Other arguments, such as `-rl`, stay as they are.
fn is_long_flag(command: &Command, argument: &OsString) -> bool {
    let name = flag_name(argument).filter(|_| !argument.as_encoded_bytes().starts_with(b"--"));
    name.is_some_and(|name| {
        // `-cluster` is not `-c luster`.
        name == "help"
            || (name.starts_with('c') && name != "c")
            || (command.get_subcommands().chain([command]))
                .flat_map(Command::get_arguments)
                .any(|it| it.get_long() == Some(name))
    })
}

fn parse(all: Command, line: &[OsString]) -> Result<Box<ClientCommand>, EarlyExit> {
    let mut matches = matches_of(all.clone(), line).map_err(|exit| {
        match (exit, refuse_secret_text(line)) {
        // clap's message could repeat the argument.
        (EarlyExit::Wrong(_), Err(_)) => EarlyExit::Wrong(ConfigError::Usage(
            "the command line is not valid, and has the text of a key or token: -secret and -token \
             take the name of a file, and a value that starts with a dash needs -- before it"
                .to_owned(),
        )),
        (exit, _) => exit,
    }
    })?;
    if let Some((_, flags)) = matches.subcommand()
        && let Ok(Some(path)) = flags.try_get_one::<PathBuf>("config")
    {
        matches = matches_of(
            all,
            &[&line[..2], &flags_of_file(path, flags, "addr")?, &line[2..]].concat(),
        )?;
    }
    if let Some(warning) = slips::warning(line, &matches) {
        print_stderr(&format!("conclave: warning: {warning}"));
    }
    Ok(Box::new(ClientCommand::from_arg_matches(&matches)?))
}

/// Returns the flags that `-c FILE` stands for, as far as they are not `given` in another way.
/// `address` is the name of the flag for the node's address.
pub(super) fn flags_of_file(
    path: &Path,
    given: &ArgMatches,
    address: &str,
) -> Result<Vec<OsString>, EarlyExit> {
    let (node, mut flags) = (super::parse::node_of_file(path)?, Vec::new());
    if given.value_source(address) != Some(ValueSource::CommandLine) {
        flags.push(format!("--{address}={}", node.http).into());
    }
    if node.is_secured() && !given.contains_id("secret") && !given.contains_id("token") {
        let stored = node.data_dir.map(|directory| directory.join(SECRET_FILE));
        let files: Vec<_> = node.secret_file.into_iter().chain(stored).collect();
        let file = files.iter().find(|it| it.exists()).or(files.first());
        flags.extend(
            file.into_iter()
                .flat_map(|it| ["--secret".into(), it.into()]),
        );
    }
    Ok(flags)
}
