//! Reads the fields of an X.509 certificate (RFC 5280, 4.1) that rustls does not give out.

use yasna::models::TaggedDerValue;
use yasna::tags::{TAG_BMPSTRING, TAG_UTCTIME};
use yasna::{ASN1Result, BERReader, Tag};

/// The object identifier of the attribute `CN`.
const COMMON_NAME: [u64; 4] = [2, 5, 4, 3];
const BASIC_CONSTRAINTS: [u64; 4] = [2, 5, 29, 19];

/// The signed part of a certificate. Reading it verifies nothing.
pub(super) struct CertificateFields {
    /// Version 1 has no extensions, so nothing in it can restrict its use.
    pub(super) is_version_1: bool,
    /// The certificate has `CA:TRUE`.
    pub(super) is_authority: bool,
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

impl CertificateFields {
    pub(super) fn of(certificate: &[u8]) -> Option<Self> {
        yasna::parse_der(&split_signature(certificate)?.0, Self::read).ok()
    }

    fn read(reader: BERReader<'_, '_>) -> ASN1Result<Self> {
        reader.read_sequence(|parts| {
            let version =
                parts.read_optional(|it| it.read_tagged(Tag::context(0), |it| it.read_u8()))?;
            let _serial = parts.next().read_der()?;
            let mut fields = Self {
                is_version_1: version.is_none(),
                is_authority: false,
                algorithm: parts.next().read_tagged_der()?,
                issuer: parts.next().read_tagged_der()?,
                validity: parts
                    .next()
                    .read_sequence(|it| Ok((seconds(it.next())?, seconds(it.next())?)))?,
                common_name: last_common_name(parts.next())?,
                public_key: parts.next().read_der()?,
            };
            while let Some(part) = parts.read_optional(|it| it.read_der())? {
                let extensions =
                    yasna::parse_der(&part, |it| it.read_tagged(Tag::context(3), has_ca_flag));
                fields.is_authority |= extensions.unwrap_or(false);
                fields.is_version_1 = false;
            }
            Ok(fields)
        })
    }
}

fn has_ca_flag(extensions: BERReader<'_, '_>) -> ASN1Result<bool> {
    let mut constraints = Vec::new();
    extensions.read_sequence_of(|extension| {
        extension.read_sequence(|parts| {
            let id = parts.next().read_oid()?;
            let _is_critical = parts.read_optional(|it| it.read_bool())?;
            let value = parts.next().read_bytes()?;
            if *id.components() == BASIC_CONSTRAINTS {
                constraints = value;
            }
            Ok(())
        })
    })?;
    yasna::parse_der(&constraints, |reader| {
        reader.read_sequence(|parts| {
            let flag = parts.read_optional(|it| it.read_bool())?;
            let _path_length = parts.read_optional(|it| it.read_der())?;
            Ok(flag == Some(true))
        })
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
