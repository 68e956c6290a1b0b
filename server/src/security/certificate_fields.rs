//! Reads the fields of an X.509 certificate (RFC 5280, 4.1) that rustls does not give out.

use rustls_pki_types::CertificateDer;
use yasna::models::TaggedDerValue;
use yasna::tags::{TAG_BMPSTRING, TAG_UTCTIME};
use yasna::{ASN1Result, BERReader, Tag};

/// The object identifier of the attribute `CN`.
const COMMON_NAME: [u64; 4] = [2, 5, 4, 3];
const BASIC_CONSTRAINTS: [u64; 4] = [2, 5, 29, 19];
const EXTENDED_KEY_USAGE: [u64; 4] = [2, 5, 29, 37];
/// `clientAuth` and `anyExtendedKeyUsage`.
const CLIENT_USAGES: [&[u64]; 2] = [&[1, 3, 6, 1, 5, 5, 7, 3, 2], &[2, 5, 29, 37, 0]];

/// The signed part of a certificate. Reading it verifies nothing.
pub(super) struct CertificateFields {
    /// Version 1 has no extensions, so nothing in it can restrict its use.
    pub(super) is_version_1: bool,
    /// The certificate has `CA:TRUE`.
    pub(super) is_authority: bool,
    /// The issuer's name equals the subject's.
    pub(super) is_self_issued: bool,
    /// No extended key usage excludes clients.
    pub(super) is_for_clients: bool,
    pub(super) algorithm: TaggedDerValue,
    pub(super) issuer: TaggedDerValue,
    /// The first and the last second of the validity, since 1970.
    pub(super) validity: (u64, u64),
    pub(super) common_name: Option<String>,
    /// `SubjectPublicKeyInfo`, as DER.
    pub(super) public_key: Vec<u8>,
}

/// Returns the signed bytes of a certificate, and their signature.
pub(super) fn split_signature(certificate: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    let parts = yasna::parse_der(certificate, |reader| {
        reader.read_sequence(|parts| {
            let signed = parts.next().read_der()?;
            let _algorithm = parts.next().read_der()?;
            Ok((signed, parts.next().read_bitvec_bytes()?.0))
        })
    });
    parts.ok()
}

/// Returns the certificate of a chain whose validity ends first.
pub(super) fn first_to_expire(chain: &[CertificateDer<'_>]) -> Option<CertificateFields> {
    let all = chain.iter().filter_map(|it| CertificateFields::of(it));
    all.min_by_key(|it| it.validity.1)
}

impl CertificateFields {
    pub(super) fn of(certificate: &[u8]) -> Option<Self> {
        yasna::parse_der(&split_signature(certificate)?.0, Self::read).ok()
    }

    fn read(reader: BERReader<'_, '_>) -> ASN1Result<Self> {
        reader.read_sequence(|parts| {
            let version =
                parts.read_optional(|it| it.read_tagged(Tag::context(0), |it| it.read_u8()))?;
            let _serial = parts.next().read_der()?;
            let algorithm = parts.next().read_tagged_der()?;
            let issuer = parts.next().read_tagged_der()?;
            let validity = parts
                .next()
                .read_sequence(|it| Ok((seconds(it.next())?, seconds(it.next())?)))?;
            let subject = parts.next().read_der()?;
            let mut fields = Self {
                is_version_1: version.is_none(),
                is_authority: false,
                is_self_issued: yasna::parse_der(&subject, |it| it.read_tagged_der())? == issuer,
                is_for_clients: true,
                algorithm,
                issuer,
                validity,
                common_name: yasna::parse_der(&subject, last_common_name)?,
                public_key: parts.next().read_der()?,
            };
            while let Some(part) = parts.read_optional(|it| it.read_tagged_der())? {
                fields.is_version_1 = false;
                if part.tag() == Tag::context(3) {
                    let read = yasna::parse_der(part.value(), |all| {
                        all.read_sequence_of(|it| fields.read_extension(it))
                    });
                    // Unreadable extensions allow nothing.
                    fields.is_authority &= read.is_ok();
                    fields.is_for_clients &= read.is_ok();
                }
            }
            Ok(fields)
        })
    }

    fn read_extension(&mut self, extension: BERReader<'_, '_>) -> ASN1Result<()> {
        extension.read_sequence(|parts| {
            let id = parts.next().read_oid()?;
            let _is_critical = parts.read_optional(|it| it.read_bool())?;
            let value = parts.next().read_bytes()?;
            if *id.components() == BASIC_CONSTRAINTS {
                self.is_authority = yasna::parse_der(&value, has_ca_flag)?;
            } else if *id.components() == EXTENDED_KEY_USAGE {
                let usages =
                    yasna::parse_der(&value, |all| all.collect_sequence_of(|it| it.read_oid()))?;
                self.is_for_clients &= usages
                    .iter()
                    .any(|it| CLIENT_USAGES.contains(&&it.components()[..]));
            }
            Ok(())
        })
    }
}

fn has_ca_flag(constraints: BERReader<'_, '_>) -> ASN1Result<bool> {
    constraints.read_sequence(|parts| {
        let flag = parts.read_optional(|it| it.read_bool())?;
        let _path_length = parts.read_optional(|it| it.read_der())?;
        Ok(flag == Some(true))
    })
}

fn seconds(reader: BERReader<'_, '_>) -> ASN1Result<u64> {
    let seconds = if reader.lookahead_tag()? == TAG_UTCTIME {
        reader.read_utctime()?.datetime().unix_timestamp()
    } else {
        reader.read_generalized_time()?.datetime().unix_timestamp()
    };
    Ok(seconds.max(0).cast_unsigned())
}

/// Of several common names, etcd uses the last.
fn last_common_name(subject: BERReader<'_, '_>) -> ASN1Result<Option<String>> {
    let mut name = None;
    subject.read_sequence_of(|group| {
        group.read_set_of(|attribute| {
            attribute.read_sequence(|parts| {
                let is_name = *parts.next().read_oid()?.components() == COMMON_NAME;
                let value = parts.next();
                let text = if value.lookahead_tag()? == TAG_BMPSTRING {
                    Some(value.read_bmp_string()?)
                } else {
                    String::from_utf8(value.read_tagged_der()?.value().to_vec()).ok()
                };
                if is_name {
                    name = text;
                }
                Ok(())
            })
        })
    })?;
    Ok(name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::Secret;

    /// Anybody who reaches the etcd port can send these bytes.
    #[test]
    fn no_damage_to_a_certificate_causes_a_panic() {
        let secret = Secret::generate().unwrap();
        let fields = CertificateFields::of(secret.certificate()).unwrap();
        assert_eq!(
            fields.common_name,
            Some(format!("conclave {}", secret.id()))
        );
        assert!(fields.is_authority && !fields.is_version_1 && fields.validity.0 == 0);
        for at in 0..secret.certificate().len() {
            let mut damaged = secret.certificate().to_vec();
            assert!(CertificateFields::of(&damaged[..at]).is_none());
            for byte in 0..=u8::MAX {
                damaged[at] = byte;
                drop(CertificateFields::of(&damaged));
            }
        }
    }
}
