//! Stores that OpenSSL and keytool have written: see `testdata/make.sh`.

use super::ber::Value;
use super::*;
use crate::settings::StoreFormat;
use proptest::collection::vec;
use proptest::prelude::*;

const NODE: &str = include_str!("testdata/node.pem");
const CA: &str = include_str!("testdata/ca.pem");
const JKS: &[u8] = include_bytes!("testdata/node.jks");
const TRUST_JKS: &[u8] = include_bytes!("testdata/trust.jks");
const TRUST_P12: &[u8] = include_bytes!("testdata/trust.p12");
const SHA512: &[u8] = include_bytes!("testdata/sha512.p12");
const LEGACY: &[u8] = include_bytes!("testdata/legacy.p12");
const UNENCRYPTED: &[u8] = include_bytes!("testdata/unencrypted.p12");

/// Returns the settings of a store. An empty password is not set.
fn store(password: &str, key_password: &str) -> Store {
    let secret = |text: &str| (!text.is_empty()).then(|| Secret::new(text));
    let source = StoreSource::File("/store".into());
    Store { format: StoreFormat::Jks, source, password: secret(password), key_password: secret(key_password) }
}

/// Returns a PEM file with this key, the node's certificate and that of the CA.
fn with_chain(key: &str) -> Vec<u8> {
    let certificate = NODE.find("-----BEGIN CERTIFICATE").expect("the key comes first");
    format!("{key}{}{CA}", &NODE[certificate..]).into_bytes()
}

fn assert_has_node(name: &str, store: &Store, file: &[u8]) {
    let expected = pem::key_entry(&format!("{NODE}{CA}")).expect("valid");
    let found = read_keys(store, Some(file)).unwrap_or_else(|error| panic!("{name}: {error}"));
    let found = found.last().expect("a key");
    assert!(matches!(expected.key, StoredKey::Plain(key) if key == found.key.secret_der()), "{name}: another key");
    assert_eq!((found.chain.len(), &found.chain), (2, &expected.chain), "{name}");
}

fn error(store: &Store, file: &[u8]) -> String {
    read_keys(store, Some(file)).err().expect("an error").into_message()
}

#[test]
fn every_format_gives_the_same_key_and_only_with_its_passwords() {
    let table: [(&str, &[u8], &str, &str); _] = [
        ("3DES", &with_chain(include_str!("testdata/key-sha1-3des.pem")), "", "hunter2"),
        ("MD5 and DES", &with_chain(include_str!("testdata/key-md5-des.pem")), "", "hunter2"),
        ("long salt", &with_chain(include_str!("testdata/key-long-salt.pem")), "", "hunter2"),
        ("PBES2 with 3DES", &with_chain(include_str!("testdata/key-pbes2-3des.pem")), "", "hunter2"),
        ("DES and SHA-512/256", &with_chain(include_str!("testdata/key-pbes2-des.pem")), "", "hunter2"),
        ("scrypt", &with_chain(include_str!("testdata/key-scrypt.pem")), "", "hunter2"),
        ("RC2", &with_chain(include_str!("testdata/key-sha1-rc2-128.pem")), "", "hunter2"),
        ("SHA-512", SHA512, "hunter2", ""),
        ("legacy", LEGACY, "hunter2", "hunter2"),
        ("unencrypted", UNENCRYPTED, "", ""),
        ("empty password", include_bytes!("testdata/empty-password.p12"), "", ""),
        ("JKS", JKS, "hunter2", "hunter3"),
        ("JCEKS", include_bytes!("testdata/node.jceks"), "hunter2", "hunter3"),
    ];
    for (name, file, password, key_password) in table {
        assert_has_node(name, &store(password, key_password), file);
        if !password.is_empty() {
            let said = error(&store("wrong", key_password), file);
            assert!(said.starts_with("ssl.keystore.password: expected the password of /store"), "{name}: {said}");
        }
        if !key_password.is_empty() {
            let said = error(&store(password, "wrong"), file);
            assert!(said.contains("ssl.key.password is not its password"), "{name}: {said}");
        }
    }
}

#[test]
fn a_right_password_is_not_blamed() {
    let mut other_mac = SHA512.to_vec();
    let sha512 = [0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, 3];
    let at = other_mac.windows(sha512.len()).rposition(|bytes| bytes == sha512).expect("the MAC algorithm");
    other_mac[at + sha512.len() - 1] = 10;
    let table: [(&[u8], &str); 6] = [
        (&with_chain(include_str!("testdata/key-sha1-rc4-128.pem")), "uses RC4 encryption, which is not supported"),
        (&other_mac, "uses the integrity algorithm 2.16.840.1.101.3.4.2.10, which is not supported"),
        (&JKS[..JKS.len() - 1], "truncated or corrupt"),
        (&SHA512[..SHA512.len() - 1], "truncated or corrupt"),
        (TRUST_JKS, "expected a private key and its certificate"),
        (&certificates_of(CA)[0], "found a certificate in DER"),
    ];
    for (file, expected) in table {
        let said = error(&store("hunter2", ""), file);
        assert!(said.contains(expected) && !said.contains("password"), "{expected}: {said}");
    }
    assert!(error(&store("hunter2", ""), JKS).ends_with("expected its password in ssl.key.password"));
}

#[test]
fn a_wrong_password_that_gives_valid_padding_is_still_wrong() {
    let text = include_str!("testdata/key-md5-des.pem");
    let Ok(KeyEntry { key: StoredKey::Encrypted(key), .. }) = pem::key_entry(text) else { panic!("an encrypted key") };
    // The last two blocks are enough for the padding, and are decrypted quickly.
    let [algorithm, data] = Value::first(&key).and_then(|key| key.fields()).expect("valid");
    let data = data.bytes().expect("valid");
    for password in 0..2000 {
        let decrypted = encryption::decrypt(&algorithm, &data[data.len() - 16..], &password.to_string());
        assert_eq!(decrypted, Err(Unreadable::WrongPassword), "{password}");
    }
}

#[test]
fn trust_stores_give_their_trusted_certificates() {
    let (ca, node) = (certificates_of(CA), certificates_of(NODE));
    let table: [(&[u8], &str, _); 5] = [
        (TRUST_JKS, "hunter2", &ca),
        (TRUST_JKS, "", &ca),
        (TRUST_P12, "hunter2", &ca),
        (include_bytes!("testdata/trust-by-openssl.p12"), "hunter2", &ca),
        // As in Java, the CA in the chain of a key is not trusted.
        (SHA512, "hunter2", &node),
    ];
    for (row, (file, password, expected)) in table.into_iter().enumerate() {
        assert_eq!(read_trusted(&store(password, ""), Some(file)).as_ref(), Ok(expected), "row {row}");
    }
    for (file, password) in [(TRUST_JKS, "wrong"), (TRUST_P12, "wrong"), (TRUST_P12, "")] {
        let said = read_trusted(&store(password, ""), Some(file)).expect_err("not the password");
        assert!(said.message().starts_with("ssl.truststore.password: "), "{said}");
    }
}

#[test]
fn pem_is_read_as_editors_and_variables_leave_it() {
    let text = format!("{NODE}{CA}");
    for (name, changed) in [
        ("CR", text.replace('\n', "\r")),
        ("escaped", text.replace('\n', "\\r\\n")),
        ("continued", text.replace('\n', " \\\n  ")),
        ("headers", text.replace("KEY-----\nM", "KEY-----\nComment: a-b\n\nM")),
        ("begins with the digit 0", format!("0 s:CN = localhost\n{text}")),
        ("trusted", text.replace("CERTIFICATE", "TRUSTED CERTIFICATE")),
    ] {
        assert_has_node(name, &store("", ""), changed.as_bytes());
    }
}

fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
    std::iter::once(0xfeff).chain(text.encode_utf16()).flat_map(unit).collect()
}

#[test]
fn pem_is_read_as_people_save_it() {
    let text = format!("{NODE}{CA}");
    let expected = read_authorities(text.as_bytes()).roots;
    assert!(!expected.is_empty());
    let table: [(&str, Vec<u8>); _] = [
        ("two files with a mark", format!("\u{feff}{NODE}\u{feff}{CA}").into_bytes()),
        ("two files in UTF-16", [utf16(NODE, u16::to_le_bytes), utf16(CA, u16::to_le_bytes)].concat()),
        ("UTF-16, big endian", utf16(&format!("\u{4e2d}\n{text}"), u16::to_be_bytes)),
        ("a comment in Latin-1", [&b"# M\xfcller \xe4"[..], text.as_bytes()].concat()),
        ("no-break spaces", text.replace('\n', "\u{a0}\n").into_bytes()),
        ("two strings of C", format!("{NODE}\0{CA}\0").into_bytes()),
        ("UTF-16 without a mark", utf16(&text, u16::to_le_bytes)[2..].to_vec()),
        ("UTF-16 with direction marks", utf16(&text.replace('\n', "\u{200e}\n"), u16::to_le_bytes)),
        ("UTF-16 and UTF-8", [utf16(NODE, u16::to_le_bytes), CA.into()].concat()),
    ];
    for (name, file) in table {
        assert_has_node(name, &store("", ""), &file);
        assert_eq!(read_authorities(&file).roots, expected, "{name}");
    }
}

#[test]
fn an_unusable_authority_does_not_hide_the_others() {
    for body in ["!", "AQID"] {
        let file = format!("-----BEGIN CERTIFICATE-----\n{body}\n-----END CERTIFICATE-----\n{CA}");
        assert_eq!(read_authorities(file.as_bytes()).len(), 1, "{body}");
    }
}

/// Encodes the outer levels of a value as Bouncy Castle does: with indefinite lengths, and strings in pieces.
fn as_ber(value: &Value<'_>, levels: usize) -> Vec<u8> {
    let content: Vec<u8> = match value.elements() {
        Ok(elements) if levels > 0 => elements.iter().flat_map(|element| as_ber(element, levels - 1)).collect(),
        Err(_) if value.encoded[0] == 4 => {
            let bytes = value.bytes().expect("a string");
            bytes.chunks(100).flat_map(|piece| [&[4, piece.len() as u8], piece].concat()).collect()
        }
        _ => return value.encoded.to_vec(),
    };
    [&[value.encoded[0] | 0x20, 0x80], &content[..], &[0, 0]].concat()
}

#[test]
fn pkcs12_may_be_in_ber() {
    let file = as_ber(&Value::first(SHA512).expect("valid"), 3);
    assert_has_node("BER", &store("hunter2", ""), &file);
}

proptest! {
    #[test]
    fn any_file_is_read_or_refused(
        bytes in vec(any::<u8>(), 0..200),
        text in "(-----BEGIN |-----END |-----|PRIVATE KEY|TRUSTED |CERTIFICATE|[A-Za-z0-9+/=:\n]){0,30}",
    ) {
        let store = store("a", "");
        for start in [&[][..], &[SEQUENCE, 0x80], &JKS[..8], text.as_bytes()] {
            let file = [start, &bytes].concat();
            let _ = (read_keys(&store, Some(&file)).is_ok(), read_trusted(&store, Some(&file)).is_ok());
        }
    }

    #[test]
    fn a_changed_byte_never_changes_who_is_trusted(sample in 0..3_usize, at in 0..5000_usize, mask in 1..=u8::MAX) {
        let original = [TRUST_JKS, TRUST_P12, LEGACY][sample];
        let mut file = original.to_vec();
        file[at % original.len()] ^= mask;
        if let Ok(found) = read_trusted(&store("hunter2", ""), Some(&file)) {
            prop_assert_eq!(Ok(found), read_trusted(&store("hunter2", ""), Some(original)));
        }
        // Without a MAC, the parser sees the change.
        let mut file = UNENCRYPTED.to_vec();
        file[at % UNENCRYPTED.len()] ^= mask;
        let _ = read_keys(&store("", ""), Some(&file)).is_ok();
    }
}
