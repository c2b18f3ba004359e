//! Finds when the certificates on which a listener depends expire: its own, and those of the CAs that have issued them.
//!
//! Other CAs in the trust store are left out. A bundle of public CAs always has some that are about to expire.

use crate::key_store::{read_keys, read_trusted};
use crate::settings::TlsSettings;
use crate::tls_config::StoreFiles;
use coreline_formats::Error;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;
use x509_parser::parse_x509_certificate;

/// The kind of a broker's warnings about certificates that expire.
pub const WARNING_KIND: &str = "certificate";

/// The end of a certificate's validity.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Expiry {
    /// In seconds since 1970.
    pub not_after: i64,
    /// True for the certificate of a CA.
    pub is_authority: bool,
    /// The distinguished name.
    pub subject: String,
}

impl Expiry {
    fn of(certificate: &X509Certificate<'_>, is_authority: bool) -> Self {
        let not_after = certificate.validity().not_after.timestamp();
        Self { not_after, is_authority, subject: certificate.subject().to_string() }
    }
}

/// Returns the expiry of each certificate in the key store, and of its issuer if the trust store has that.
///
/// # Errors
/// A store cannot be read.
pub fn expiries(settings: &TlsSettings, files: &StoreFiles) -> Result<Vec<Expiry>, Error> {
    let Some(store) = &settings.key_store else { return Ok(Vec::new()) };
    let trusted = settings.trust_store.as_ref().map(|store| read_trusted(store, files.trust_store.as_deref()));
    // A listener that asks for no certificates works without its trust store.
    let trusted = trusted.and_then(Result::ok).unwrap_or_default();
    let trusted: Vec<_> = trusted.iter().filter_map(|der| parse(der)).collect();
    let mut found = Vec::new();
    for identity in read_keys(store, files.key_store.as_deref())? {
        let chain: Vec<_> = identity.chain.iter().filter_map(|der| parse(der)).collect();
        found.extend(chain.iter().enumerate().map(|(at, certificate)| Expiry::of(certificate, at > 0)));
        let Some(last) = chain.last().filter(|last| !has_issued(last, last)) else { continue };
        // While a CA's certificate is being replaced, the store has both, and the later one suffices.
        found.extend(trusted.iter().filter(|ca| has_issued(ca, last)).map(|ca| Expiry::of(ca, true)).max());
    }
    Ok(found)
}

/// Returns the expiry of a client's certificate in DER if it is near: within `notice` seconds, and within the last 10 % of its
/// lifetime. Automation renews a short-lived certificate before that. `now` is in seconds since 1970.
pub fn near_expiry(der: &[u8], now: i64, notice: i64) -> Option<Expiry> {
    let certificate = parse(der)?;
    let (begin, end) = (certificate.validity().not_before.timestamp(), certificate.validity().not_after.timestamp());
    (end - now < notice.min((end - begin) / 10)).then(|| Expiry::of(&certificate, false))
}

pub(crate) fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    parse_x509_certificate(der).ok().map(|(_, certificate)| certificate)
}

/// Returns true if a certificate names `authority` as its issuer. The signature is not verified. All CAs of `coreline tls
/// init` have the same name, so the identifiers of the keys decide where there are any.
pub(crate) fn has_issued(authority: &X509Certificate<'_>, certificate: &X509Certificate<'_>) -> bool {
    let own = authority.extensions().iter().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0),
        _ => None,
    });
    let named = certificate.extensions().iter().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(issuer) => issuer.key_identifier.as_ref().map(|id| id.0),
        _ => None,
    });
    authority.subject().as_raw() == certificate.issuer().as_raw() && own.zip(named).is_none_or(|(a, b)| a == b)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::certificate_authority::Authority;
    use std::time::{Duration, SystemTime};

    #[test]
    fn only_the_own_certificate_and_its_issuer_count() {
        let until = |seconds| SystemTime::UNIX_EPOCH..SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let [issuer, earlier, later] = [500, 100, 900].map(|end| Authority::create("ca", until(end)).expect("a CA").0);
        let own = issuer.issue("node", vec!["h".to_owned()], until(300)).expect("a certificate");
        let settings = TlsSettings::read(&|key| match key {
            "ssl.keystore.type" | "ssl.truststore.type" => Some("PEM".to_owned()),
            "ssl.keystore.certificate.chain" => Some(own.clone()),
            "ssl.truststore.certificates" => Some([&earlier, &issuer, &later].map(Authority::certificate).concat()),
            _ => None,
        });
        let found = expiries(&settings.expect("valid"), &StoreFiles::default()).expect("readable");
        let found: Vec<_> = found.iter().map(|one| (one.subject.as_str(), one.is_authority, one.not_after)).collect();
        assert_eq!(found, [("CN=node", false, 300), ("CN=ca", true, 500)]);
    }
}
