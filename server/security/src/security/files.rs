//! Reads and writes the small files that hold keys, certificates and tokens.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::Path;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use conclave_base::platform::files;
use conclave_shared::text::decode;
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivatePkcs8KeyDer};

/// Size limit for these files, large enough for a system's bundle of CA certificates.
const FILE_BYTES: u64 = 1 << 20;

pub(super) fn invalid(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

/// Reads the text of a file or a pipe, and trims every line.
///
/// # Errors
///
/// The file cannot be read, is not text, or is larger than 1 MiB.
pub fn read_text(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?
        .take(FILE_BYTES + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES {
        return Err(invalid("the file is larger than 1 MiB"));
    }
    let text = decode(&bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    Ok(text
        .split(['\r', '\n'])
        .flat_map(|line| [line.trim(), "\n"])
        .collect())
}

/// Creates and syncs a file that only its owner can read. Fails if the file exists.
pub(super) fn create_private(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = files::create(path, files::PRIVATE_FILE_MODE)?;
    let written = file.write_all(content).and_then(|()| file.sync_all());
    written.inspect_err(|_| drop(fs::remove_file(path)))?;
    sync_parent(path)
}

/// Replaces a private file atomically and durably.
pub(super) fn replace_private(path: &Path, content: &[u8]) -> io::Result<()> {
    let temporary = path.with_extension("tmp");
    // A crash may have left the temporary file behind.
    drop(files::remove(&temporary));
    create_private(&temporary, content)?;
    files::rename(&temporary, path)?;
    sync_parent(path)
}

fn sync_parent(path: &Path) -> io::Result<()> {
    let absolute = std::path::absolute(path)?;
    files::sync_directory(absolute.parent().unwrap_or(&absolute))
}

/// Returns true if every user can read the file. Group access is tolerated, because Kubernetes uses
/// it for mounted Secrets.
pub(super) fn is_world_readable(path: &Path) -> bool {
    path.is_file() && files::mode_of(path).is_ok_and(|mode| mode & 0o004 != 0)
}

/// A certificate with its private key. It has no `Debug`, so that the key cannot reach a log.
pub(super) struct KeyAndCertificate {
    pub(super) certificate: CertificateDer<'static>,
    pub(super) key: PrivatePkcs8KeyDer<'static>,
}

impl KeyAndCertificate {
    /// Parses PEM text. The parser's error messages are replaced, because they could quote the key.
    pub(super) fn from_pem(text: &str) -> io::Result<Self> {
        Ok(Self {
            certificate: CertificateDer::from_pem_slice(text.as_bytes())
                .map_err(|_error| invalid("the file contains no complete PEM certificate"))?,
            key: PrivatePkcs8KeyDer::from_pem_slice(text.as_bytes()).map_err(|_error| {
                invalid("the file contains a certificate, but no complete private key")
            })?,
        })
    }

    pub(super) fn certificate_pem(&self) -> String {
        pem("CERTIFICATE", &self.certificate)
    }

    pub(super) fn to_pem(&self) -> String {
        self.certificate_pem() + &pem("PRIVATE KEY", self.key.secret_pkcs8_der())
    }
}

/// Splits PEM text into at least one part, each with at most one certificate and one key. Joined
/// files may lack the line break between them, or have a byte order mark there.
pub(super) fn split_pairs(text: &str) -> Vec<String> {
    const BEGIN: &str = "-----BEGIN ";
    let (mut parts, mut part) = (Vec::new(), String::new());
    for block in text.replace('\u{feff}', "").split(BEGIN).skip(1) {
        let label = block.split('-').next().unwrap_or_default();
        if part.contains(&format!("{BEGIN}{label}")) {
            parts.push(std::mem::take(&mut part));
        }
        part.extend([BEGIN, block, "\n"]);
    }
    parts.push(part);
    parts
}

fn pem(label: &str, der: &[u8]) -> String {
    // 48 bytes make the 64 characters of one line (RFC 7468).
    let lines: String = der
        .chunks(48)
        .map(|line| BASE64_STANDARD.encode(line) + "\n")
        .collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}
