//! The cluster secret: a PEM file with a CA certificate and its private key. While the secret is
//! being changed, the file holds several: all are trusted, and the first one signs.
//!
//! The CA certificate is stored instead of being regenerated from the key, because Firefox refuses
//! two different certificates for one CA.

use std::path::Path;
use std::{fmt, fs, io};

use rcgen::{
    BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, KeyUsagePurpose, PublicKeyData as _,
};
use rustls_pki_types::CertificateDer;

use super::certificate;
use super::files::{self, KeyAndCertificate, invalid};
use super::token::TokenKey;

/// The name of the secret's file in a data directory.
pub const SECRET_FILE: &str = "secret";
/// Maximum number of secrets in one file.
const MAX_SECRETS: usize = 8;

/// The cluster's certificate authority. Whoever has it can run a node and create tokens.
pub struct Secret {
    id: String,
    pair: KeyAndCertificate,
    pub(super) issuer: Issuer<'static, KeyPair>,
    /// The further secrets of the file, which are trusted but sign nothing.
    others: Vec<Self>,
    /// The ID of a secret that the file has more than once.
    repeated: Option<String>,
}

/// Why a node that needs a secret has none.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum SecretFileError {
    /// The file of `-secret` is missing, unreadable or damaged.
    #[error("{0}")]
    Named(String),
    /// The secret in the data directory is missing, unreadable or damaged.
    #[error("{0}")]
    Stored(String),
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

impl Secret {
    /// Generates a new secret.
    ///
    /// # Errors
    ///
    /// The system's random number generator fails.
    pub fn generate() -> io::Result<Self> {
        Self::with_key(&certificate::generate_key()?)
    }

    pub(super) fn with_key(key: &KeyPair) -> io::Result<Self> {
        let signed = authority(&id_of(key))
            .self_signed(key)
            .map_err(io::Error::other)?;
        Self::new(KeyAndCertificate {
            certificate: signed.into(),
            key: key.serialize_der().into(),
        })
    }

    /// Reads the secrets of a file or a pipe.
    ///
    /// # Errors
    ///
    /// The file cannot be read or any part of it is not a secret.
    /// The message never quotes the content.
    pub fn read(path: &Path) -> io::Result<Self> {
        let text = files::read_text(path)?;
        let parts = files::split_pairs(&text);
        let count = parts.len();
        if count > MAX_SECRETS {
            return Err(invalid(&format!(
                "the file has {count} parts, and may hold at most {MAX_SECRETS} secrets"
            )));
        }
        let parse = |index: usize| {
            let parsed = KeyAndCertificate::from_pem(&parts[index]).and_then(Self::new);
            parsed.map_err(|error| match count {
                1 => error,
                _ => invalid(&format!("secret {} of {count}: {error}", index + 1)),
            })
        };
        let mut secret = parse(0)?;
        for index in 1..count {
            let other = parse(index)?;
            if secret.trusts(&other.id) {
                secret.repeated = Some(other.id);
            } else {
                secret.others.push(other);
            }
        }
        Ok(secret)
    }

    fn new(pair: KeyAndCertificate) -> io::Result<Self> {
        let key =
            KeyPair::try_from(&pair.key).map_err(|_error| invalid("the private key is damaged"))?;
        let id = id_of(&key);
        let secret = Self {
            issuer: Issuer::new(authority(&id), key),
            id,
            pair,
            others: Vec::new(),
            repeated: None,
        };
        // Signing and verifying one certificate proves that the key and the CA certificate belong
        // together.
        certificate::issue(&secret, &certificate::certificate_names([])).map_err(|_error| {
            invalid("the file is damaged, or was not made by conclave secret create")
        })?;
        Ok(secret)
    }

    /// Returns the secret that a node must use: the one in `file`, else the one in its data
    /// directory. Problems that do not prevent the start are added to `warnings`. Nothing is
    /// written.
    ///
    /// # Errors
    ///
    /// A secret is configured or was used before, but none can be read. The node must then refuse
    /// to start, instead of running unsecured. The stored secret never stands in for `file`,
    /// which may be meant to replace a leaked secret.
    pub fn find(
        file: Option<&Path>,
        directory: Option<&Path>,
        warnings: &mut Vec<String>,
    ) -> Result<Option<Self>, SecretFileError> {
        let stored = directory.map(|directory| directory.join(SECRET_FILE));
        let is_absent = |error: io::Error| {
            matches!(
                error.kind(),
                io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
            )
        };
        let stored = stored.filter(|path| !path.symlink_metadata().is_err_and(is_absent));
        let mut paths: Vec<_> = file.into_iter().chain(stored.as_deref()).collect();
        paths.dedup();
        for path in paths.iter().filter(|path| files::is_world_readable(path)) {
            let command = conclave_base::platform::files::privacy_command(
                path,
                conclave_base::util::shell::quoted_path,
            );
            warnings.push(format!(
                "every user of this machine can read the secret: run {command}"
            ));
        }
        let Some(&path) = paths.first() else {
            return check_never_secured(directory).map(|()| None);
        };
        let previous = stored.as_deref().filter(|it| *it != path);
        let secret = Self::read(path).map_err(|error| {
            let cause = conclave_base::platform::files::explain(path, &error);
            let problem = format!("cannot read the secret `{}`: {cause}", path.display());
            let step = "-secret must name a secret file that the node's user can read";
            match (file, previous) {
                (None, _) => SecretFileError::Stored(problem),
                (Some(_), None) => SecretFileError::Named(format!("{problem}; {step}")),
                (Some(_), Some(previous)) => SecretFileError::Named(format!(
                    "{problem}; {step}. To keep the previous secret `{}`, start without -secret",
                    previous.display()
                )),
            }
        })?;
        warnings.extend(secret.repetition_warning(path));
        if let Some(Ok(previous)) = previous.map(Self::read) {
            warnings.extend(secret.change_warning(&previous, path));
        }
        Ok(Some(secret))
    }

    /// Returns a warning if the file at `path`, from which this was read, has a secret twice.
    #[must_use]
    pub fn repetition_warning(&self, path: &Path) -> Option<String> {
        Some(format!(
            "`{}` has the secret {} more than once: to change the secret, join the old file and a new one from conclave secret create",
            path.display(),
            self.repeated.as_ref()?
        ))
    }

    /// Returns a warning if this node could not talk to members that still have `previous`. That is no
    /// error, because all nodes may have been stopped for the change.
    fn change_warning(&self, previous: &Self, path: &Path) -> Option<String> {
        let problem = if !self.trusts(&previous.id) {
            format!(
                "lacks the secret {}, which has signed until now",
                previous.id
            )
        } else if !previous.trusts(&self.id) {
            format!(
                "begins with the secret {}, which was not trusted until now",
                self.id
            )
        } else {
            return None;
        };
        Some(format!(
            "`{}` {problem}, so this node cannot talk to members that have not changed. Unless you \
         change all nodes at once, the file is out of date or a round was skipped: the rounds \
         are OLD NEW, then NEW OLD, then NEW",
            path.display()
        ))
    }

    /// Writes the secret to a new file that only its owner can read.
    ///
    /// # Errors
    ///
    /// The file exists or cannot be written.
    pub fn write_new(&self, path: &Path) -> io::Result<()> {
        files::create_private(path, self.to_pem().as_bytes())
    }

    /// Stores the secret in a data directory. A different secret that was there is kept as
    /// `secret.old`.
    ///
    /// # Errors
    ///
    /// The disk fails.
    pub fn store_in(&self, directory: &Path) -> io::Result<()> {
        let path = directory.join(SECRET_FILE);
        if Self::read(&path).is_ok_and(|stored| stored.to_pem() == self.to_pem()) {
            return Ok(());
        }
        // Copy the old secret instead of renaming it. A crash after a rename would leave no secret
        // in the directory, and the node could restart unsecured.
        match fs::read(&path) {
            Ok(old) => {
                let kept = path.with_extension("old");
                files::replace_private(&kept, &old)?;
                tracing::warn!(
                    "replacing this node's secret; the previous secret is kept as `{}`",
                    kept.display()
                );
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
        files::replace_private(&path, self.to_pem().as_bytes())
    }

    fn all(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(&self.others)
    }

    fn to_pem(&self) -> String {
        self.all().map(|it| it.pair.to_pem()).collect()
    }

    fn trusts(&self, id: &str) -> bool {
        self.all().any(|it| it.id == id)
    }

    /// Returns the public IDs of all secrets, in the order of the file.
    #[must_use]
    pub fn ids(&self) -> Vec<String> {
        self.all().map(|it| it.id.clone()).collect()
    }

    /// Returns the public ID of the secret that signs.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the CA certificates that clients must trust.
    #[must_use]
    pub fn certificate_pem(&self) -> String {
        self.all().map(|it| it.pair.certificate_pem()).collect()
    }

    pub(super) fn trusted(&self) -> impl Iterator<Item = CertificateDer<'static>> {
        self.all().map(|it| it.pair.certificate.clone())
    }

    pub(super) const fn certificate(&self) -> &CertificateDer<'static> {
        &self.pair.certificate
    }

    /// Returns the key that signs and verifies tokens.
    #[must_use]
    pub fn token_key(&self) -> TokenKey {
        let others = self.others.iter().map(|it| it.pair.key.secret_pkcs8_der());
        TokenKey::derive(self.pair.key.secret_pkcs8_der(), others)
    }
}

/// Only secured nodes have a certificate, so a certificate without a secret means that the secret
/// was lost.
fn check_never_secured(directory: Option<&Path>) -> Result<(), SecretFileError> {
    match directory.map(|directory| directory.join(certificate::FILE)) {
        Some(path) if path.exists() => Err(SecretFileError::Stored(format!(
            "this node was secured, but its secret is missing: start with -secret FILE, or delete `{}` to run it without TLS and tokens",
            path.display()
        ))),
        _ => Ok(()),
    }
}

/// Returns the first 16 hexadecimal digits of the public key's SHA-256.
fn id_of(key: &KeyPair) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, &key.subject_public_key_info());
    digest.as_ref()[..8]
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

/// Returns the parameters of the CA certificate. The format of the common name must never change:
/// it becomes the issuer of node certificates, and must match existing CA certificates.
fn authority(id: &str) -> CertificateParams {
    let mut params = certificate::never_expiring(&format!("conclave {id}"));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}
