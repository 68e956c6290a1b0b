//! The list of all commands, for the help, the manual pages and the completions.

use clap::{Command, CommandFactory as _, Parser};

use super::backup::BackupFlags;
use super::client_command::ClientCommand;
use super::doctor::DoctorFlags;
use super::recover::Recover;
use super::reset::Reset;
use super::restore::Restore;
use super::secret::SecretCommand;
use super::token::TokenCommand;
use crate::config::cli::Flags;

/// What `conclave -h` prints. `--help` has it too, before the node's flags.
pub(super) const OVERVIEW: &str = "\
Client commands:
  get KEY                   print a value
  put KEY [VALUE], incr     store a value; add to a counter
  del KEY                   delete a key, or all keys of a --prefix
  ls, usage [PREFIX]        list keys; show the space that they take
  history KEY, undo KEY     list the changes of a key or a --prefix; take back a key's last one
  diff FOLDER --from N      show what has changed; or compare --with a folder, or a --source
  apply SOURCE FOLDER       store a directory or a file's keys, as one revision
  rollback FOLDER --to N    make a folder what it was; or take back one --revision
  cp, mv SOURCE TARGET      copy or rename a key, or with -r a folder
  mirror FOLDER DIR         keep a folder as files
  env FOLDER [-- CMD]       run a command with a folder's keys as variables
  txn [FILE]                run a transaction
  watch PREFIX [-- CMD]     print changes, or run a command after them
  lock NAME [-- CMD]        run a command while a lock is held, alone or up to a --limit
  hold KEY VALUE [-- CMD]   keep a key while a command runs
  locks, unlock, leases     list the locks; break one; list, show or revoke leases
  export, import FILE       copy keys, also from etcd and Consul
  status, members, ready    show the cluster's health; change its members; probe a node
  login, logout, whoami     get a token from your identity provider; delete it; show your access
They call the nodes in --addr, -c FILE or CONCLAVE_ADDR, by default localhost:11000.

Node:
  conclave demo             try three nodes in a temporary folder
  conclave [FLAGS] [DIR]    run a node with the data directory DIR; the main flags:
    -id NAME                its name
    -haddr HOST:PORT        its address for clients and the dashboard
    -raddr HOST:PORT        its address for other nodes
    -cluster HOST:PORT,…    the -haddr of all nodes, which then form a cluster
    -join HOST:PORT         or a member of a running cluster, to join it
    -secret FILE, -secure   require TLS and tokens; with -secure, a first node creates the secret
    -c FILE                 read the settings from a file

Maintenance commands:
  config, doctor            print a node's effective configuration; check it and this machine
  backup, restore, recover  save the state; create a cluster from it, or from a dead member's data
  reset                     let a stopped node join as a new member; delete its old files
  quota, erase-history      limit the space of a prefix; erase the earlier versions of all keys
  secret, token             create the cluster's secret; create, list, change or revoke tokens
  format, completion SHELL  print the cluster's data format; print a completion script

conclave COMMAND --help describes a command, conclave --help all flags of a node.
If a data directory is named like a command, write it as a path: ./backup.";

/// Prints the effective configuration from flags, environment and file, in the format that -c
/// reads.
///
/// A comment after each value shows its source. Takes the same flags as a node. Nothing is started
/// or written.
#[derive(Debug, Parser)]
#[command(
    name = "conclave config",
    override_usage = "conclave config [FLAGS] [DATA_DIR]",
    max_term_width = 100,
    after_help = "\
Examples:
  conclave config -c node1.toml
  conclave config -id node1 -join n0:11000 > node1.toml && conclave -c node1.toml

Exit codes: 0 printed, 64 invalid command line, 78 invalid configuration file."
)]
pub(super) struct ConfigFlags {
    #[command(flatten)]
    pub(super) flags: Flags,
}

/// The layout of `conclave --help`. The commands come first, because the flags fill many screens.
const NODE_HELP_LAYOUT: &str = "\
{about-with-newline}
{usage-heading} {usage}{after-help}

{all-args}";

/// Returns the command line of a node.
pub(super) fn node_command() -> Command {
    let command = Flags::command().help_template(NODE_HELP_LAYOUT);
    command.after_help(format!(
        "{OVERVIEW}\n\n\
         Exit codes of a node: 0 clean stop, 1 cannot start or continue, 64 invalid command line,\n\
         78 invalid configuration file, or a secret is missing, unreadable or contradicts -insecure."
    ))
}

/// Returns the command line of a node, and those of all commands.
#[must_use]
pub fn command_lines() -> (Command, Vec<Command>) {
    let client = ClientCommand::command();
    let named = |it: &Command| it.clone().name(format!("conclave {}", it.get_name()));
    let mut commands: Vec<_> = client.get_subcommands().map(named).collect();
    commands.extend([
        ConfigFlags::command(),
        DoctorFlags::command(),
        BackupFlags::command(),
        Restore::command(),
        Recover::command(),
        Reset::command(),
        SecretCommand::command(),
        TokenCommand::command(),
    ]);
    (node_command(), commands)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_overview_names_every_command() {
        let words: Vec<_> = OVERVIEW.split([' ', ',', '\n']).collect();
        for command in command_lines().1 {
            let name = command.get_name().trim_start_matches("conclave ");
            assert!(words.contains(&name), "{name}");
            command.debug_assert();
        }
    }

    #[test]
    fn the_long_help_has_the_commands_before_the_flags() {
        let help = node_command().render_long_help().to_string();
        let (before_flags, _) = help.split_once("\nOptions:").unwrap();
        assert!(before_flags.contains("Client commands:"), "{help}");
    }
}
