//! Reads PEM as leniently as Kafka does, and also as editors and environment variables leave it: with any line ending
//! or none, with `\n` written out, with a byte order mark, or in UTF-16.

use super::ber::Value;
use super::{KeyEntry, StoredKey};
use coreline_formats::{Error, failure};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};

/// The tag of the rejected uses in OpenSSL's trust settings.
const REJECTED_USES: u8 = 0xa0;

/// Returns the text of a file. All of PEM is ASCII, so it needs no decoder: leaving out the other bytes gives the same
/// sections in UTF-8, UTF-16 and UTF-32, also where such files were joined.
pub(super) fn text_of(file: &[u8]) -> String {
    let is_text = |byte: &u8| byte.is_ascii_graphic() || byte.is_ascii_whitespace();
    let text: String = file.iter().copied().filter(is_text).map(char::from).collect();
    text.replace("\\r", "\r").replace("\\n", "\n")
}

/// Returns the label and the body of each section. Other text may stand between the sections.
fn sections(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.split("-BEGIN").skip(1).filter_map(|section| {
        let (label, rest) = section.split_once('-')?;
        Some((label.trim(), rest.split_once("-END")?.0.trim_matches('-')))
    })
}

/// Decodes the body of a section, without its headers (`Name: value`).
fn decode(body: &str) -> Result<Vec<u8>, Error> {
    let lines = body.split(['\r', '\n']).filter(|line| !line.contains(':'));
    // A backslash is left of a continuation line that was not in a properties file.
    let digits: String = lines.flat_map(str::chars).filter(|c| !c.is_ascii_whitespace() && *c != '\\').collect();
    let padding = "=".repeat(digits.len().next_multiple_of(4) - digits.len());
    // Whatever the section is: the library decodes keys in constant time.
    let text = format!("-----BEGIN PRIVATE KEY-----\n{digits}{padding}\n-----END PRIVATE KEY-----\n");
    let decoded = PrivatePkcs8KeyDer::from_pem_slice(text.as_bytes());
    decoded.map(|der| der.secret_pkcs8_der().to_vec()).map_err(|_| "expected Base64 between BEGIN and END".into())
}

/// Decodes each certificate of a text.
pub(super) fn certificates(text: &str) -> impl Iterator<Item = Result<CertificateDer<'static>, Error>> {
    let certificate = |(label, body)| match label {
        "CERTIFICATE" | "X509 CERTIFICATE" => Some(decode(body)),
        "TRUSTED CERTIFICATE" => decode(body).map(|der| without_trust_settings(&der)).transpose(),
        _ => None,
    };
    sections(text).filter_map(certificate).map(|der| der.map(CertificateDer::from))
}

/// Removes what `openssl x509 -trustout` appends to a certificate; `None` if that rejects any use of it.
fn without_trust_settings(der: &[u8]) -> Option<Vec<u8>> {
    let certificate = Value::first(der).ok()?.encoded;
    let settings = Value::first(&der[certificate.len()..]).and_then(|settings| settings.elements());
    let is_rejected = settings.unwrap_or_default().iter().any(|setting| setting.encoded[0] == REJECTED_USES);
    (!is_rejected).then(|| certificate.to_vec())
}

/// Reads the key and the certificates of a text.
pub(super) fn key_entry(text: &str) -> Result<KeyEntry, Error> {
    let mut keys = sections(text).filter(|(label, _)| label.ends_with("PRIVATE KEY"));
    let (label, body) = keys.next().ok_or("expected a private key")?;
    if keys.next().is_some() {
        return Err("expected one private key, found several".into());
    }
    if body.contains("Proc-Type:") {
        let convert = "openssl pkcs8 -topk8 -in OLD -out NEW";
        return Err(failure!("the key is encrypted in OpenSSL's traditional format. Convert it: {convert}"));
    }
    let der = decode(body)?;
    let key = if label == "ENCRYPTED PRIVATE KEY" { StoredKey::Encrypted(der) } else { StoredKey::Plain(der) };
    Ok(KeyEntry { alias: String::new(), key, chain: certificates(text).collect::<Result<_, _>>()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sections_are_found_between_other_text() {
        let text = "Bag Attributes\n-----BEGIN A-----\nb\n-----END A-----\nc \
                    ---- BEGIN X ----BEGIN D E---- f g ----END D E----\n-----BEGIN H";
        let found: Vec<_> = sections(text).map(|(label, body)| (label, body.trim())).collect();
        assert_eq!(found, [("A", "b"), ("D E", "f g")]);
        for body in ["AQID\r\nBA ==", "Comment: x\rAQID\\\nBA"] {
            assert_eq!(decode(body), Ok(vec![1, 2, 3, 4]), "{body}");
        }
    }

    #[test]
    fn a_certificate_that_openssl_marks_as_rejected_is_left_out() {
        let certificate = [0x30, 1, 7];
        for (settings, is_kept) in [(&[][..], true), (&[0x30, 2, 0x30, 0], true), (&[0x30, 2, 0xa0, 0], false)] {
            let found = without_trust_settings(&[&certificate, settings].concat());
            assert_eq!(found, is_kept.then(|| certificate.to_vec()), "{settings:?}");
        }
    }
}
