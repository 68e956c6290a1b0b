//! Decides whether a node is secured (it has a secret) or open (no TLS, no authentication).
//!
//! The decision depends only on the flags and the data directory. If replies from the network
//! counted, an attacker could turn off a node's security.

use std::net::SocketAddr;

use conclave_core::storage::secured_mark;
use conclave_security::security::{
    OpenTo, SECRET_FILE, Secret, SecretFileError, public_refusal, was_secured,
};
use conclave_shared::api::access::SecurityMode;

use super::image::is_in_image;
use super::{Config, FormationMode};

/// Whether the node starts without a secret, with a new secret, or with an existing one.
#[derive(Debug)]
pub(crate) enum SecretPlan {
    Open,
    /// The node starts a new cluster and creates its secret.
    Create,
    Use(Box<Secret>),
}

/// A problem with the secret that prevents the node from starting.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SecretError {
    #[error(
        "this data comes from a secured cluster, and the node has no secret. Start with -secret FILE, \
         or with -secure=false for an open copy."
    )]
    Restored,
    #[error(
        "-secure needs a secret, and this node has none. Copy the file secret from a member's data directory, or \
         make one with conclave secret create FILE. Then start every node with -secret FILE.{}",
        if is_in_image() { " The image is secured by default; -secure=false starts an open node." } else { "" }
    )]
    Missing,
    /// An open node would refuse even the clients on its own machine.
    #[error(
        "{}. If the clients have private addresses, add -hlisten {}:{}",
        public_refusal(.0.ip()),
        if .0.is_ipv4() { "0.0.0.0" } else { "[::]" },
        .0.port()
    )]
    OnlyPublic(SocketAddr),
    /// `-insecure` or `-securing`, which both admit callers without credentials, does not fit this node.
    #[error("{0}")]
    Insecure(String),
    #[error("{0}")]
    Unreadable(SecretFileError),
}

impl SecretError {
    /// Returns true if only the operator can help, by changing a setting or the file that it names.
    #[must_use]
    pub(crate) const fn is_configuration(&self) -> bool {
        !matches!(self, Self::Unreadable(SecretFileError::Stored(_)))
    }
}

impl Config {
    /// Returns true if the node starts either secured or not at all.
    #[must_use]
    pub(crate) fn is_secured(&self) -> bool {
        let stored = self.data_dir.as_ref().map(|path| path.join(SECRET_FILE));
        self.secure || self.secret_file.is_some() || stored.is_some_and(|path| path.exists())
    }

    /// Returns true if the running node has a secret, and still admits callers without credentials.
    #[must_use]
    pub(crate) fn is_securing(&self) -> bool {
        self.security.as_ref().is_some_and(|it| it.is_securing)
    }

    /// Returns who needs no credentials while the node is open or being secured.
    #[must_use]
    pub(crate) const fn open_to(&self) -> OpenTo {
        if self.insecure {
            OpenTo::Everybody
        } else {
            OpenTo::PrivateAddresses
        }
    }

    /// Returns the mode in which the node runs if it has a secret.
    #[must_use]
    pub(crate) const fn mode_with_secret(&self) -> SecurityMode {
        if self.securing {
            SecurityMode::Securing
        } else {
            SecurityMode::Secured
        }
    }

    /// Checks `-securing`, and returns its warning. A forgotten setting must not open a secured node.
    /// Ignoring it would not do: it would count again after the loss of the disk.
    fn check_securing(&self, has_secret: bool) -> Result<&'static str, String> {
        if !has_secret {
            return Err(
                "-securing needs a secret. Make one with conclave secret create FILE, and \
                 start every node with -secret FILE -securing."
                    .to_owned(),
            );
        }
        if let Some(directory) = self.data_dir.as_deref().filter(|it| was_secured(it)) {
            return Err(format!(
                "-securing would open this node, which is already secured. Remove -securing or \
                 CONCLAVE_SECURING; a new secret does not need it. To admit everybody again, \
                 delete `{}`.",
                directory.join("certificate").display()
            ));
        }
        Ok(
            "-securing is set: anyone with a private address can still read, change and delete \
             everything. Remove it once all members have the secret and all clients have tokens.",
        )
    }

    /// Reads the secret, if there is one. `is_new` is true if the data directory has no identity
    /// yet. Problems that still allow the node to start are added to `warnings`.
    ///
    /// # Errors
    ///
    /// The secret is unreadable, or the flags contradict the data directory.
    pub(crate) fn secret_plan(
        &self,
        is_new: bool,
        warnings: &mut Vec<String>,
    ) -> Result<SecretPlan, SecretError> {
        let directory = self.data_dir.as_deref();
        let awaits_secret = directory.is_some_and(secured_mark::awaits_secret);
        if awaits_secret && self.secret_file.is_none() {
            let open = self.allows_open_copy.then_some(SecretPlan::Open);
            return open.ok_or(SecretError::Restored);
        }
        let found = Secret::find(self.secret_file.as_deref(), directory, warnings)
            .map_err(SecretError::Unreadable)?;
        let is_founder = is_new
            && directory.is_some()
            && self.join.is_empty()
            && self.forming == FormationMode::Alone;
        if found.is_some() || self.secure {
            warnings.extend(self.hosts.iter().filter_map(|name| wildcard_warning(name)));
        }
        if self.securing {
            let checked = self.check_securing(found.is_some() || (self.secure && is_founder));
            warnings.push(checked.map_err(SecretError::Insecure)?.to_owned());
        }
        match found {
            Some(_) if self.insecure => Err(SecretError::Insecure(format!(
                "-insecure cannot be used with the secret `{}`. Remove -insecure or CONCLAVE_INSECURE. \
                 To open the cluster, delete the files `secret` and `certificate` on every node.",
                self.data_dir
                    .clone()
                    .unwrap_or_default()
                    .join(SECRET_FILE)
                    .display()
            ))),
            Some(secret) => Ok(SecretPlan::Use(Box::new(secret))),
            None if self.secure && is_founder => Ok(SecretPlan::Create),
            None if self.secure => Err(SecretError::Missing),
            None => Ok(SecretPlan::Open),
        }
    }
}

/// Returns a warning for a name such as `*.lan`, which clients do not accept in a certificate.
fn wildcard_warning(name: &str) -> Option<String> {
    let domain = name
        .strip_prefix("*.")
        .filter(|domain| !domain.contains('.'))?;
    Some(format!(
        "-hosts {name}: curl and browsers refuse a certificate with a wildcard directly below \
         `{domain}`; list the names one by one"
    ))
}
