//! `conclave env`: the keys of folders as environment variables.

mod names;

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use clap::Args;
use conclave_shared::plan::KeySet;

use super::connection::ClusterFlags;
use super::folders::{folder_name, read_folder, read_folder_at};
use super::terminal::print_value;
use super::{CommandResult, key_name, say};
use crate::cli::tool::{Status, ToolError};

pub(super) const HELP: &str = "\
In the folder app/, the key app/db/host becomes DB_HOST: /, - and . become _. The command replaces
this process. Without a command, the variables are printed for sh, bash or zsh.

Names that steer the loader, a shell, an interpreter or this client need --allow. Among them are
LD_*, PATH, BASH_ENV, PS1, NODE_OPTIONS, HTTPS_PROXY and CONCLAVE_*.

Examples:
  conclave env common/ app/ -- ./server
  variables=$(conclave env app/) && eval \"$variables\"

Exit codes: that of the command, or 1 a folder has no keys, 64 invalid command line, 65 a key cannot
be a variable, 69 no node or no leader, 77 refused, 126 the command cannot run, 127 no such command.";

/// Linux starts no program while one `NAME=value`, with its final NUL, is larger.
const VARIABLE_BYTES: usize = 128 << 10;

#[derive(Debug, Args)]
pub(in crate::cli) struct EnvFlags {
    /// The folders. A later folder wins over an earlier one.
    #[arg(required = true, value_name = "FOLDER")]
    folders: Vec<String>,
    /// Replace variables that are set already.
    #[arg(long = "override")]
    overrides: bool,
    /// Let a key set this protected variable, such as PATH. May be repeated.
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = names::parse)]
    allow: Vec<String>,
    /// Accept a folder without keys.
    #[arg(long)]
    allow_empty: bool,
    /// The command and its arguments.
    #[arg(last = true)]
    command: Vec<OsString>,
    #[command(flatten)]
    connection: ClusterFlags,
}

type VariableValues = BTreeMap<String, Vec<u8>>;

pub(super) async fn run(flags: EnvFlags) -> CommandResult {
    let (cluster, mut variables) = (flags.connection.open()?, VariableValues::new());
    let mut first_revision = None;
    for folder in &flags.folders {
        let folder = folder_name(folder);
        let (revision, mut keys) = read_folder(&cluster, &folder).await?;
        // One transaction may change several of the folders.
        let first = *first_revision.get_or_insert(revision);
        if first != revision {
            keys = read_folder_at(&cluster, &folder, first).await?;
        }
        let of_folder = variables_of(&folder, keys, &flags.allow)?;
        if of_folder.is_empty() && !flags.allow_empty {
            let text = format!(
                "the folder `{folder}` has no keys; check its name, or add --allow-empty (a command needs -- before it)"
            );
            return Err(ToolError::new(Status::No, text));
        }
        variables.extend(of_folder);
    }
    if !flags.overrides {
        leave_out_set_variables(&mut variables);
    }
    let [program, arguments @ ..] = &flags.command[..] else {
        print_value(&shell_script(&variables))?;
        return Ok(0);
    };
    let variables = variables
        .iter()
        .map(|(name, value)| (name, OsStr::from_bytes(value)));
    let error = Command::new(program).args(arguments).envs(variables).exec();
    let (code, cause) = match error.kind() {
        io::ErrorKind::NotFound => (127, ""),
        io::ErrorKind::ArgumentListTooLong => (126, "the variables together are too large: "),
        _ => (126, ""),
    };
    say(&format!(
        "cannot run `{}`: {cause}{error}",
        program.display()
    ));
    Ok(code)
}

fn variables_of(
    folder: &str,
    keys: KeySet,
    allowed: &[String],
) -> Result<VariableValues, ToolError> {
    let (mut variables, mut keys_by_name) = (VariableValues::new(), BTreeMap::new());
    for (key, value) in keys {
        // Consul marks a folder with such a key, and an import keeps it.
        if key.ends_with(b"/") && value.bytes.is_empty() {
            continue;
        }
        let name = names::of_key(key.strip_prefix(folder.as_bytes()).unwrap_or(&key));
        let key = key_name::shown(&key);
        let problem = if let Err(rule) = names::parse(&name) {
            format!("{rule}; rename the key")
        } else if let Some(other) = keys_by_name.get(&name) {
            format!("the key `{other}` becomes {name} too; rename one")
        } else if names::is_protected(&name) && !allowed.contains(&name) {
            format!("{name} changes how programs run; rename the key, or add --allow {name}")
        } else if value.bytes.contains(&0) {
            "its value has a NUL byte; use `conclave mirror` for such values".to_owned()
        } else if name.len() + value.bytes.len() + "=\0".len() > VARIABLE_BYTES {
            "a variable may have 128 KiB; use `conclave mirror` for larger values".to_owned()
        } else {
            keys_by_name.insert(name.clone(), key);
            variables.insert(name, value.bytes);
            continue;
        };
        return Err(ToolError::new(
            Status::Data,
            format!("the key `{key}` cannot be a variable: {problem}"),
        ));
    }
    Ok(variables)
}

/// Names what it leaves out, because a key such as `user` meets a variable that few people think of.
#[expect(
    clippy::disallowed_methods,
    reason = "the environment is this command's input"
)]
fn leave_out_set_variables(variables: &mut VariableValues) {
    let differing = variables.extract_if(.., |name, value| {
        std::env::var_os(name).is_some_and(|set| set.as_bytes() != value.as_slice())
    });
    let names: Vec<_> = differing.map(|(name, _)| name).collect();
    if !names.is_empty() {
        say(&format!(
            "these variables are set already, and keep their values without --override: {}",
            names.join(", ")
        ));
    }
}

fn shell_script(variables: &VariableValues) -> Vec<u8> {
    let mut script = Vec::new();
    // After `declare -i N`, a shell evaluates what is assigned to N, even in quotes. That runs the
    // command in `a[$(command)]`, also by way of another variable. `unset` ends the declaration.
    let may_run =
        |value: &Vec<u8>| value.contains(&b'[') && value.iter().any(|it| b"$`(".contains(it));
    if variables.values().any(may_run) {
        let names: Vec<_> = variables.keys().map(String::as_str).collect();
        script.extend(format!("unset -v {};\n", names.join(" ")).bytes());
    }
    for (name, value) in variables {
        let parts: Vec<_> = value.split(|byte| *byte == b'\'').collect();
        script.extend(format!("export {name}='").bytes());
        script.extend(parts.join(&br"'\''"[..]));
        script.extend(b"'\n");
    }
    script
}
