//! Presents a peer's certificate to webpki in the form that this library expects.
//!
//! Java, and therefore Kafka, accepts some kinds of end-entity certificates that webpki rejects. Instead of validating
//! their chains with code of our own, we give webpki an equivalent certificate:
//!
//! | the certificate | its adapted form |
//! | --- | --- |
//! | is X.509 version 1, as `openssl x509 -req` writes it before OpenSSL 3.2 | is version 3, without extensions |
//! | has `CA:TRUE`, as `openssl req -x509` writes it | has no basic constraints |
//! | names its host only in the common name | also has that name as a subject alternative name |
//! | allows `anyExtendedKeyUsage` | has no extended key usage, which also allows any |
//! | marks its certificate policies as critical | has none: no particular policy is required |
//!
//! The issuer has signed the original bytes, so [`AdaptedCertificate::algorithm`] verifies the signature against those.
//! Validity periods, paths, key usage and name constraints remain the library's checks. Only end-entity certificates are
//! adapted: a version 1 certificate can never act as an intermediate CA.

use pkcs8::der::asn1::AnyRef;
use pkcs8::der::{Decode, Encode, Length, Reader, SliceReader};
use rustls::pki_types::{AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm};

const OCTET_STRING: u8 = 0x04;
const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
/// The tags of `version` and `extensions` in a TBSCertificate, and of `dNSName` in a GeneralName (RFC 5280).
const VERSION: u8 = 0xa0;
const EXTENSIONS: u8 = 0xa3;
const DNS_NAME: u8 = 0x82;

const VERSION_3: &[u8] = &[VERSION, 3, 2, 1, 2];
const TRUE: &[u8] = &[1, 1, 0xff];
/// Object identifiers, in DER.
const COMMON_NAME: &[u8] = &[6, 3, 0x55, 4, 3];
const SUBJECT_ALT_NAME: &[u8] = &[6, 3, 0x55, 29, 17];
const BASIC_CONSTRAINTS: &[u8] = &[6, 3, 0x55, 29, 19];
const CERTIFICATE_POLICIES: &[u8] = &[6, 3, 0x55, 29, 32];
const EXTENDED_KEY_USAGE: &[u8] = &[6, 3, 0x55, 29, 37];
const ANY_USAGE: &[u8] = &[6, 4, 0x55, 29, 37, 0];

/// The number of fields of a version 1 certificate: serial number, algorithm, issuer, validity, subject and public key.
const VERSION_1_FIELDS: usize = 6;
/// The index of the subject among the fields of a version 3 certificate.
const SUBJECT: usize = 5;

/// The adaptations that depend on the situation. The others always apply.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Adaptations {
    /// Removes `CA:TRUE`.
    pub(super) ca_flag: bool,
    /// Uses the common name as the host name if the certificate has no DNS name (RFC 2818, section 3.1).
    pub(super) common_name: bool,
}

/// See the [module](self).
#[derive(Debug)]
pub(super) struct AdaptedCertificate<'a> {
    der: CertificateDer<'a>,
    /// `None` if `der` is the original certificate.
    signed: Option<SignedParts<'a>>,
}

/// The TBSCertificate in both forms.
#[derive(Debug)]
struct SignedParts<'a> {
    original: &'a [u8],
    adapted: Vec<u8>,
}

impl<'a> AdaptedCertificate<'a> {
    /// Adapts a certificate. One that needs no change, or is malformed, stays as it is for the library to judge.
    pub(super) fn new(certificate: &'a [u8], wanted: Adaptations) -> Self {
        Self::adapt(certificate, wanted).unwrap_or(Self { der: certificate.into(), signed: None })
    }

    fn adapt(certificate: &'a [u8], wanted: Adaptations) -> Option<Self> {
        let [original, algorithm, signature] = elements(SEQUENCE, certificate)?[..] else { return None };
        let mut fields = elements(SEQUENCE, original)?;
        let is_version_1 = fields.len() == VERSION_1_FIELDS && fields[0][0] != VERSION;
        if is_version_1 {
            fields.insert(0, VERSION_3);
        }
        let present = match fields.pop_if(|last| last[0] == EXTENSIONS) {
            Some(tagged) => elements(SEQUENCE, content(EXTENSIONS, tagged)?)?,
            None => Vec::new(),
        };
        let kept = present
            .iter()
            .filter(|extension| !(restricts_nothing(extension) || wanted.ca_flag && has_ca_flag(extension)));
        let mut extensions: Vec<Vec<u8>> = kept.map(|extension| extension.to_vec()).collect();
        if wanted.common_name
            && let Some(name) = common_name(fields.get(SUBJECT)?)
        {
            add_first_dns_name(&mut extensions, name)?;
        }
        if !is_version_1 && extensions == present {
            return None;
        }
        let mut fields = fields.concat();
        if !extensions.is_empty() {
            fields.extend(encode(EXTENSIONS, &encode(SEQUENCE, &extensions.concat())?)?);
        }
        let adapted = encode(SEQUENCE, &fields)?;
        let der = encode(SEQUENCE, &[&adapted, algorithm, signature].concat())?.into();
        Some(Self { der, signed: Some(SignedParts { original, adapted }) })
    }

    /// Returns the certificate for the library.
    pub(super) const fn der(&self) -> &CertificateDer<'a> {
        &self.der
    }

    /// Returns a signature algorithm with which the library can verify this certificate and the rest of its chain.
    pub(super) fn algorithm<'s>(&'s self, inner: &'s dyn SignatureVerificationAlgorithm) -> OverOriginal<'s> {
        OverOriginal { inner, signed: self.signed.as_ref() }
    }
}

/// Verifies the signature of an adapted certificate against the original bytes, and all other signatures as usual.
#[derive(Debug)]
pub(super) struct OverOriginal<'a> {
    inner: &'a dyn SignatureVerificationAlgorithm,
    signed: Option<&'a SignedParts<'a>>,
}

impl SignatureVerificationAlgorithm for OverOriginal<'_> {
    fn verify_signature(&self, public_key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let message = self.signed.filter(|signed| signed.adapted == message).map_or(message, |signed| signed.original);
        self.inner.verify_signature(public_key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.signature_alg_id()
    }
}

/// Returns the content of a DER value; `None` if it is malformed or has another tag.
fn content(tag: u8, value: &[u8]) -> Option<&[u8]> {
    AnyRef::from_der(value).ok().filter(|_| value[0] == tag).map(AnyRef::value)
}

/// Returns the encoded elements of a constructed DER value. None of them is empty.
fn elements(tag: u8, value: &[u8]) -> Option<Vec<&[u8]>> {
    let (mut reader, mut found) = (SliceReader::new(content(tag, value)?).ok()?, Vec::new());
    while !reader.is_finished() {
        found.push(reader.tlv_bytes().ok()?);
    }
    Some(found)
}

fn encode(tag: u8, content: &[u8]) -> Option<Vec<u8>> {
    let length = Length::try_from(content.len()).ok()?.to_der().ok()?;
    Some([&[tag], &length[..], content].concat())
}

/// Returns the elements of an extension's value; `None` if the extension has another type.
fn extension_value<'a>(id: &[u8], extension: &'a [u8]) -> Option<Vec<&'a [u8]>> {
    let parts = elements(SEQUENCE, extension).filter(|parts| parts.first() == Some(&id))?;
    elements(SEQUENCE, content(OCTET_STRING, parts.last()?)?)
}

/// Returns true for an extension that is no restriction in Java, and that webpki would reject.
fn restricts_nothing(extension: &[u8]) -> bool {
    extension_value(EXTENDED_KEY_USAGE, extension).is_some_and(|usages| usages.contains(&ANY_USAGE))
        || elements(SEQUENCE, extension).is_some_and(|parts| parts.starts_with(&[CERTIFICATE_POLICIES, TRUE]))
}

fn has_ca_flag(extension: &[u8]) -> bool {
    extension_value(BASIC_CONSTRAINTS, extension).is_some_and(|constraints| constraints.first() == Some(&TRUE))
}

/// Returns the most specific common name, which is the last one; `None` if there is none that could be a host name.
fn common_name(subject: &[u8]) -> Option<&[u8]> {
    let attributes = elements(SEQUENCE, subject)?.into_iter().filter_map(|set| elements(SET, set)).flatten();
    let mut attributes = attributes.filter_map(|attribute| elements(SEQUENCE, attribute));
    let attribute = attributes.rfind(|attribute| attribute.first() == Some(&COMMON_NAME))?;
    let name = AnyRef::from_der(attribute.get(1)?).ok()?.value();
    (!name.is_empty() && name.iter().all(u8::is_ascii_graphic)).then_some(name)
}

/// Adds a DNS name to the subject alternative names, unless they have one.
fn add_first_dns_name(extensions: &mut Vec<Vec<u8>>, name: &[u8]) -> Option<()> {
    let mut names = encode(DNS_NAME, name)?;
    let found = extensions.iter().enumerate().find_map(|(at, one)| Some((at, extension_value(SUBJECT_ALT_NAME, one)?)));
    if let Some((at, others)) = found {
        if others.iter().any(|other| other[0] == DNS_NAME) {
            return Some(());
        }
        names.extend(others.concat());
        extensions.remove(at);
    }
    let value = encode(OCTET_STRING, &encode(SEQUENCE, &names)?)?;
    extensions.push(encode(SEQUENCE, &[SUBJECT_ALT_NAME, &value].concat())?);
    Some(())
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::key_store::certificates_of;
    use proptest::prelude::*;
    use rcgen::{KeyPair, SigningKey};

    const ALL: Adaptations = Adaptations { ca_flag: true, common_name: true };

    /// Issues a certificate with extensions again as version 1.
    pub(crate) fn as_version_1(certificate: &[u8], issuer: &KeyPair) -> CertificateDer<'static> {
        let parts = elements(SEQUENCE, certificate).expect("a certificate");
        let fields = elements(SEQUENCE, parts[0]).expect("a TBSCertificate");
        let signed = encode(SEQUENCE, &fields[1..=VERSION_1_FIELDS].concat()).expect("short");
        let signature = encode(3, &[vec![0], issuer.sign(&signed).expect("a signature")].concat()).expect("short");
        encode(SEQUENCE, &[&signed, parts[1], &signature].concat()).expect("short").into()
    }

    fn samples() -> Vec<CertificateDer<'static>> {
        certificates_of(concat!(include_str!("key_store/testdata/node.pem"), include_str!("key_store/testdata/ca.pem")))
    }

    #[test]
    fn a_certificate_changes_only_as_far_as_asked() {
        let [node, ca] = &samples()[..] else { panic!("two certificates") };
        let describe = |certificate: &[u8], wanted| {
            let adapted = AdaptedCertificate::new(certificate, wanted);
            let (_, parsed) = x509_parser::parse_x509_certificate(adapted.der()).expect("a certificate");
            let names = parsed.subject_alternative_name().expect("at most one");
            (parsed.version().0 + 1, parsed.is_ca(), names.map(|names| names.value.general_names[0].to_string()))
        };
        assert_eq!(describe(node, Adaptations::default()), (3, false, None));
        assert_eq!(describe(node, ALL), (3, false, Some("DNSName(localhost)".to_owned())));
        assert_eq!(describe(ca, ALL), (3, false, Some("DNSName(ca)".to_owned())));
        assert_eq!(AdaptedCertificate::new(ca, Adaptations::default()).der(), ca);
    }

    proptest! {
        /// Otherwise, a signature would cover less than the library sees.
        #[test]
        fn an_adapted_certificate_is_verified_against_the_bytes_that_came(
            sample in 0..2_usize,
            changes in prop::collection::vec((0..800_usize, any::<u8>()), 0..3),
        ) {
            let mut certificate = samples()[sample].to_vec();
            for (at, byte) in changes {
                let at = at % certificate.len();
                certificate[at] = byte;
            }
            let adapted = AdaptedCertificate::new(&certificate, ALL);
            match &adapted.signed {
                None => prop_assert_eq!(&adapted.der()[..], &certificate[..]),
                Some(signed) => {
                    prop_assert_eq!(elements(SEQUENCE, &certificate).expect("well-formed")[0], signed.original);
                    prop_assert_eq!(elements(SEQUENCE, adapted.der()).expect("well-formed")[0], &signed.adapted[..]);
                }
            }
        }
    }
}
