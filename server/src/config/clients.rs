//! The settings for clients without a token from `conclave token create`: those that log in, and
//! those that have moved over from etcd with their certificates and leases.

use std::path::PathBuf;

use clap::Args;
use conclave_security::security::{AllowedName, AuthorityFile, client_name};
use percent_encoding::percent_decode_str;

use super::ConfigError;

/// Access that a secured node gives by name.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct ClientAccessFlags {
    /// Let people and machines log in by the identity providers and rules in this TOML file. The
    /// file is read again every 10 s.
    #[arg(long, env = "CONCLAVE_LOGIN", value_name = "FILE")]
    pub login: Option<PathBuf>,

    /// On the etcd port, also accept client certificates of the authorities in this PEM file.
    #[arg(
        long,
        env = "CONCLAVE_ETCD_CLIENT_CA",
        value_name = "FILE",
        hide_env_values = true
    )]
    pub etcd_client_ca: Option<PathBuf>,

    /// Permissions of those certificates by common name, such as "web=read:/web/,ops=admin". Separate
    /// the permissions of one name with spaces. Other names get nothing.
    #[arg(long, env = "CONCLAVE_ETCD_CLIENT_ALLOW", value_name = "NAME=PERMISSION,…",
          value_delimiter = ',', value_parser = allowed_name)]
    pub etcd_client_allow: Vec<AllowedName>,

    /// Names of tokens or certificates that may renew and revoke leases without an owner, such as
    /// those from etcd [default: those who may write the keys of the lease].
    #[arg(long, env = "CONCLAVE_OWNERLESS_LEASE_USERS", value_name = "NAME,…",
          value_delimiter = ',', value_parser = name_in_list)]
    pub ownerless_lease_users: Vec<String>,
}

impl ClientAccessFlags {
    pub(super) fn check(&self, is_secured: bool) -> Result<(), ConfigError> {
        let text = match self.etcd_client_ca {
            _ if self.login.is_some() && !is_secured => {
                "-login needs a secured node: add -secure or -secret FILE"
            }
            Some(_) if !is_secured => {
                "-etcd-client-ca needs a secured node: add -secure or -secret FILE"
            }
            None if !self.etcd_client_allow.is_empty() => {
                "-etcd-client-allow needs -etcd-client-ca"
            }
            _ => return Ok(()),
        };
        Err(ConfigError::Usage(text.to_owned()))
    }

    /// Reads the file of `-etcd-client-ca`, if that is set. Blocks.
    ///
    /// # Errors
    ///
    /// The file is unusable.
    pub(crate) fn authority(&self) -> Result<Option<AuthorityFile>, String> {
        let read = |path: &PathBuf| {
            AuthorityFile::read(path).map_err(|error| {
                format!("-etcd-client-ca: cannot read `{}`: {error}", path.display())
            })
        };
        self.etcd_client_ca.as_ref().map(read).transpose()
    }
}

/// Percent escapes let names and prefixes contain the separators.
fn unescaped(text: &str) -> Result<String, &'static str> {
    let decoded = percent_decode_str(text).decode_utf8();
    decoded
        .map(String::from)
        .or(Err("write a percent sign as %25"))
}

fn name_in_list(text: &str) -> Result<String, &'static str> {
    client_name(&unescaped(text.trim())?)
}

fn allowed_name(text: &str) -> Result<AllowedName, &'static str> {
    let (name, permissions) = text
        .split_once('=')
        .filter(|(_, permissions)| !permissions.trim().is_empty())
        .ok_or(
            "expected NAME=PERMISSION; separate names with commas, and permissions with spaces",
        )?;
    let allow = permissions
        .split_whitespace()
        .map(|it| unescaped(it)?.parse());
    let name = name_in_list(name)?;
    conclave_security::security::check_not_login_name(&name)?;
    Ok(AllowedName {
        name,
        allow: allow.collect::<Result<_, _>>()?,
    })
}
