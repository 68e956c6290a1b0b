//! `conclave env`: the keys of folders as environment variables.

mod names;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;

use clap::Args;
use conclave_base::platform;
use conclave_shared::plan::KeySet;

use super::connection::ClusterFlags;
use super::folders::{folder_name, read_folders};
use super::terminal::print_value;
use super::{CommandResult, child, key_name, say};
use crate::terminal::make_output_private;
use crate::tool::{Status, ToolError};

pub(crate) const HELP: &str = "\
In the folder app/, the key app/db/host becomes DB_HOST: a colon becomes __, and other punctuation
becomes _. The command replaces this process. Without a command, the variables are printed for sh,
bash or zsh.

Names that steer the loader, a shell, an interpreter or this client need --allow. Among them are
LD_*, PATH, BASH_ENV, PS1, NODE_OPTIONS, HTTPS_PROXY and CONCLAVE_*.

Examples:
  conclave env common/ app/ -- ./server
  variables=$(conclave env app/) && eval \"$variables\"

Exit codes: that of the command, or 1 a folder has no keys, 64 invalid command line,
65 a key cannot be a variable, 69 no node or no leader, 77 refused, 78 invalid -c file,
126 the command cannot run, 127 no such command.";

/// Linux starts no program while one `NAME=value`, with its final NUL, is larger.
const VARIABLE_BYTES: usize = 128 << 10;

#[derive(Debug, Args)]
pub struct EnvFlags {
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
    /// Do not turn names into upper case.
    #[arg(long)]
    keep_case: bool,
    /// Remove the final line end of each value that has one line.
    #[arg(long)]
    trim: bool,
    /// The command and its arguments.
    #[arg(last = true)]
    command: Vec<OsString>,
    #[command(flatten)]
    connection: ClusterFlags,
}

type VariableValues = BTreeMap<String, Vec<u8>>;

/// The names that need a flag. They are collected from all folders, so that one message has them all.
#[derive(Default)]
struct NameProblems {
    /// Keys by the protected names that they would set.
    protected: BTreeMap<String, String>,
    /// Names that have lost their mixed case.
    recased: BTreeSet<String>,
}

impl NameProblems {
    fn report(self) -> Result<(), ToolError> {
        let (names, keys): (Vec<_>, Vec<_>) = self.protected.into_iter().unzip();
        if !names.is_empty() {
            let (list, keys) = (names.join(","), keys.join("`, `"));
            let problem = if names.len() == 1 {
                format!(
                    "the key `{keys}` cannot be a variable: {list} changes how programs run; rename the key"
                )
            } else {
                format!(
                    "the keys `{keys}` cannot be variables: their names change how programs run; rename the keys"
                )
            };
            return Err(ToolError::new(
                Status::Data,
                format!(
                    "{problem}, or add {}",
                    conclave_base::util::shell::flag("--allow", &list)
                ),
            ));
        }
        let changes = self
            .recased
            .iter()
            .map(|name| format!("{name} becomes {}", name.to_ascii_uppercase()));
        say_list("warning: these names change without --keep-case", changes);
        Ok(())
    }
}

fn say_list(text: &str, items: impl Iterator<Item = String>) {
    let list = Vec::from_iter(items).join(", ");
    if !list.is_empty() {
        say(&format!("{text}: {list}"));
    }
}

/// Returns the line of a value that is one line with a line end.
fn single_line(value: &[u8]) -> Option<&[u8]> {
    let line = value
        .strip_suffix(b"\n")
        .filter(|line| !line.contains(&b'\n'))?;
    Some(line.strip_suffix(b"\r").unwrap_or(line))
}

pub(crate) async fn run(flags: EnvFlags) -> CommandResult {
    let (cluster, mut variables) = (flags.connection.open()?, VariableValues::new());
    let folders: Vec<_> = flags.folders.iter().map(|it| folder_name(it)).collect();
    let (_, all_keys) = read_folders(&cluster, &folders).await?;
    let mut problems = NameProblems::default();
    for (folder, keys) in folders.iter().zip(all_keys) {
        let of_folder = variables_of(folder, keys, &flags, &mut problems)?;
        if of_folder.is_empty() && !flags.allow_empty {
            let text = format!(
                "the folder `{folder}` has no keys; check its name, or add --allow-empty (a command needs -- before it)"
            );
            return Err(ToolError::new(Status::No, text));
        }
        variables.extend(of_folder);
    }
    problems.report()?;
    if !flags.overrides {
        leave_out_set_variables(&mut variables);
    }
    let with_line_end = variables
        .iter()
        .filter(|(_, value)| single_line(value).is_some());
    say_list(
        "warning: these variables keep a final line end without --trim",
        with_line_end.map(|(name, _)| name.clone()),
    );
    if flags.command.is_empty() {
        if flags.connection.credentials.logs_in() {
            make_output_private();
        }
        print_value(&shell_script(&variables))?;
        return Ok(0);
    }
    let variables = variables
        .iter()
        .map(|(name, value)| (name, platform::os_string(value)));
    let mut command = child::plain_command(&flags.command);
    command.envs(variables);
    child::replace_process(command).await
}

fn variables_of(
    folder: &str,
    keys: KeySet,
    flags: &EnvFlags,
    problems: &mut NameProblems,
) -> Result<VariableValues, ToolError> {
    let (mut variables, mut keys_by_name) = (VariableValues::new(), BTreeMap::new());
    for (key, mut value) in keys {
        // Consul marks a folder with such a key, and an import keeps it.
        if key.ends_with(b"/") && value.bytes.is_empty() {
            continue;
        }
        let mut name = names::of_key(key.strip_prefix(folder.as_bytes()).unwrap_or(&key));
        let key = key_name::shown(&key);
        if !flags.keep_case {
            if names::has_both_cases(&name) {
                problems.recased.insert(name.clone());
            }
            name.make_ascii_uppercase();
        }
        if names::is_protected(&name)
            && !flags.allow.iter().any(|it| it.eq_ignore_ascii_case(&name))
        {
            problems.protected.insert(name.clone(), key.clone());
        }
        if flags.trim
            && let Some(line) = single_line(&value.bytes)
        {
            value.bytes.truncate(line.len());
        }
        let problem = if let Err(rule) = names::parse(&name) {
            format!("{rule}; rename the key")
        } else if let Some(other) = keys_by_name.get(&name) {
            format!("the key `{other}` becomes {name} too; rename one")
        } else if value.bytes.contains(&0) {
            "its value has a NUL byte; use `conclave mirror` for such values".to_owned()
        } else if platform::IS_WINDOWS && str::from_utf8(&value.bytes).is_err() {
            "on Windows, its value must be UTF-8".to_owned()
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
        std::env::var_os(name).is_some_and(|set| set.as_encoded_bytes() != value.as_slice())
    });
    say_list(
        "these variables are set already, and keep their values without --override",
        differing.map(|(name, _)| name),
    );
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
