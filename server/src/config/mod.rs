//! Everything a user can set: command line, environment and configuration file, parsed and validated
//! once, at start.

mod address;
mod cli;
mod file;
mod forming;
mod layers;
mod parse;
mod tools;
mod values;
mod yzma;

pub use address::{HostPort, InvalidAddress};
pub use cli::{Config, ConfigError, HistoryOptions, LogFormat};
pub use forming::{CompatEnvironment, FormationMode};
pub use parse::{Invocation, command_lines, parse};
pub use tools::{BackupFlags, BackupOrigin, NewNode, Recover, Restore, Tool};
