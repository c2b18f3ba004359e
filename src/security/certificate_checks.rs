//! Decides which peers are trusted. webpki validates chains, validity periods and host names; what is added here makes
//! the result that of Java: a certificate that is itself in the trust store is trusted, hostname verification can be
//! turned off, and the certificates described in [`super::adapted_certificate`] are accepted.

use super::adapted_certificate::{Adaptations, AdaptedCertificate};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore, SignatureScheme,
};
use std::sync::Arc;
use webpki::{EndEntityCert, KeyUsage};

/// The content of a trust store.
#[derive(Debug)]
pub(super) struct Trust {
    pub(super) roots: RootCertStore,
    /// The same certificates as they are stored. Empty if `roots` are the CAs of the operating system.
    pub(super) configured: Vec<CertificateDer<'static>>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

impl Trust {
    /// Verifies a peer's certificate, and that it is valid for `host` if there is one.
    pub(super) fn verify(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: KeyUsage,
        host: Option<&ServerName<'_>>,
        now: UnixTime,
    ) -> Result<(), Error> {
        let is_configured = self.configured.iter().any(|trusted| trusted[..] == end_entity[..]);
        // Public CAs do not vouch for common names.
        let common_name = matches!(host, Some(ServerName::DnsName(_))) && !self.configured.is_empty();
        // A configured certificate keeps its flag, and is then trusted whatever its extended key usage is.
        let adapted = AdaptedCertificate::new(end_entity, Adaptations { ca_flag: !is_configured, common_name });
        let certificate = EndEntityCert::try_from(adapted.der()).map_err(reason)?;
        let algorithms: Vec<_> = self.algorithms.all.iter().map(|inner| adapted.algorithm(*inner)).collect();
        let algorithms: Vec<_> = algorithms.iter().map(|one| one as &dyn SignatureVerificationAlgorithm).collect();
        let path = certificate.verify_for_usage(&algorithms, &self.roots.roots, intermediates, now, usage, None, None);
        match path.map_err(reason) {
            Ok(_) => {}
            // It needs no issuer. The library has checked its validity period before it reports any of these.
            Err(
                CertificateError::UnknownIssuer
                | CertificateError::UnsupportedSignatureAlgorithmContext { .. }
                | CertificateError::Other(_),
            ) if is_configured => {}
            Err(why) => return Err(why.into()),
        }
        host.map_or(Ok(()), |host| verify_server_name(&ParsedCertificate::try_from(adapted.der())?, host))
    }
}

/// Translates an error of webpki. The variant decides which alert the peer gets.
fn reason(error: webpki::Error) -> CertificateError {
    use webpki::Error as Pki;
    let unsupported = |signature_algorithm_id| CertificateError::UnsupportedSignatureAlgorithmContext {
        signature_algorithm_id,
        supported_algorithms: Vec::new(),
    };
    match error {
        Pki::BadDer | Pki::BadDerTime | Pki::TrailingData(_) => CertificateError::BadEncoding,
        Pki::CertNotValidYet { .. } => CertificateError::NotValidYet,
        Pki::CertExpired { .. } | Pki::InvalidCertValidity => CertificateError::Expired,
        // If the signature is not that of the CA in the trust store, an unknown CA of the same name has made it.
        Pki::UnknownIssuer | Pki::InvalidSignatureForPublicKey => CertificateError::UnknownIssuer,
        Pki::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        Pki::UnsupportedSignatureAlgorithmContext(found) => unsupported(found.signature_algorithm_id),
        Pki::UnsupportedSignatureAlgorithmForPublicKeyContext(found) => unsupported(found.signature_algorithm_id),
        other => CertificateError::Other(OtherError(Arc::new(other))),
    }
}

/// Returns a certificate from which the library can take the public key.
pub(super) fn readable<'a>(certificate: &'a CertificateDer<'_>) -> AdaptedCertificate<'a> {
    AdaptedCertificate::new(certificate, Adaptations::default())
}

/// Verifies the certificates of servers.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    pub(super) trust: Trust,
    /// Whether a certificate must be for the host that was connected to.
    pub(super) checks_host: bool,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let host = self.checks_host.then_some(server_name);
        self.trust.verify(end_entity, intermediates, KeyUsage::server_auth(), host, now)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, readable(cert).der(), dss, &self.trust.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, readable(cert).der(), dss, &self.trust.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}

/// Verifies the certificates of clients.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    trust: Trust,
    /// The names of the trusted CAs, by which a client chooses its certificate.
    subjects: Vec<DistinguishedName>,
    is_required: bool,
}

impl ClientVerifier {
    /// Creates the verifier. Unless a certificate `is_required`, clients may connect without one.
    pub(super) fn new(trust: Trust, is_required: bool) -> Self {
        Self { subjects: trust.roots.subjects(), trust, is_required }
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust.verify(end_entity, intermediates, KeyUsage::client_auth(), None, now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, readable(cert).der(), dss, &self.trust.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, readable(cert).der(), dss, &self.trust.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::adapted_certificate::tests::as_version_1;
    use crate::tls_config::default_provider;
    use crate::tls_errors::in_words;
    use rcgen::{
        BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, GeneralSubtree, IsCa, Issuer, KeyPair,
        NameConstraints, date_time_ymd,
    };
    use std::time::Duration;

    /// A day in 2033.
    const NOW: UnixTime = UnixTime::since_unix_epoch(Duration::from_secs(2_000_000_000));

    /// A certificate and its key.
    struct Holder {
        params: CertificateParams,
        key: KeyPair,
        der: CertificateDer<'static>,
    }

    /// Issues a version 3 certificate, which is self-signed if there is no issuer.
    fn issue(name: &str, by: Option<&Holder>, change: impl FnOnce(&mut CertificateParams)) -> Holder {
        let (mut params, key) = (CertificateParams::default(), KeyPair::generate().expect("a key"));
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::ExplicitNoCa;
        change(&mut params);
        let issued = match by {
            Some(by) => params.signed_by(&key, &Issuer::from_params(&by.params, &by.key)),
            None => params.self_signed(&key),
        };
        Holder { der: issued.expect("a certificate").der().clone(), params, key }
    }

    fn version_1(name: &str, by: Option<&Holder>, change: impl FnOnce(&mut CertificateParams)) -> Holder {
        let holder = issue(name, by, change);
        Holder { der: as_version_1(&holder.der, &by.unwrap_or(&holder).key), ..holder }
    }

    fn as_ca(params: &mut CertificateParams) {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    }

    fn expired(params: &mut CertificateParams) {
        params.not_after = date_time_ymd(2020, 1, 1);
    }

    fn named(name: &str) -> impl FnOnce(&mut CertificateParams) {
        let names = CertificateParams::new([name.to_owned()]).expect("a name").subject_alt_names;
        |params| params.subject_alt_names = names
    }

    fn trust(in_store: &Holder) -> Trust {
        let mut roots = RootCertStore::empty();
        roots.add(in_store.der.clone()).expect("a certificate");
        let algorithms = default_provider().signature_verification_algorithms;
        Trust { roots, configured: vec![in_store.der.clone()], algorithms }
    }

    /// Returns "accepted", or why not. An empty host is not verified.
    fn verdict(trust: &Trust, chain: &[&Holder], host: &str) -> String {
        let intermediates: Vec<_> = chain[1..].iter().map(|holder| holder.der.clone()).collect();
        let host = ServerName::try_from(host).ok();
        let verified = trust.verify(&chain[0].der, &intermediates, KeyUsage::server_auth(), host.as_ref(), NOW);
        verified.map_or_else(|error| in_words(&error), |()| "accepted".to_owned())
    }

    #[test]
    fn a_version_1_certificate_needs_a_valid_chain_like_any_other() {
        let (root, namesake) = (issue("root", None, as_ca), issue("root", None, as_ca));
        let (middle, old_root) = (issue("middle", Some(&root), as_ca), version_1("old", None, |_| {}));
        let node = |by: &Holder| version_1("node", Some(by), |_| {});
        let (good, no_ca) = (node(&root), issue("user", Some(&root), |_| {}));
        let mut renamed = node(&root);
        let at = renamed.der.windows(4).position(|bytes| bytes == b"node").expect("the subject");
        renamed.der = [&renamed.der[..at], b"boss", &renamed.der[at + 4..]].concat().into();
        let (itself, over) = (version_1("node", None, |_| {}), version_1("node", None, expired));
        let table: [(&Holder, &[&Holder], &str); 13] = [
            (&root, &[&good], "accepted"),
            (&root, &[&good, &root], "accepted"),
            (&root, &[&node(&middle), &middle], "accepted"),
            (&old_root, &[&node(&old_root), &old_root], "accepted"),
            (&itself, &[&itself], "accepted"),
            (&over, &[&over], "has expired"),
            (&root, &[&itself], "CA that is not trusted"),
            (&root, &[&node(&middle)], "CA that is not trusted"),
            (&root, &[&node(&namesake), &namesake], "CA that is not trusted"),
            (&root, &[&renamed], "CA that is not trusted"),
            (&root, &[&version_1("node", Some(&root), expired)], "has expired"),
            (&root, &[&version_1("other", Some(&good), |_| {}), &good], "version 3"),
            (&root, &[&node(&no_ca), &no_ca], "not a CA"),
        ];
        for (row, (in_store, chain, expected)) in table.into_iter().enumerate() {
            let found = verdict(&trust(in_store), chain, "");
            assert!(found.contains(expected), "row {row}: {found}");
        }
    }

    #[test]
    fn the_common_name_counts_only_without_dns_names() {
        let root = issue("root", None, as_ca);
        let limited = issue("limited", Some(&root), |params| {
            as_ca(params);
            let permitted_subtrees = vec![GeneralSubtree::DnsName("a.test".to_owned())];
            params.name_constraints = Some(NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
        });
        let (by_name, by_address) = (named("other.test"), named("10.0.0.1"));
        let (by_name, by_address) = (issue("n.test", Some(&root), by_name), issue("n.test", Some(&root), by_address));
        let old = |name: &str, by: &Holder| version_1(name, Some(by), |_| {});
        let table: [(&[&Holder], &str, &str); 11] = [
            (&[&old("n.test", &root)], "n.test", "accepted"),
            (&[&old("n.test", &root)], "m.test", "is for n.test, and not for m.test"),
            (&[&old("*.a.test", &root)], "n.a.test", "accepted"),
            (&[&old("10.0.0.1", &root)], "10.0.0.1", "not for 10.0.0.1"),
            (&[&issue("n.test", Some(&root), |_| {})], "n.test", "accepted"),
            (&[&by_name], "n.test", "is for other.test, and not for n.test"),
            (&[&by_name], "other.test", "accepted"),
            (&[&by_address], "n.test", "accepted"),
            (&[&by_address], "10.0.0.1", "accepted"),
            (&[&old("n.a.test", &limited), &limited], "n.a.test", "accepted"),
            (&[&old("n.b.test", &limited), &limited], "n.b.test", "name constraints"),
        ];
        for (row, (chain, host, expected)) in table.into_iter().enumerate() {
            let found = verdict(&trust(&root), chain, host);
            assert!(found.contains(expected), "row {row}: {found}");
        }
        let of_system = Trust { configured: Vec::new(), ..trust(&root) };
        assert!(verdict(&of_system, &[&old("n.test", &root)], "n.test").contains("not for n.test"));
    }

    #[test]
    fn only_extensions_that_restrict_nothing_are_ignored() {
        let root = issue("root", None, as_ca);
        let with_critical = |id: &[u64]| {
            // A list with one policy.
            let mut extension = rcgen::CustomExtension::from_oid_content(id, vec![0x30, 7, 0x30, 5, 6, 3, 42, 3, 4]);
            extension.set_criticality(true);
            issue("node", Some(&root), |params| params.custom_extensions = vec![extension])
        };
        let any = issue("node", Some(&root), |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::Any]);
        assert_eq!(verdict(&trust(&root), &[&any], ""), "accepted");
        assert_eq!(verdict(&trust(&root), &[&with_critical(&[2, 5, 29, 32])], ""), "accepted");
        assert!(verdict(&trust(&root), &[&with_critical(&[1, 2, 3, 4])], "").contains("critical extension"));
    }

    #[test]
    fn an_end_entity_may_have_the_ca_flag() {
        let (root, other) = (issue("root", None, as_ca), issue("other", None, as_ca));
        let for_clients = |params: &mut CertificateParams| {
            as_ca(params);
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        };
        let client = issue("client", Some(&root), for_clients);
        assert_eq!(verdict(&trust(&root), &[&issue("node", Some(&root), as_ca)], "node"), "accepted");
        assert!(verdict(&trust(&root), &[&other], "").contains("CA that is not trusted"));
        assert!(verdict(&trust(&root), &[&client], "").contains("extended key usage"));
        assert_eq!(verdict(&trust(&client), &[&client], ""), "accepted");
        assert!(ClientVerifier::new(trust(&root), true).verify_client_cert(&client.der, &[], NOW).is_ok());
    }
}
