//! Writes the subject of a certificate as Java's `X500Principal.getName()` does (RFC 2253): that is the name of a
//! client whose certificate authenticates it, unless `ssl.principal.mapping.rules` says otherwise.

use x509_parser::asn1_rs::{Tag, ToDer};
use x509_parser::x509::AttributeTypeAndValue;

/// The types of attributes that RFC 2253 has names for. Others are written as numbers, with their value in hexadecimal.
const NAMES: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// Returns the subject of a certificate in DER, such as `CN=alice,OU=sales,C=DE`; `None` if the certificate is
/// malformed.
pub fn subject(certificate: &[u8]) -> Option<String> {
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let parts = certificate.subject().iter_rdn();
    let mut parts: Vec<String> =
        parts.map(|part| part.iter().map(attribute).collect::<Vec<String>>().join("+")).collect();
    // The certificate begins with the country.
    parts.reverse();
    Some(parts.join(","))
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let (id, value) = (attribute.attr_type().to_id_string(), attribute.attr_value());
    let name = NAMES.iter().find(|(known, _)| *known == id).map(|(_, name)| *name);
    match (name, value.tag()) {
        (
            Some(name),
            Tag::Utf8String
            | Tag::PrintableString
            | Tag::T61String
            | Tag::Ia5String
            | Tag::GeneralString
            | Tag::BmpString,
        ) => format!("{name}={}", escape(&String::from_utf8_lossy(value.as_bytes()))),
        _ => {
            let digits = hex::encode(value.to_der_vec().unwrap_or_default());
            format!("{}=#{digits}", name.unwrap_or(&id))
        }
    }
}

/// Escapes what has a meaning in a distinguished name, and blanks at both ends.
fn escape(value: &str) -> String {
    let mut escaped = String::with_capacity(value.len());
    for c in value.chars() {
        match c {
            '\0' => escaped.push_str("\\00"),
            ',' | '=' | '+' | '<' | '>' | '#' | ';' | '"' | '\\' => escaped.extend(['\\', c]),
            _ => escaped.push(c),
        }
    }
    let is_blank = |c: char| c == ' ' || c == '\r';
    let begin = escaped.len() - escaped.trim_start_matches(is_blank).len();
    let end = escaped.trim_end_matches(is_blank).len();
    let mut quoted = String::with_capacity(escaped.len());
    for (at, c) in escaped.char_indices() {
        if at < begin || at >= end {
            quoted.push('\\');
        }
        quoted.push(c);
    }
    quoted
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, DistinguishedName, DnType, DnValue, KeyPair};

    /// Returns the subject of a certificate with these attributes.
    fn written(attributes: Vec<(DnType, DnValue)>) -> String {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        for (kind, value) in attributes {
            params.distinguished_name.push(kind, value);
        }
        let key = KeyPair::generate().expect("a key");
        let certificate = params.self_signed(&key).expect("a certificate");
        subject(certificate.der()).expect("a subject")
    }

    #[test]
    fn subjects_are_written_as_by_java() {
        let text = |value: &str| DnValue::Utf8String(value.to_owned());
        let printable = DnValue::PrintableString("DE".try_into().expect("printable"));
        let all = vec![
            (DnType::CountryName, printable),
            (DnType::OrganizationName, text("Müller, Söhne + Co")),
            (DnType::CommonName, text("alice")),
        ];
        assert_eq!(written(all), "CN=alice,O=Müller\\, Söhne \\+ Co,C=DE");
        let domain = vec![
            (DnType::CustomDnType(vec![0, 9, 2342, 19_200_300, 100, 1, 25]), text("org")),
            (DnType::CustomDnType(vec![0, 9, 2342, 19_200_300, 100, 1, 1]), text("bob")),
        ];
        assert_eq!(written(domain), "UID=bob,DC=org");
        // An address has no name in RFC 2253: 0c is a text in UTF-8, 03 its length.
        let mail = vec![(DnType::CustomDnType(vec![1, 2, 840, 113_549, 1, 9, 1]), text("a@b"))];
        assert_eq!(written(mail), "1.2.840.113549.1.9.1=#0c03614062");
        assert_eq!((written(Vec::new()), subject(b"no certificate")), (String::new(), None));
    }

    #[test]
    fn signs_with_a_meaning_are_escaped() {
        let table = [
            ("a", "a"),
            (" a b ", "\\ a b\\ "),
            ("  ", "\\ \\ "),
            ("#a=\"b\"<c>;\\", "\\#a\\=\\\"b\\\"\\<c\\>\\;\\\\"),
            ("a\0b", "a\\00b"),
        ];
        for (value, expected) in table {
            assert_eq!(escape(value), expected, "{value:?}");
        }
    }
}
