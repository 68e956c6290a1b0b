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

pub use address::{HostPort, InvalidAddress};
pub use backups::{BackupOptions, BackupRetention, BackupTarget};
pub use clients::ClientAccessFlags;
pub use forming::{CompatEnvironment, FormationMode};
pub use own_address::{AddressOrigin, UndecidedAddress};
pub use security::{SecretError, SecretPlan};
pub use settings::{Config, ConfigError, EtcdAddresses, HistoryOptions, LogFormat};
