//! Parses the command line into an action: run a node, run a tool, or print a text.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::parser::ValueSource;
use clap::{Command, CommandFactory, FromArgMatches};

use super::backup::BackupFlags;
use super::client_command::ClientCommand;
use super::doctor::{DoctorFlags, NodeSelection};
use super::from_etcd::choose_variables;
use super::parse_client;
use super::recover::Recover;
use super::reset::Reset;
use super::restore::Restore;
use super::secret::{SecretCommand, matches_of};
use super::slips;
use super::token::TokenCommand;
use super::usage::{ConfigFlags, OVERVIEW, node_command};
use crate::config::cli::{Flags, node_name, resolve};
use crate::config::in_memory::refuse_ignored_directory;
use crate::config::layers::{EarlyExit, Layers, Source};
use crate::config::values::refuse_secret_text;
use crate::config::{CompatEnvironment, Config, ConfigError, HostPort, image};

/// The commands that are not client commands.
pub(super) const COMMANDS: [&str; 8] = [
    "config", "doctor", "backup", "restore", "recover", "reset", "secret", "token",
];

/// The flags besides `-haddr` that tell `doctor` which node is meant.
const NODE_SELECTORS: [&str; 9] = [
    "config", "id", "raddr", "hlisten", "rlisten", "data-dir", "inmem", "join", "cluster",
];

const DEFAULT_HTTP_PORT: u16 = 11_000;

/// What to do instead of running a node.
#[derive(Debug)]
pub(super) enum Tool {
    Doctor {
        config: Box<Config>,
        selection: NodeSelection,
        json: bool,
    },
    Backup(Box<BackupFlags>),
    Restore(Restore),
    Recover(Recover),
    Reset(Reset),
    Secret(SecretCommand),
    Token(Box<TokenCommand>),
}

/// What the command line asks for.
#[derive(Debug)]
pub(super) enum Invocation {
    /// A node, with a note for its user.
    Run(Box<Config>, Option<String>),
    Client(Box<ClientCommand>),
    /// A subcommand that does not run a node.
    Tool(Box<Tool>),
    /// `--help`, `--version` or `config`: print the text and exit with 0.
    Show(String),
}

/// Parses the command line, the environment and the configuration file.
///
/// # Errors
///
/// A flag or a key is unknown, or a value is not acceptable; the text names it.
pub(super) fn parse(
    arguments: impl IntoIterator<Item = OsString>,
    compat_env: &CompatEnvironment,
) -> Result<Invocation, ConfigError> {
    let mut arguments: Vec<_> = arguments.into_iter().collect();
    // A bare `help` or `version` would otherwise be taken for a data directory.
    match arguments.get(1).and_then(|first| first.to_str()) {
        Some("help") => {
            arguments.remove(1);
            arguments.push("--help".into());
        }
        Some("version") => arguments[1] = "--version".into(),
        _ => {}
    }
    let original = arguments.clone();
    for argument in arguments
        .iter_mut()
        .take_while(|argument| *argument != "--")
    {
        two_dashes(argument);
    }
    if let Some(refusal) = slips::command_or_directory(&arguments) {
        return Err(ConfigError::Usage(refusal));
    }
    let parsed = match parse_client::recognise(&original) {
        Some(command) => command.map(Invocation::Client),
        None => node_or_tool(arguments, compat_env),
    };
    match parsed {
        Err(EarlyExit::Show(text)) => Ok(Invocation::Show(text)),
        Err(EarlyExit::Wrong(error)) => Err(error),
        Ok(parsed) => Ok(parsed),
    }
}

fn node_or_tool(
    mut arguments: Vec<OsString>,
    compat_env: &CompatEnvironment,
) -> Result<Invocation, EarlyExit> {
    refuse_secret_text(&arguments)?;
    parse_client::move_tool_first(&mut arguments);
    let first = arguments.get(1).and_then(|first| first.to_str());
    if first == Some("-h") {
        return Ok(Invocation::Show(format!(
            "Conclave is a distributed key-value and lock store.\n\n{OVERVIEW}"
        )));
    }
    let command = COMMANDS.into_iter().find(|name| first == Some(*name));
    if command.is_some() {
        arguments.remove(1);
    }
    match command {
        None => {
            let words = arguments.get(parse_client::command_index(&arguments)..);
            let mistyped = words.and_then(slips::mistyped_command_with_arguments);
            match slips::lone_word(&arguments).or(mistyped) {
                Some(hint) => Err(ConfigError::Usage(hint).into()),
                None => node(&arguments, compat_env),
            }
        }
        Some("config") => show(&arguments, compat_env),
        Some("doctor") => doctor(&arguments, compat_env),
        Some(command) => tool(command, &arguments).map(|tool| Invocation::Tool(Box::new(tool))),
    }
}

fn node(arguments: &[OsString], compat_env: &CompatEnvironment) -> Result<Invocation, EarlyExit> {
    let layers = Layers::new(node_command(), arguments, compat_env)?;
    let flags = Flags::from_arg_matches(layers.matches())?;
    // A command name after flags would be taken for a data directory, which is almost certainly a
    // mistake.
    let given = layers.is_flag("directory").then_some(&flags.directory);
    if let Some(Some(directory)) = given
        && let Some(name) = COMMANDS.iter().find(|name| directory.as_os_str() == **name)
    {
        return Err(EarlyExit::Wrong(ConfigError::Usage(format!(
            "`{name}` is a command and must come first: conclave {name} …; for a directory of that \
             name write ./{name}"
        ))));
    }
    let config = configure(flags, &layers, compat_env)?;
    let note = image::port_warning(&config, compat_env);
    Ok(Invocation::Run(Box::new(config), note))
}

/// Returns the configuration of the node that `conclave -c FILE` starts.
pub(super) fn node_of_file(path: &Path) -> Result<Config, EarlyExit> {
    let (arguments, none) = (
        ["conclave".into(), "-c".into(), path.into()],
        CompatEnvironment::default(),
    );
    let layers = Layers::new(node_command(), &arguments, &none)?;
    resolve_layers(Flags::from_arg_matches(layers.matches())?, &layers, &none)
}

fn doctor(arguments: &[OsString], compat_env: &CompatEnvironment) -> Result<Invocation, EarlyExit> {
    let layers = Layers::new(DoctorFlags::command(), arguments, compat_env)?;
    let DoctorFlags { flags, json, addr } = DoctorFlags::from_arg_matches(layers.matches())?;
    let address = addr.as_deref().and_then(first_node_address);
    // The variable is shared with the other commands, for which it may name a proxy.
    if address.is_none() && layers.is_flag("addr") {
        return Err(ConfigError::Usage(format!(
            "--addr {:?} is not the address of a node: doctor needs HOST or HOST:PORT",
            addr.unwrap_or_default()
        ))
        .into());
    }
    let is_set = |flag: &str| layers.source(flag) != Source::Default;
    let has_address = is_set("haddr") || compat_env.port.is_some() || compat_env.cluster.is_some();
    let has_settings = has_address || NODE_SELECTORS.into_iter().any(is_set);
    // The variable is meant for the client commands, so a node's settings take precedence.
    let selection = match address {
        Some(address) if !has_settings || (layers.is_flag("addr") && !has_address) => {
            NodeSelection::Address(address)
        }
        _ if has_settings => NodeSelection::Settings,
        _ => NodeSelection::Default,
    };
    let config = Box::new(configure(flags, &layers, compat_env)?);
    Ok(Invocation::Tool(Box::new(Tool::Doctor {
        config,
        selection,
        json,
    })))
}

/// Returns the first address of a list, with the default port if it has none. A URL needs its port.
fn first_node_address(list: &str) -> Option<HostPort> {
    let mut words = list.split(|it: char| it == ',' || it.is_whitespace());
    let first = words.find(|word| !word.is_empty())?;
    // A bare number is a port without its colon.
    let may_be_host = !first.contains('/') && !first.bytes().all(|byte| byte.is_ascii_digit());
    let with_port = may_be_host.then(|| format!("{first}:{DEFAULT_HTTP_PORT}"));
    let mut candidates = [first.to_owned()].into_iter().chain(with_port);
    candidates.find_map(|it| it.parse().ok())
}

fn show(arguments: &[OsString], compat_env: &CompatEnvironment) -> Result<Invocation, EarlyExit> {
    let layers = Layers::new(ConfigFlags::command(), arguments, compat_env)?;
    let ConfigFlags { flags } = ConfigFlags::from_arg_matches(layers.matches())?;
    let config = configure(flags, &layers, compat_env)?;
    let address = |address: &HostPort| address.to_string();
    // Settings whose defaults depend on other settings.
    let mut derived = vec![
        ("hlisten", address(&config.http_listen)),
        ("rlisten", address(&config.raft_listen)),
    ];
    if let Some(data_dir) = &config.data_dir {
        derived.push(("data-dir", data_dir.to_string_lossy().into_owned()));
    }
    // In a saved file, these would keep the node from deriving its addresses.
    if !config.may_derive_addresses() {
        derived.extend([
            ("haddr", address(&config.http)),
            ("raddr", address(&config.raft)),
        ]);
    }
    Ok(Invocation::Show(layers.effective(&config.name, &derived)))
}

/// Returns the configuration of a node that is to start.
fn configure(
    flags: Flags,
    layers: &Layers,
    compat_env: &CompatEnvironment,
) -> Result<Config, EarlyExit> {
    let data_dir = flags.data_directory(None);
    let config = resolve_layers(flags, layers, compat_env)?;
    refuse_ignored_directory(&config, data_dir.as_deref(), layers)?;
    Ok(config)
}

fn resolve_layers(
    flags: Flags,
    layers: &Layers,
    compat_env: &CompatEnvironment,
) -> Result<Config, EarlyExit> {
    if layers.is_flag("directory") && layers.is_flag("data_dir") {
        let text = "the data directory is given twice: as DATA_DIR and with -data-dir";
        return Err(EarlyExit::Wrong(ConfigError::Usage(text.to_owned())));
    }
    let mut config = resolve(flags, compat_env).map_err(|error| {
        // If the value came from a file, point to its line.
        let source = error.flag().map(|flag| layers.source(flag));
        EarlyExit::Wrong(match source {
            Some(Source::File(location)) => ConfigError::File(format!("{location}: {error}")),
            _ if matches!(error, ConfigError::Both("-insecure", "-secure"))
                && image::is_in_image() =>
            {
                ConfigError::Usage(format!(
                    "{error}. The image sets CONCLAVE_SECURE=true: set it to false"
                ))
            }
            _ => error,
        })
    })?;
    // A file does not count, because `conclave config` writes the default `secure = false` into it.
    let source = layers.source("-secure");
    let is_explicit = matches!(source, Source::Flag(_) | Source::Environment(_));
    config.allows_open_copy |= is_explicit && !config.secure;
    Ok(config)
}

/// Parses the arguments of the subcommand `command`.
fn tool(command: &str, arguments: &[OsString]) -> Result<Tool, EarlyExit> {
    let tool = match command {
        "backup" => {
            let command = choose_variables(BackupFlags::command(), arguments);
            let given = matches_of(command.clone(), arguments)?;
            let mut line = arguments.to_vec();
            if let Some(path) = given.get_one::<PathBuf>("config") {
                line.splice(1..1, parse_client::flags_of_file(path, &given, "from")?);
            }
            Tool::Backup(Box::new(parsed_with(command, &line)?))
        }
        "restore" => Tool::Restore(parsed(arguments)?),
        "reset" => Tool::Reset(parsed_with(Reset::command_here(), arguments)?),
        "secret" => Tool::Secret(parsed(arguments)?),
        "token" => Tool::Token(Box::new(token_command(arguments)?)),
        _ => Tool::Recover(parsed(arguments)?),
    };
    match &tool {
        Tool::Restore(Restore { node, .. }) | Tool::Recover(Recover { node, .. }) => {
            node.check()?
        }
        Tool::Reset(reset) => drop(reset.id.clone().map(node_name).transpose()?),
        Tool::Doctor { .. } | Tool::Backup(_) | Tool::Secret(_) | Tool::Token(_) => {}
    }
    Ok(tool)
}

fn token_command(arguments: &[OsString]) -> Result<TokenCommand, EarlyExit> {
    let mut matches = matches_of(TokenCommand::command(), arguments)?;
    if let Some((_, given)) = matches.subcommand()
        && let Ok(Some(path)) = given.try_get_one::<PathBuf>("config")
    {
        let of_file = parse_client::flags_of_file(path, given, "addr")?;
        let line = [&arguments[..2], &of_file, &arguments[2..]].concat();
        matches = matches_of(TokenCommand::command(), &line)?;
    }
    Ok(TokenCommand::of_matches(&matches)?)
}

fn parsed<T: CommandFactory + FromArgMatches>(arguments: &[OsString]) -> Result<T, EarlyExit> {
    parsed_with(T::command(), arguments)
}

fn parsed_with<T: FromArgMatches>(
    command: Command,
    arguments: &[OsString],
) -> Result<T, EarlyExit> {
    let matches = matches_of(command, arguments)?;
    // clap cannot refuse only the flag: `--data-dir` wins over the variable of `--from`.
    let is_given = |name| {
        matches.try_contains_id(name).is_ok()
            && matches.value_source(name) == Some(ValueSource::CommandLine)
    };
    if is_given("from") && is_given("data_dir") {
        return Err(ConfigError::Usage(
            "--addr or --from cannot be used with --data-dir".to_owned(),
        )
        .into());
    }
    Ok(T::from_arg_matches(&matches)?)
}

/// Accepts `-id` as `--id`, for compatibility with programs that use Go's flag package.
fn two_dashes(argument: &mut OsString) {
    let rest = argument.to_str().and_then(|text| text.strip_prefix('-'));
    // `-c FILE` and `-h` stay short; everything longer is a long flag.
    if let Some(rest) = rest.filter(|rest| {
        rest.len() > 1 && rest.starts_with(|first: char| first.is_ascii_alphabetic())
    }) {
        *argument = format!("--{rest}").into();
    }
}

#[cfg(test)]
mod tests;
