//! Everything a user can set: command line, environment and configuration file, parsed and
//! validated once, at start.

mod address;
mod backups;
pub(crate) mod cli;
mod clients;
pub(crate) mod demo;
mod file;
mod forming;
pub(crate) mod image;
pub(crate) mod in_memory;
pub(crate) mod layers;
mod own_address;
mod security;
mod settings;
pub(crate) mod values;
mod yzma;

pub(crate) use address::{HostPort, InvalidAddress};
pub(crate) use backups::{BackupOptions, BackupRetention, BackupTarget};
pub(crate) use clients::ClientAccessFlags;
pub(crate) use forming::{CompatEnvironment, FormationMode};
pub(crate) use own_address::AddressOrigin;
pub(crate) use security::{SecretError, SecretPlan};
pub(crate) use settings::{Config, ConfigError, EtcdAddresses, HistoryOptions, LogFormat};
