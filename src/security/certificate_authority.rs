//! A private authority: it makes the certificates of nodes and clients, for `coreline tls init` and for tests. Keys
//! come out of the system's random numbers, as everywhere in TLS.

use super::certificate_expiry::{has_issued, parse};
use super::key_store::certificates_of;
use coreline_formats::{Error, failure};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use std::net::IpAddr;
use std::ops::Range;
use std::time::SystemTime;
use x509_parser::extensions::GeneralName;

/// See the [module](self).
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    certificate: String,
}

impl std::fmt::Debug for Authority {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Authority").finish_non_exhaustive()
    }
}

impl Authority {
    /// Creates a new authority. Returns its key in PEM, too: who has the key can make certificates.
    ///
    /// # Errors
    /// The system has no random numbers.
    pub fn create(name: &str, valid: Range<SystemTime>) -> Result<(Self, String), Error> {
        let create = || -> Result<(Self, String), rcgen::Error> {
            let key = KeyPair::generate()?;
            let mut params = parameters(name, Vec::new(), valid)?;
            params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
            params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
            let certificate = params.self_signed(&key)?.pem();
            let text = key.serialize_pem();
            Ok((Self { issuer: Issuer::new(params, key), certificate }, text))
        };
        create().map_err(|error| failure!("failed to create a CA: {error}"))
    }

    /// Reads an authority that was created before: its certificate and its key, in PEM.
    ///
    /// # Errors
    /// One of them is damaged, or they do not belong together.
    pub fn read(certificate: &str, key: &str) -> Result<Self, Error> {
        let key = KeyPair::from_pem(key).map_err(|error| failure!("the key cannot be read: {error}"))?;
        let own = key.public_key_raw().to_vec();
        let issuer = Issuer::from_ca_cert_pem(certificate, key);
        let issuer = issuer.map_err(|error| failure!("the certificate cannot be read: {error}"))?;
        let found = certificates_of(certificate);
        let is_own = found.first().is_some_and(|der| {
            let parsed = x509_parser::parse_x509_certificate(der);
            parsed.is_ok_and(|(_, certificate)| certificate.public_key().subject_public_key.data[..] == own[..])
        });
        if is_own {
            Ok(Self { issuer, certificate: certificate.to_owned() })
        } else {
            Err("the certificate does not match the key".into())
        }
    }

    /// Returns the authority's certificate in PEM, which everybody needs who should trust it.
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// Makes a key and a certificate, and returns both in one PEM text, as `ssl.keystore.location` needs them. `hosts`
    /// are names and addresses at which the owner can be reached.
    ///
    /// # Errors
    /// A name is not possible, or the system has no random numbers.
    pub fn issue(&self, name: &str, hosts: Vec<String>, valid: Range<SystemTime>) -> Result<String, Error> {
        let issue = || -> Result<String, rcgen::Error> {
            let key = KeyPair::generate()?;
            let mut params = parameters(name, hosts, valid)?;
            params.is_ca = IsCa::ExplicitNoCa;
            params.use_authority_key_identifier_extension = true;
            params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
            // A node is also a client of the others.
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
            let certificate = params.signed_by(&key, &self.issuer)?;
            Ok(key.serialize_pem() + &certificate.pem())
        };
        issue().map_err(|error| failure!("{name}: failed to create a certificate: {error}"))
    }

    /// Returns when the authority's own certificate expires, in seconds since 1970.
    pub fn not_after(&self) -> Option<i64> {
        Some(parse(certificates_of(&self.certificate).first()?)?.validity().not_after.timestamp())
    }

    /// Returns the name and the hosts of a result of [`Self::issue`]; `None` for any other text, and for the certificate of
    /// another authority.
    pub fn owner_of(&self, pem: &str) -> Option<(String, Vec<String>)> {
        let (own, found) = (certificates_of(&self.certificate), certificates_of(pem));
        let (own, found) = (parse(own.first()?)?, parse(found.first()?)?);
        let has_only_a_name = found.subject().iter_attributes().count() == 1;
        if !pem.contains("PRIVATE KEY") || found.is_ca() || !has_only_a_name || !has_issued(&own, &found) {
            return None;
        }
        let name = found.subject().iter_common_name().next()?.as_str().ok()?.to_owned();
        let names = found.subject_alternative_name().ok()?;
        let hosts = names.iter().flat_map(|names| &names.value.general_names).map(host_of);
        Some((name, hosts.collect::<Option<_>>()?))
    }
}

fn host_of(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::DNSName(host) => Some((*host).to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from)).ok().map(|address| address.to_string())
        }
        _ => None,
    }
}

fn parameters(name: &str, hosts: Vec<String>, valid: Range<SystemTime>) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    (params.not_before, params.not_after) = (valid.start.into(), valid.end.into());
    Ok(params)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn an_authority_is_read_again_with_its_own_key_only() {
        let valid = SystemTime::UNIX_EPOCH..SystemTime::UNIX_EPOCH + Duration::from_secs(1 << 32);
        let (first, key) = Authority::create("first", valid.clone()).expect("an authority");
        let (second, other_key) = Authority::create("second", valid.clone()).expect("an authority");
        let again = Authority::read(first.certificate(), &key).expect("its own key");
        assert_eq!(again.certificate(), first.certificate());
        assert!(again.issue("a", vec!["a".to_owned(), "10.0.0.1".to_owned()], valid).is_ok());
        for (certificate, key) in
            [(first.certificate(), other_key.as_str()), (second.certificate(), key.as_str()), ("", key.as_str())]
        {
            assert!(Authority::read(certificate, key).is_err());
        }
        assert!(Authority::read(first.certificate(), "").is_err());
        assert!(!format!("{first:?}").contains("first"));
    }
}
