//! Translates librdkafka's property names to those of Kafka's Java clients, so that the file of an application works for
//! commands. Where a file has both, the Java name applies, and the other is reported as unused.

use coreline_formats::{Error, failure};
use std::collections::BTreeMap;

/// The names that differ in nothing else.
const SYNONYMS: [(&str, &str); 6] = [
    ("request.required.acks", "acks"),
    ("compression.codec", "compression.type"),
    ("metadata.broker.list", "bootstrap.servers"),
    ("sasl.mechanisms", "sasl.mechanism"),
    ("sasl.oauthbearer.client.id", "sasl.oauthbearer.client.credentials.client.id"),
    ("sasl.oauthbearer.client.secret", "sasl.oauthbearer.client.credentials.client.secret"),
];

/// What librdkafka reads from `PREFIX.location` or `PREFIX.pem`: the prefix, the store, and Java's key for the text.
const PEM: [(&str, &str, &str); 3] = [
    ("ssl.ca", "ssl.truststore", "ssl.truststore.certificates"),
    ("ssl.certificate", "ssl.keystore", "ssl.keystore.certificate.chain"),
    ("ssl.key", "ssl.keystore", "ssl.keystore.key"),
];
const CHECK_OF_HOST: &str = "ssl.endpoint.identification.algorithm";

/// Replaces librdkafka's settings.
///
/// # Errors
/// A file cannot be read, or the credentials are incomplete.
pub(super) fn translate(settings: &mut BTreeMap<String, String>) -> Result<(), Error> {
    for (theirs, ours) in SYNONYMS {
        if !settings.contains_key(ours)
            && let Some(value) = settings.remove(theirs)
        {
            settings.insert(ours.to_owned(), value);
        }
    }
    let protocol = settings.get("security.protocol").map(|text| text.to_uppercase()).unwrap_or_default();
    if protocol.starts_with("SASL") {
        translate_user(settings)?;
    }
    if protocol.ends_with("SSL") {
        translate_certificates(settings)?;
    }
    Ok(())
}

fn translate_user(settings: &mut BTreeMap<String, String>) -> Result<(), Error> {
    let module = match settings.get("sasl.mechanism").map(|name| name.to_uppercase()) {
        _ if settings.contains_key(super::JAAS) => return Ok(()),
        Some(name) if name == "PLAIN" => "plain.PlainLoginModule",
        Some(name) if name.starts_with("SCRAM") => "scram.ScramLoginModule",
        _ => return Ok(()),
    };
    let quoted = |text: String| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
    match ["sasl.username", "sasl.password"].map(|key| settings.remove(key).map(quoted)) {
        [Some(user), Some(password)] => {
            let entry =
                format!("org.apache.kafka.common.security.{module} required username={user} password={password};");
            settings.insert(super::JAAS.to_owned(), entry);
            Ok(())
        }
        [None, None] => Ok(()),
        _ => Err("expected both sasl.username and sasl.password, got only one".into()),
    }
}

fn translate_certificates(settings: &mut BTreeMap<String, String>) -> Result<(), Error> {
    if let Some(check) = settings.get_mut(CHECK_OF_HOST).filter(|check| *check == "none") {
        check.clear();
    }
    for (prefix, store, key) in PEM {
        if settings.contains_key(key) || settings.contains_key(&format!("{store}.location")) {
            continue;
        }
        // "probe" stands for the CAs of the system, which are the default here.
        let file = settings.remove(&format!("{prefix}.location")).filter(|file| file != "probe");
        let read = |file: String| {
            let text = std::fs::read(&file).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
            text.map_err(|cause| failure!("{prefix}.location: {file}: {cause}; expected a PEM file"))
        };
        if let Some(text) = file.map(read).transpose()?.or_else(|| settings.remove(&format!("{prefix}.pem"))) {
            settings.insert(key.to_owned(), text);
            settings.insert(format!("{store}.type"), "PEM".to_owned());
        }
    }
    // One file may have both, as those of `coreline tls init` do.
    let [_, (_, _, chain), (_, _, key)] = PEM;
    if settings.get(chain) == settings.get(key) {
        settings.remove(key);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_security::jaas::JaasEntry;
    use proptest::prelude::*;

    fn translated(pairs: &[(&str, &str)]) -> Result<BTreeMap<String, String>, Error> {
        let mut settings = pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        translate(&mut settings).map(|()| settings)
    }

    #[test]
    fn files_are_read_only_if_they_are_used() {
        let missing = ("ssl.ca.location", "/no/such");
        assert!(
            translated(&[("security.protocol", "ssl"), missing]).is_err_and(|why| why.message().starts_with(missing.0))
        );
        for other in [("security.protocol", "plaintext"), ("ssl.truststore.location", "/a")] {
            let found = translated(&[("security.protocol", "ssl"), other, missing]).expect("not read");
            assert!(found.contains_key(missing.0));
        }
    }

    proptest! {
        #[test]
        fn any_password_survives(password in "[ -~é]{0,12}") {
            let found = translated(&[
                ("security.protocol", "sasl_plaintext"),
                ("sasl.mechanisms", "PLAIN"),
                ("sasl.username", "alice"),
                ("sasl.password", &password),
            ]);
            let entry = JaasEntry::parse(&found.expect("complete")["sasl.jaas.config"]).expect("valid");
            prop_assert_eq!(entry.text("password"), Some(password.as_str()));
        }
    }
}
