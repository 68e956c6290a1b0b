//! `conclave backup --from-etcd`: takes the flags and variables of `etcdctl`, and reads etcd with them.

use std::ffi::OsString;
use std::fmt;
use std::path::{Path, PathBuf};

use clap::builder::Resettable;
use clap::{Args, Command};
use conclave_api::etcd::source::{self, EtcdEndpoint, EtcdReadError};
use conclave_commands::tool::{Status, ToolError};
use conclave_core::storage::FullState;
use conclave_security::security::{AuthorityFile, EtcdTls, read_text};

use super::etcd_snapshot::how_to_convert;
use crate::config::HostPort;

#[derive(Args)]
pub(super) struct EtcdLoginFlags {
    /// Client certificate for etcd, as PEM.
    #[arg(long, value_name = "FILE", requires = "key", requires = "from_etcd",
          conflicts_with_all = ["from", "data_dir"])]
    cert: Option<PathBuf>,
    /// The private key of --cert.
    #[arg(long, value_name = "FILE", requires = "cert")]
    key: Option<PathBuf>,
    /// Log in to etcd as this user.
    #[arg(long, value_name = "NAME:PASSWORD", requires = "from_etcd",
          conflicts_with_all = ["from", "data_dir"])]
    user: Option<String>,
    /// The password, if --user has only the name.
    #[arg(long, value_name = "PASSWORD", requires = "user")]
    password: Option<String>,
}

impl fmt::Debug for EtcdLoginFlags {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

/// With `--from-etcd`, reads `ETCDCTL_*` instead of `CONCLAVE_*`. During a move both are often set,
/// each for its own cluster.
pub(super) fn choose_variables(command: Command, arguments: &[OsString]) -> Command {
    if !arguments
        .iter()
        .any(|it| it.as_encoded_bytes().starts_with(b"--from-etcd"))
    {
        return command;
    }
    command.mut_args(|flag| match flag.get_id().as_str() {
        name @ ("cacert" | "cert" | "key" | "user" | "password") => {
            let variable = format!("ETCDCTL_{}", name.to_uppercase());
            flag.env(variable).hide_env_values(true)
        }
        _ => flag.env(Resettable::Reset),
    })
}

/// A running etcd as the source of a backup.
pub(super) struct EtcdSource {
    endpoints: Vec<EtcdEndpoint>,
    /// The command logs in, with a password or a client certificate.
    is_secured: bool,
    say: fn(&str),
}

impl EtcdSource {
    /// Checks the endpoints, and reads the certificates.
    pub(super) fn new(
        list: &str,
        flags: &EtcdLoginFlags,
        cacert: Option<&Path>,
        say: fn(&str),
    ) -> Result<Self, ToolError> {
        let usage = |reason| ToolError::new(Status::Usage, format!("--from-etcd: {reason}"));
        let has_files = cacert.is_some() || flags.cert.is_some();
        let is_tls = |text: &str| {
            text.starts_with("https://") || (has_files && !text.starts_with("http://"))
        };
        let texts = list.split([',', ' ']).filter(|text| !text.is_empty());
        let tls = texts
            .clone()
            .any(is_tls)
            .then(|| flags.tls(cacert))
            .transpose()?;
        let mut endpoints = Vec::new();
        for text in texts {
            let address = text
                .parse::<HostPort>()
                .map_err(|error| usage(error.to_string()))?;
            endpoints.push(EtcdEndpoint {
                address: address.to_string(),
                host: address.host,
                tls: tls.clone().filter(|_| is_tls(text)),
                login: flags.login()?,
            });
        }
        if endpoints.is_empty() {
            return Err(usage("name an endpoint, such as localhost:2379".to_owned()));
        }
        Ok(Self {
            endpoints,
            is_secured: flags.user.is_some() || flags.cert.is_some(),
            say,
        })
    }

    pub(super) async fn read(&self) -> Result<FullState, ToolError> {
        let state = Box::pin(source::read(&self.endpoints, self.say)).await;
        let state = state.map_err(|error| {
            let status = match error {
                EtcdReadError::SeveralClusters(_) => Status::Usage,
                EtcdReadError::Unfit(_) => Status::Data,
                EtcdReadError::NoEndpoint(_)
                | EtcdReadError::UnsupportedTls(_)
                | EtcdReadError::Compacted
                | EtcdReadError::Failed(_) => Status::Unavailable,
            };
            let mut text = format!("cannot back up etcd: {error}");
            if matches!(error, EtcdReadError::UnsupportedTls(_)) {
                text += ". Then run `etcdctl snapshot save FILE`. ";
                text += &how_to_convert(None);
            }
            ToolError::new(status, text)
        })?;
        let (keys, leases) = (state.len(), state.leases().len());
        (self.say)(&format!("read from etcd: keys {keys}, leases {leases}"));
        let mut whole = FullState::of_etcd(state);
        whole.is_secured = self.is_secured;
        Ok(whole)
    }
}

impl EtcdLoginFlags {
    fn login(&self) -> Result<Option<(String, String)>, ToolError> {
        let Some(user) = self.user.as_deref() else {
            return Ok(None);
        };
        let separate = self.password.as_deref().map(|password| (user, password));
        let (name, password) = separate.or_else(|| user.split_once(':')).ok_or_else(|| {
            let text = "--user needs a password: write NAME:PASSWORD, or set ETCDCTL_PASSWORD";
            ToolError::new(Status::Usage, text)
        })?;
        Ok(Some((name.to_owned(), password.to_owned())))
    }

    fn tls(&self, cacert: Option<&Path>) -> Result<EtcdTls, ToolError> {
        let cacert = &conclave_commands::credentials::authorities(cacert)?;
        let mut tls = AuthorityFile::read(cacert)
            .and_then(EtcdTls::trusting)
            .map_err(|error| ToolError::reading(cacert, &error))?;
        if let (Some(cert), Some(key)) = (&self.cert, &self.key) {
            let read = |path: &Path| read_text(path).map_err(|it| ToolError::reading(path, &it));
            tls.show(&read(cert)?, &read(key)?).map_err(|error| {
                let (cert, key) = (cert.display(), key.display());
                let text = format!("cannot use `{cert}` with the key `{key}`: {error}");
                ToolError::new(Status::Data, text)
            })?;
        }
        Ok(tls)
    }
}
