//! The fields of an X.509 certificate (RFC 5280, 4.1) that rustls does not give out.

use encoding_rs::UTF_16BE;
use rustls_pki_types::CertificateDer;
use x509_parser::asn1_rs::{Any, FromDer as _, Tag};
use x509_parser::certificate::X509Certificate;
use x509_parser::time::ASN1Time;
use x509_parser::x509::AttributeTypeAndValue;

/// Serial number, algorithm, issuer, validity, subject and key.
const VERSION_1_PARTS: usize = 6;
/// The tag of a text in UTF-16.
const BMP_STRING: u8 = 0x1e;

/// Reading a certificate verifies nothing.
pub(super) struct CertificateFields {
    /// Version 1 has no extensions, so nothing in it can restrict its use.
    pub(super) is_version_1: bool,
    /// The certificate has `CA:TRUE`.
    pub(super) is_authority: bool,
    /// The issuer's name equals the subject's.
    pub(super) is_self_issued: bool,
    /// No extended key usage excludes clients.
    pub(super) is_for_clients: bool,
    /// The algorithm and the issuer are DER without the outer header, as in rustls.
    pub(super) algorithm: Vec<u8>,
    pub(super) issuer: Vec<u8>,
    /// The first and the last second of the validity, since 1970.
    pub(super) validity: (u64, u64),
    pub(super) common_name: Option<String>,
    /// `SubjectPublicKeyInfo`, as DER.
    pub(super) public_key: Vec<u8>,
    pub(super) signed_bytes: Vec<u8>,
    pub(super) signature: Vec<u8>,
}

/// Checks only the outer structure, so that one unusual certificate does not spoil a whole bundle.
pub(super) fn is_certificate(bytes: &[u8]) -> bool {
    matches!(parts_of(bytes).as_deref(), Some([_, _, signature]) if signature.tag() == Tag::BitString)
}

/// Returns the certificate of a chain whose validity ends first.
pub(super) fn first_to_expire(chain: &[CertificateDer<'_>]) -> Option<CertificateFields> {
    let all = chain.iter().filter_map(|it| CertificateFields::of(it));
    all.min_by_key(|it| it.validity.1)
}

impl CertificateFields {
    pub(super) fn of(bytes: &[u8]) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(bytes).ok()?;
        let (subject, validity) = (certificate.subject(), certificate.validity());
        let signed_bytes = certificate.tbs_certificate.as_ref();
        let parts = parts_of(signed_bytes)?;
        // The serial number is the first integer, because the version has a tag of its own.
        let mut after_serial = parts
            .iter()
            .skip_while(|it| it.tag() != Tag::Integer)
            .skip(1);
        let usage = certificate.extended_key_usage();
        let seconds = |time: ASN1Time| time.timestamp().max(0).cast_unsigned();
        Some(Self {
            is_version_1: parts.len() == VERSION_1_PARTS,
            is_authority: certificate.is_ca(),
            is_self_issued: certificate.issuer().as_raw() == subject.as_raw(),
            // An unreadable usage allows nothing.
            is_for_clients: usage
                .is_ok_and(|usage| usage.is_none_or(|it| it.value.client_auth || it.value.any)),
            algorithm: after_serial.next()?.data.to_vec(),
            issuer: after_serial.next()?.data.to_vec(),
            validity: (seconds(validity.not_before), seconds(validity.not_after)),
            // Of several common names, etcd uses the last.
            common_name: subject.iter_common_name().last().and_then(text_of),
            public_key: certificate.public_key().raw.to_vec(),
            signed_bytes: signed_bytes.to_vec(),
            signature: certificate.signature_value.data.to_vec(),
        })
    }
}

fn parts_of(sequence: &[u8]) -> Option<Vec<Any<'_>>> {
    Vec::from_der(sequence).ok().map(|(_, parts)| parts)
}

/// The library's `as_str` refuses `BMPString` and `TeletexString`, which older authorities write.
fn text_of(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let value = attribute.attr_value();
    if value.header.raw_tag() != Some(&[BMP_STRING]) {
        return String::from_utf8(value.data.to_vec()).ok();
    }
    let text = UTF_16BE.decode_without_bom_handling_and_without_replacement(value.data);
    text.map(String::from)
}

#[cfg(test)]
mod tests {
    use x509_parser::asn1_rs::{Sequence, ToDer as _};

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

    const VERSION_3: &[u8] = b"\xa0\x03\x02\x01\x02";
    const UTF8: u8 = 0x0c;

    fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
        let mut bytes = Sequence::new(parts.concat().into()).to_der_vec().unwrap();
        bytes[0] = tag;
        bytes
    }

    fn common_name(tag: u8, text: &[u8]) -> Vec<u8> {
        der(0x30, &[b"\x06\x03\x55\x04\x03", &der(tag, &[text])])
    }

    /// Returns the extension `2.5.29.id`.
    fn extension(id: u8, value: &[u8]) -> Vec<u8> {
        der(0x30, &[&[6, 3, 0x55, 0x1d, id], &der(0x04, &[value])])
    }

    /// The parts of a certificate that is its own issuer, and has no real key or signature.
    struct SampleCertificate<'a> {
        version: &'a [u8],
        serial: &'a [u8],
        validity: [&'a str; 2],
        name: &'a [&'a [u8]],
        extensions: Option<&'a [&'a [u8]]>,
    }

    const PLAIN: SampleCertificate<'_> = SampleCertificate {
        version: VERSION_3,
        serial: &[1],
        validity: ["700101000000Z", "40960101000000Z"],
        name: &[],
        extensions: None,
    };

    impl SampleCertificate<'_> {
        fn read(&self) -> Option<CertificateFields> {
            let (algorithm, bits) = (b"\x30\x05\x06\x03\x2b\x65\x70", b"\x03\x02\x00\x01");
            let [first, last] = self
                .validity
                .map(|it| der(if it.len() == 13 { 0x17 } else { 0x18 }, &[it.as_bytes()]));
            let (serial, name) = (der(0x02, &[self.serial]), der(0x30, self.name));
            let (validity, key) = (der(0x30, &[&first, &last]), der(0x30, &[algorithm, bits]));
            let extensions = self.extensions.map(|all| der(0xa3, &[&der(0x30, all)]));
            let start = [self.version, &serial, algorithm, &name, &validity, &name].concat();
            let signed = der(0x30, &[&start, &key, &extensions.unwrap_or_default()]);
            CertificateFields::of(&der(0x30, &[&signed, algorithm, bits]))
        }
    }

    fn name_of(name: &[&[u8]]) -> Option<String> {
        SampleCertificate { name, ..PLAIN }.read()?.common_name
    }

    #[test]
    fn unusual_serial_numbers_and_dates_are_read() {
        for serial in [&[0][..], &[0xff], &[0, 0, 1], &[0x7f; 40]] {
            let fields = SampleCertificate { serial, ..PLAIN }.read().unwrap();
            assert_eq!(fields.validity, (0, 67_090_118_400));
        }
        // Go writes the year 1 for a date that was not set.
        for first in ["00010101000000Z", "500101000000Z"] {
            let validity = [first, "99991231235959Z"];
            let fields = SampleCertificate { validity, ..PLAIN }.read().unwrap();
            assert_eq!(fields.validity, (0, 253_402_300_799));
        }
    }

    #[test]
    fn the_last_common_name_counts_in_any_string_type() {
        let root = der(0x31, &[&common_name(UTF8, b"root")]);
        let (printable, teletex, universal, bmp) = (0x13, 0x14, 0x1c, 0x1e);
        for (tag, text, wanted) in [
            (UTF8, "zoë".as_bytes(), Some("zoë")),
            (printable, b"*.a_b", Some("*.a_b")),
            (teletex, b"app", Some("app")),
            (teletex, b"zo\xeb", None),
            (universal, b"\0\0\0a", Some("\0\0\0a")),
            (bmp, b"\0z\0o\0\xeb", Some("zoë")),
            (bmp, b"\0z\0o\x01", None),
        ] {
            let last = der(0x31, &[&common_name(tag, text)]);
            assert_eq!(name_of(&[&root, &last]).as_deref(), wanted);
        }
        // etcd's `--auto-tls` writes no common name.
        assert_eq!(PLAIN.read().unwrap().common_name, None);
    }

    #[test]
    fn only_readable_extensions_give_rights() {
        let authority = extension(19, b"\x30\x03\x01\x01\xff");
        let usage = |last| extension(37, &[0x30, 10, 6, 8, 0x2b, 6, 1, 5, 5, 7, 3, last]);
        let (server, client) = (usage(1), usage(2));
        for (all, wanted) in [
            (&[&authority[..], &client][..], (true, true)),
            (&[&extension(17, b"a damaged host name")], (false, true)),
            (&[&server], (false, false)),
            (&[&server, &client], (false, false)),
            (&[&extension(37, b"\x30")], (false, false)),
            (&[&extension(19, b"\x30")], (false, true)),
        ] {
            let extensions = Some(all);
            let fields = SampleCertificate {
                extensions,
                ..PLAIN
            }
            .read()
            .unwrap();
            assert_eq!((fields.is_authority, fields.is_for_clients), wanted);
        }
    }

    #[test]
    fn version_1_has_neither_a_version_nor_extensions() {
        for (version, extensions, wanted) in [
            (&b""[..], None, true),
            (b"", Some(&[][..]), false),
            (b"\xa0\x03\x02\x01\x00", None, false),
            (VERSION_3, None, false),
        ] {
            let sample = SampleCertificate {
                version,
                extensions,
                ..PLAIN
            };
            assert_eq!(sample.read().unwrap().is_version_1, wanted);
        }
    }
}
