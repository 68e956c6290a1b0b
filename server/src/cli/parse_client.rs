//! Recognises the command line of a client command.
//!
//! Before these commands existed, `conclave status` started a node in the directory `./status`. Such
//! a line still starts a node if that directory is a node's, or if the line has a flag that only a
//! node takes.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::parser::ValueSource;
use clap::{ArgMatches, Command, CommandFactory as _, FromArgMatches as _};

use super::client::ClientCommand;
use super::secret::matches_of;
use super::{print_stderr, slips};
use crate::config::ConfigError;
use crate::config::cli::Flags;
use crate::config::layers::{EarlyExit, without_empty_variable};
use crate::config::values::refuse_secret_text;
use crate::security::SECRET_FILE;
use crate::storage::IDENTITY_FILE;

/// Flags with a value that may also stand before the command.
const LEADING: [&str; 7] = ["a", "addr", "timeout", "level", "client", "token", "cacert"];
/// Flags that both a node and a client command take.
const COMMON: [&str; 3] = ["secret", "c", "config"];
/// Commands whose names version 0.3.0 took for a data directory. Each needs an argument that a node
/// refuses.
const NEWER: [&str; 7] = ["diff", "apply", "rollback", "cp", "mv", "mirror", "env"];

/// What a command line is, as far as client commands are concerned.
#[derive(Debug)]
pub(super) enum ClientLine {
    Command(Result<Box<ClientCommand>, EarlyExit>),
    /// A node whose data directory is named like a command, with a note for its user.
    Node(String),
    Other,
}

impl ClientLine {
    fn node(name: &str) -> Self {
        Self::Node(node_note(name))
    }
}

/// Returns the note for a node whose data directory is named like a command.
pub(super) fn node_note(name: &str) -> String {
    format!(
        "starting a node with the data directory `{name}`, and not the command of that name; \
         write ./{name} to make that clear"
    )
}

/// `for_node` is the same line as a node reads it.
pub(super) fn recognise(arguments: &[OsString], for_node: &[OsString]) -> ClientLine {
    let all = ClientCommand::command();
    let index = command_index(arguments);
    let Some(command) = arguments
        .get(index)
        .and_then(|name| all.find_subcommand(name))
    else {
        return match arguments {
            [_, flag, _, name] if is_common(flag) && all.find_subcommand(name).is_some() => {
                ClientLine::node(&name.to_string_lossy())
            }
            _ => ClientLine::Other,
        };
    };
    let name = command.get_name().to_owned();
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
    let parsed = parse(all, &line);
    // `--id` names a write, and `-id` a node.
    let is_node_flag =
        |flag: &OsString| flag_name(flag).is_some() && !is_common(flag) && parsed.is_err();
    let has_node_flag = arguments
        .iter()
        .any(|it| it == "-id" || it.as_encoded_bytes().starts_with(b"-id=") || is_node_flag(it));
    let is_node = (has_node_flag
        || stays_node(&name, arguments)
        || Path::new(&name).join(IDENTITY_FILE).exists())
        && Flags::command()
            .mut_args(without_empty_variable)
            .try_get_matches_from(for_node)
            .is_ok();
    match is_node {
        true => ClientLine::node(&name),
        false => ClientLine::Command(parsed),
    }
}

/// Returns true if a line with a newer command's name keeps its meaning, provided that a node accepts it.
fn stays_node(name: &str, arguments: &[OsString]) -> bool {
    let mut flags = arguments.iter().skip(1).filter_map(flag_name);
    NEWER.contains(&name) && flags.any(|flag| !COMMON.contains(&flag))
}

fn is_common(argument: &OsString) -> bool {
    flag_name(argument).is_some_and(|name| COMMON.contains(&name))
}

/// Returns true for `conclave WORD -c FILE`, unless `./WORD` is a node's directory.
pub(super) fn has_only_config_file(arguments: &[OsString]) -> bool {
    let ([_, word, flag] | [_, word, flag, _]) = arguments else {
        return false;
    };
    let has_value = flag.as_encoded_bytes().contains(&b'=');
    matches!(flag_name(flag), Some("c" | "config"))
        && has_value == (arguments.len() == 3)
        && !Path::new(word).join(IDENTITY_FILE).exists()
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
        Some([name, verb, ..]) if name == "token" && verb == "revoke" => 2,
        _ => return,
    };
    arguments[1..index + words].rotate_right(words);
}

/// Returns the index of the first argument after the leading flags.
pub(super) fn command_index(arguments: &[OsString]) -> usize {
    let (mut index, mut is_of_client) = (1, false);
    while let Some(name) = arguments.get(index).and_then(flag_name) {
        if !COMMON.contains(&name) && !LEADING.contains(&name) {
            return 1;
        }
        is_of_client |= !COMMON.contains(&name);
        index += if arguments[index].as_encoded_bytes().contains(&b'=') {
            1
        } else {
            2
        };
    }
    // `conclave -secret FILE NAME` is a node's line. A node takes no second word.
    let has_word = arguments
        .get(index + 1)
        .is_some_and(|next| flag_name(next).is_none());
    if is_of_client || has_word { index } else { 1 }
}

/// Returns true for a long flag with one dash. Other arguments, such as `-rl`, stay as they are.
fn is_long_flag(command: &Command, argument: &OsString) -> bool {
    let name = flag_name(argument).filter(|_| !argument.as_encoded_bytes().starts_with(b"--"));
    name.is_some_and(|name| {
        // `-cluster` is not `-c luster`.
        name == "help"
            || (name.starts_with('c') && name != "c")
            || command
                .get_arguments()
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
