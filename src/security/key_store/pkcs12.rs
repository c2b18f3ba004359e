//! Reads PKCS#12 files (RFC 7292), and groups their keys and certificates into entries as Java does.

use super::ber::Value;
use super::encryption::{decrypt, verify_mac};
use super::{Entries, KeyEntry, StoredKey, Unreadable};
use coreline_formats::cold::Order;
use rustls::pki_types::CertificateDer;

const DATA: &str = "1.2.840.113549.1.7.1";
const ENCRYPTED_DATA: &str = "1.2.840.113549.1.7.6";
const KEY_BAG: &str = "1.2.840.113549.1.12.10.1.1";
const ENCRYPTED_KEY_BAG: &str = "1.2.840.113549.1.12.10.1.2";
const CERTIFICATE_BAG: &str = "1.2.840.113549.1.12.10.1.3";
const FRIENDLY_NAME: &str = "1.2.840.113549.1.9.20";
const LOCAL_KEY_ID: &str = "1.2.840.113549.1.9.21";
/// Java marks trusted certificate entries with this attribute.
const TRUSTED_KEY_USAGE: &str = "2.16.840.1.113894.746875.1.1";

/// What links the bag of a key to that of its certificate.
#[derive(Default)]
struct Attributes {
    alias: Option<String>,
    key_id: Option<Vec<u8>>,
    is_trusted: bool,
}

struct Certificate {
    der: CertificateDer<'static>,
    subject: String,
    issuer: String,
    attributes: Attributes,
}

/// The keys and certificates of a file, in its order.
#[derive(Default)]
struct Bags {
    keys: Vec<(StoredKey, Attributes)>,
    certificates: Vec<Certificate>,
}

/// Reads a file. As in Java, its integrity is verified only if there is a password.
pub(super) fn read(file: &[u8], password: Option<&str>) -> Result<Entries, Unreadable> {
    let pfx = Value::first(file)?;
    let [version, content_info] = pfx.fields()?;
    let [kind, tagged] = content_info.fields()?;
    if version.number()? != 3 || kind.id()? != DATA {
        return Err(Unreadable::Corrupt);
    }
    let [content] = tagged.fields()?;
    let content = content.bytes()?;
    let verified = pfx.elements()?.get(2).zip(password).map(|(mac, password)| verify_mac(mac, &content, password));
    let is_password_right = verified.transpose()?.is_some();
    let mut bags = Bags::default();
    for section in Value::first(&content)?.elements()? {
        let plain = open(&section, password.unwrap_or_default()).map_err(|why| match why {
            Unreadable::WrongPassword if is_password_right => {
                Unreadable::Unsupported("a second password for its certificates".to_owned())
            }
            other => other,
        })?;
        Value::first(&plain)?.elements()?.iter().try_for_each(|bag| bags.add(bag))?;
    }
    Ok(bags.into_entries())
}

/// Returns the SafeContents of a section, which may be encrypted.
fn open(section: &Value<'_>, password: &str) -> Result<Vec<u8>, Unreadable> {
    let [kind, tagged] = section.fields()?;
    let [content] = tagged.fields()?;
    match kind.id()?.as_str() {
        DATA => content.bytes(),
        ENCRYPTED_DATA => {
            let [_version, info] = content.fields()?;
            let [_kind, algorithm, data] = info.fields()?;
            decrypt(&algorithm, &data.bytes()?, password)
        }
        other => Err(Unreadable::Unsupported(format!("the content type {other}"))),
    }
}

impl Attributes {
    fn of(bag: &Value<'_>) -> Result<Self, Unreadable> {
        let mut found = Self::default();
        for attribute in bag.elements()?.get(2).map_or(Ok(Vec::new()), Value::elements)? {
            let [id, values] = attribute.fields()?;
            let value = || values.fields().and_then(|[value]| value.bytes());
            match id.id()?.as_str() {
                FRIENDLY_NAME => {
                    let units: Vec<u16> = value()?.as_chunks().0.iter().copied().map(u16::from_be_bytes).collect();
                    found.alias = Some(String::from_utf16_lossy(&units));
                }
                LOCAL_KEY_ID => found.key_id = Some(value()?),
                TRUSTED_KEY_USAGE => found.is_trusted = true,
                _ => {}
            }
        }
        Ok(found)
    }
}

impl Bags {
    fn add(&mut self, bag: &Value<'_>) -> Result<(), Unreadable> {
        let [kind, tagged] = bag.fields()?;
        let ([value], attributes) = (tagged.fields()?, Attributes::of(bag)?);
        match kind.id()?.as_str() {
            KEY_BAG => self.keys.push((StoredKey::Plain(value.encoded.to_vec()), attributes)),
            ENCRYPTED_KEY_BAG => self.keys.push((StoredKey::Encrypted(value.encoded.to_vec()), attributes)),
            CERTIFICATE_BAG => {
                let [_kind, tagged] = value.fields()?;
                let [der] = tagged.fields()?;
                let der = der.bytes()?;
                let (_, parsed) = x509_parser::parse_x509_certificate(&der).map_err(|_| Unreadable::Corrupt)?;
                let (subject, issuer) = (parsed.subject().to_string(), parsed.issuer().to_string());
                self.certificates.push(Certificate { der: der.into(), subject, issuer, attributes });
            }
            // Secret keys and revocation lists.
            _ => {}
        }
        Ok(())
    }

    fn into_entries(self) -> Entries {
        let Self { keys, mut certificates } = self;
        // The copies that were stored as the chain of a key take precedence over trusted certificate entries.
        certificates.order_by_key(|certificate| certificate.attributes.is_trusted);
        let is_only_key = keys.len() == 1;
        // OpenSSL marks no certificate as trusted. A file that has nothing else can only be meant as a trust store.
        let trusts_all = keys.is_empty() && !certificates.iter().any(|found| found.attributes.is_trusted);
        let entry = |(key, of_key): (StoredKey, Attributes)| {
            let with = |is_own: &dyn Fn(&Attributes) -> bool| certificates.iter().find(|one| is_own(&one.attributes));
            let own = with(&|found| found.key_id.is_some() && found.key_id == of_key.key_id)
                .or_else(|| with(&|found| found.alias.is_some() && found.alias == of_key.alias))
                .or_else(|| with(&|found| is_only_key && !found.is_trusted))?;
            let alias = of_key.alias.unwrap_or_else(|| own.subject.clone());
            Some(KeyEntry { alias, key, chain: chain_of(own, &certificates) })
        };
        let keys = keys.into_iter().filter_map(entry).collect();
        let trusted = certificates.into_iter().filter(|found| trusts_all || found.attributes.is_trusted);
        Entries { keys, trusted: trusted.map(|found| found.der).collect() }
    }
}

/// Returns a certificate, followed by its issuers as far as the file has them.
fn chain_of(own: &Certificate, all: &[Certificate]) -> Vec<CertificateDer<'static>> {
    let (mut chain, mut last) = (vec![own], own);
    // A self-signed certificate ends the chain, and so do CAs that have signed each other.
    while let Some(issuer) = all.iter().find(|found| found.subject == last.issuer)
        && !chain.iter().any(|known| known.subject == issuer.subject)
    {
        chain.push(issuer);
        last = issuer;
    }
    chain.into_iter().map(|certificate| certificate.der.clone()).collect()
}
