//! A certificate authority of the user, which verifies clients of the etcd port, or a real etcd.
//!
//! rustls verifies chains. Two kinds of certificates that `openssl` makes by default work with etcd
//! but not with rustls, and are checked here: those of X.509 version 1, and self-signed ones that
//! are their own authority.

use std::io;
use std::path::Path;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{
    CertificateDer, ServerName, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime,
};

use super::certificate_fields::{CertificateFields, is_certificate};
use super::{crypto, files};

/// The certificates of one PEM file. Each of them is trusted.
#[derive(Debug, Clone)]
pub struct AuthorityFile(pub(super) Vec<CertificateDer<'static>>);

impl AuthorityFile {
    /// Reads the certificates, and skips keys and text between them. Blocks.
    ///
    /// # Errors
    ///
    /// The file cannot be read, has no certificate, or has a damaged one.
    pub fn read(path: &Path) -> io::Result<Self> {
        certificates_in(&files::read_text(path)?).map(Self)
    }
}

pub(super) fn certificates_in(pem: &str) -> io::Result<Vec<CertificateDer<'static>>> {
    // `cat` joins two lines if a file does not end with a line break.
    let pem = pem.replace("-----BEGIN", "\n-----BEGIN");
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    all.ok()
        .filter(|all| !all.is_empty() && all.iter().all(|it| is_certificate(it)))
        .ok_or_else(|| files::invalid("the file contains no PEM certificate, or a damaged one"))
}

/// Verifies the other side of a handshake. A client need not show a certificate.
#[derive(Debug)]
pub(super) struct AuthorityVerifier {
    trusted: AuthorityFile,
    /// The certificates that may sign clients. The others admit only themselves.
    client_issuers: Vec<CertificateDer<'static>>,
    names: Vec<DistinguishedName>,
    roots: Arc<RootCertStore>,
    standard: Arc<dyn ClientCertVerifier>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl AuthorityVerifier {
    pub(super) fn new(trusted: AuthorityFile) -> io::Result<Arc<Self>> {
        Self::with_issuers(trusted.0.clone(), trusted)
    }

    /// As [`Self::new`], but only authorities that have not expired may sign. Version 1 has no
    /// `CA:TRUE`, so only a root of that version counts as an authority.
    pub(super) fn for_clients(trusted: AuthorityFile) -> io::Result<Arc<Self>> {
        let mut issuers = trusted.0.clone();
        issuers.retain(|issuer| {
            CertificateFields::of(issuer).is_some_and(|it| {
                (it.is_authority || (it.is_version_1 && it.is_self_issued))
                    && it.validity.1 >= UnixTime::now().as_secs()
            })
        });
        Self::with_issuers(issuers, trusted)
    }

    fn with_issuers(
        client_issuers: Vec<CertificateDer<'static>>,
        trusted: AuthorityFile,
    ) -> io::Result<Arc<Self>> {
        let client_roots = Arc::new(crypto::trusting(client_issuers.clone()));
        let (roots, provider) = (
            Arc::new(crypto::trusting(trusted.0.clone())),
            crypto::provider(),
        );
        Ok(Arc::new(Self {
            algorithms: provider.signature_verification_algorithms,
            standard: WebPkiClientVerifier::builder_with_provider(client_roots, provider)
                .build()
                .map_err(io::Error::other)?,
            names: roots.subjects(),
            client_issuers,
            roots,
            trusted,
        }))
    }

    /// Forgives a certificate for being an authority if that very certificate is trusted.
    fn allow_trusted(
        &self,
        shown: &CertificateDer<'_>,
        now: UnixTime,
        error: Error,
    ) -> Result<(), Error> {
        let is_authority = matches!(&error, Error::InvalidCertificate(CertificateError::Other(other))
            if other.0.downcast_ref() == Some(&webpki::Error::CaUsedAsEndEntity));
        match CertificateFields::of(shown) {
            Some(fields) if is_authority && self.trusted.0.contains(shown) => {
                check_dates(&fields, now)
            }
            _ => Err(error),
        }
    }

    /// Checks that a trusted certificate without name constraints has signed `fields` directly.
    fn check_issuer(&self, fields: &CertificateFields) -> Result<(), Error> {
        let (signed, signature) = (&fields.signed_bytes, &fields.signature);
        let algorithms = self.algorithms.all.iter();
        let named = algorithms.filter(|it| *it.signature_alg_id() == *fields.algorithm);
        if named.clone().next().is_none() {
            return Err(CertificateError::UnsupportedSignatureAlgorithmContext {
                signature_algorithm_id: fields.algorithm.clone(),
                supported_algorithms: Vec::new(),
            }
            .into());
        }
        let is_signed = self.client_issuers.iter().any(|issuer| {
            let may_sign = webpki::anchor_from_trusted_cert(issuer)
                .is_ok_and(|it| *it.subject == *fields.issuer && it.name_constraints.is_none());
            may_sign
                && CertificateFields::of(issuer)
                    .is_some_and(|it| has_signed(&it, named.clone(), signed, signature))
        });
        Ok(is_signed
            .then_some(())
            .ok_or(CertificateError::UnknownIssuer)?)
    }
}

fn version_1(certificate: &[u8]) -> Option<CertificateFields> {
    CertificateFields::of(certificate).filter(|fields| fields.is_version_1)
}

fn check_dates(fields: &CertificateFields, now: UnixTime) -> Result<(), Error> {
    let (first, last) = fields.validity;
    if now.as_secs() < first {
        Err(CertificateError::NotValidYet.into())
    } else if now.as_secs() > last {
        Err(CertificateError::Expired.into())
    } else {
        Ok(())
    }
}

fn has_signed(
    signer: &CertificateFields,
    mut algorithms: impl Iterator<Item = &'static &'static dyn SignatureVerificationAlgorithm>,
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = SubjectPublicKeyInfoDer::from(signer.public_key.as_slice());
    webpki::RawPublicKeyEntity::try_from(&key)
        .is_ok_and(|key| algorithms.any(|it| key.verify_signature(*it, message, signature).is_ok()))
}

impl ClientCertVerifier for AuthorityVerifier {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.names
    }

    fn verify_client_cert(
        &self,
        shown: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if self.trusted.0.contains(shown) {
            let fields = CertificateFields::of(shown).ok_or(CertificateError::BadEncoding)?;
            check_dates(&fields, now)?;
            if !fields.is_for_clients {
                return Err(CertificateError::InvalidPurpose.into());
            }
        } else if let Some(fields) = version_1(shown) {
            self.check_issuer(&fields)?;
            check_dates(&fields, now)?;
        } else {
            self.standard
                .verify_client_cert(shown, intermediates, now)?;
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(fields) = version_1(shown) else {
            return self.standard.verify_tls12_signature(message, shown, signed);
        };
        let schemes = self.algorithms.mapping.iter();
        let named = schemes
            .filter(|it| it.0 == signed.scheme)
            .flat_map(|it| it.1);
        if has_signed(&fields, named, message, signed.signature()) {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(fields) = version_1(shown) else {
            return self.standard.verify_tls13_signature(message, shown, signed);
        };
        verify_tls13_signature_with_raw_key(
            message,
            &fields.public_key.into(),
            signed,
            &self.algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ServerCertVerifier for AuthorityVerifier {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let (parsed, algorithms) = (ParsedCertificate::try_from(shown)?, self.algorithms.all);
        verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &self.roots,
            intermediates,
            now,
            algorithms,
        )
        .or_else(|error| self.allow_trusted(shown, now, error))?;
        verify_server_name(&parsed, name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.standard.verify_tls12_signature(message, shown, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.standard.verify_tls13_signature(message, shown, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
