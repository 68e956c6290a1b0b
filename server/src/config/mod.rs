//! Everything a user can set: command line, environment and configuration file, parsed and
//! validated once, at start.

mod address;
mod cli;
mod file;
mod forming;
mod layers;
mod parse;
mod security;
mod security_tools;
mod settings;
mod tools;
mod values;
mod yzma;

pub use address::{HostPort, InvalidAddress};
pub use forming::{CompatEnvironment, FormationMode};
pub use parse::{Invocation, command_lines, parse};
pub use security::{SecretError, SecretPlan};
pub use security_tools::{CredentialFlags, SecretCommand, TokenCommand};
pub use settings::{Config, ConfigError, HistoryOptions, LogFormat};
pub use tools::{BackupFlags, BackupOrigin, NewNode, Recover, Restore, Tool};
