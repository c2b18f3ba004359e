//! Encrypts the credentials in the metadata with the keys in a node's settings.
//!
//! An encrypted value is text, and takes the place of the plain one. So whatever only stores or copies metadata needs no key.
//!
//! ```text
//! coreline-encrypted:3f9a0c7be1d24856:base64(nonce | AES-256-GCM of the value | tag)
//!                    └ id of the key
//! ```
//!
//! The tag also covers the [`Place`] of the value. Otherwise a user who has a copy of a backup could paste an encrypted password
//! into a mirror, and have a broker decrypt it and send it to a server of that user.

use crate::protocol::ScramHash;
use crate::scram::ScramCredential;
use crate::secret::Secret;
use crate::settings::{Find, SettingError};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Salt};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The setting with the key that credentials should be encrypted with.
pub const KEY: &str = "coreline.credential.encryption.key";
/// The setting with further keys, which only decrypt.
pub const OLD_KEYS: &str = "coreline.credential.encryption.old.keys";

/// A key is not stretched like a password, so it must be random and long.
const KEY_LEN_MIN: usize = 32;
const MARK: &str = "coreline-encrypted:";
const ID_DIGITS: usize = 16;

/// Names a key without revealing it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KeyId(pub u64);

/// Returns what a backup has in place of a secret that is not encrypted. Every release takes it for one whose key it lacks.
pub fn left_out() -> Secret {
    Secret::new(format!("{MARK}{}:", KeyId::LEFT_OUT))
}

impl KeyId {
    /// That of [`left_out`].
    pub const LEFT_OUT: Self = Self(0);

    /// Returns the key with which a stored value is encrypted; `None` for a plain value.
    pub fn of(stored: &[u8]) -> Option<Self> {
        split(stored).map(|(id, _)| id)
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

fn split(stored: &[u8]) -> Option<(KeyId, &[u8])> {
    let (id, rest) = stored.strip_prefix(MARK.as_bytes())?.split_at_checked(ID_DIGITS)?;
    Some((KeyId(u64::from_str_radix(std::str::from_utf8(id).ok()?, 16).ok()?), rest.strip_prefix(b":")?))
}

/// What a node tells the others about its keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyIds {
    /// The key of [`KEY`]; `None` if the node wants no encryption.
    pub wanted: Option<KeyId>,
    /// That one, and those of [`OLD_KEYS`].
    pub all: BTreeSet<KeyId>,
}

/// What a value is used for. It can be decrypted only for the same use.
#[derive(Clone, Debug)]
pub struct Place(Vec<u8>);

impl Place {
    fn of(parts: &[&str]) -> Self {
        Self(parts.iter().flat_map(|part| (part.len() as u64).to_be_bytes().into_iter().chain(part.bytes())).collect())
    }

    /// Returns the places of the stored key and of the server key of a SCRAM credential.
    pub fn of_scram(user: &str, hash: ScramHash) -> [Self; 2] {
        ["stored key", "server key"].map(|part| Self::of(&["scram", user, &hash.code().to_string(), part]))
    }

    /// Returns the place of a security setting of a mirror whose source has these addresses.
    pub fn of_mirror(bootstrap: &str, setting: &str) -> Self {
        Self::of(&["mirror", bootstrap, setting])
    }

    /// Returns the place of a dynamic setting of a broker.
    pub fn of_setting(broker: i32, setting: &str) -> Self {
        Self::of(&["setting", &broker.to_string(), setting])
    }
}

/// Why a value cannot be decrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unreadable {
    /// The node lacks this key.
    #[error("it is encrypted with key {0}, which this node lacks: add that key to {OLD_KEYS}, or set the value again")]
    NoKey(KeyId),
    /// The value was changed, or is from another place.
    #[error("its encrypted value is corrupt, or was copied from another place: set the value again")]
    Corrupt,
}

/// The keys of a node. It has none by default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Keyring {
    ids: KeyIds,
    /// Has the same keys as `ids`.
    keys: BTreeMap<KeyId, Secret>,
}

impl Keyring {
    /// Reads the settings [`KEY`] and [`OLD_KEYS`].
    ///
    /// # Errors
    /// A key is empty or short, or is a variable that no provider has replaced.
    pub fn read(find: Find<'_>) -> Result<Self, SettingError> {
        let mut ring = Self::default();
        if let Some(text) = find(KEY) {
            // A template that lacks its value must not switch encryption off.
            if text.trim().is_empty() {
                let expected = format!(
                    "expected a key, got an empty value. To go without encryption, remove the setting, and keep a previous key \
                     in {OLD_KEYS}"
                );
                return Err(SettingError::new(KEY, expected));
            }
            ring.ids.wanted = Some(ring.add(KEY, text.trim())?);
        }
        for text in find(OLD_KEYS).unwrap_or_default().split(',').map(str::trim).filter(|text| !text.is_empty()) {
            ring.add(OLD_KEYS, text)?;
        }
        Ok(ring)
    }

    fn add(&mut self, setting: &str, text: &str) -> Result<KeyId, SettingError> {
        if text.contains("${") {
            return Err(SettingError::new(
                setting,
                "expected a key, got a variable: name its provider in config.providers",
            ));
        }
        if text.len() < KEY_LEN_MIN || text.contains(',') {
            let expected = format!(
                "expected a key of at least {KEY_LEN_MIN} random characters without a comma, as from `openssl rand -base64 32`"
            );
            return Err(SettingError::new(setting, expected));
        }
        let extracted = Salt::new(HKDF_SHA256, b"coreline credential encryption").extract(text.as_bytes());
        let derive = |purpose: &[u8]| {
            let (mut bytes, info) = ([0; 32], [purpose]);
            extracted.expand(&info, HKDF_SHA256).and_then(|okm| okm.fill(&mut bytes)).expect("SHA-256 has 32 bytes");
            bytes
        };
        let id = KeyId(u64::from_be_bytes(*derive(b"id").first_chunk().expect("it has 32 bytes")));
        self.ids.all.insert(id);
        self.keys.insert(id, Secret::new(derive(b"key")));
        Ok(id)
    }

    /// Returns the ids of the keys.
    pub const fn ids(&self) -> &KeyIds {
        &self.ids
    }

    fn cipher(&self, id: KeyId) -> Result<LessSafeKey, Unreadable> {
        let key = self.keys.get(&id).ok_or(Unreadable::NoKey(id))?;
        Ok(LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key.expose()).expect("it has 32 bytes")))
    }

    /// Returns the plain form of a stored value, which need not be encrypted.
    ///
    /// # Errors
    /// See [`Unreadable`].
    pub fn decrypt(&self, place: &Place, stored: &[u8]) -> Result<Secret, Unreadable> {
        let Some((id, encoded)) = split(stored) else { return Ok(Secret::new(stored)) };
        let (cipher, mut bytes) = (self.cipher(id)?, STANDARD.decode(encoded).map_err(|_| Unreadable::Corrupt)?);
        let (nonce, sealed) = bytes.split_first_chunk_mut::<NONCE_LEN>().ok_or(Unreadable::Corrupt)?;
        let plain = cipher.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(&place.0), sealed);
        plain.map(|plain| Secret::new(&*plain)).map_err(|_| Unreadable::Corrupt)
    }

    /// Returns a stored value as it is stored with the key `to`, or in plain form for `None`. `random` must be unpredictable.
    ///
    /// # Errors
    /// The value cannot be decrypted, or this node lacks the new key.
    pub fn convert(
        &self,
        place: &Place,
        stored: &[u8],
        to: Option<KeyId>,
        random: &mut dyn FnMut() -> u64,
    ) -> Result<Secret, Unreadable> {
        if KeyId::of(stored) == to {
            return Ok(Secret::new(stored));
        }
        let plain = self.decrypt(place, stored)?;
        let Some(id) = to else { return Ok(plain) };
        let random = [random().to_be_bytes(), random().to_be_bytes()].concat();
        let (nonce, mut sealed) =
            (*random.first_chunk::<NONCE_LEN>().expect("it has 16 bytes"), plain.expose().to_vec());
        self.cipher(id)?
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(&place.0), &mut sealed)
            .expect("a credential is shorter than 64 GiB");
        Ok(Secret::new(format!("{MARK}{id}:{}", STANDARD.encode([&nonce[..], &sealed[..]].concat()))))
    }

    /// Returns the plain form of a stored SCRAM credential. The salt and the iterations are never encrypted: any client is
    /// told them.
    ///
    /// # Errors
    /// See [`Unreadable`].
    pub fn decrypt_scram(
        &self,
        user: &str,
        hash: ScramHash,
        stored: &ScramCredential,
    ) -> Result<ScramCredential, Unreadable> {
        let [of_stored, of_server] = Place::of_scram(user, hash);
        Ok(ScramCredential {
            stored_key: self.decrypt(&of_stored, stored.stored_key.expose())?,
            server_key: self.decrypt(&of_server, stored.server_key.expose())?,
            ..stored.clone()
        })
    }
}

#[doc(hidden)] // For the tests of other crates.
impl Keyring {
    /// Returns the keys that consist of one repeated character each.
    pub fn of(wanted: Option<char>, old: &[char]) -> Self {
        let key = |letter: &char| letter.to_string().repeat(KEY_LEN_MIN);
        let old = old.iter().map(key).collect::<Vec<_>>().join(",");
        let find = |name: &str| if name == KEY { wanted.as_ref().map(key) } else { Some(old.clone()) };
        Self::read(&find).expect("valid keys")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn encrypt(ring: &Keyring, place: &Place, stored: &[u8], seed: u64) -> Secret {
        ring.convert(place, stored, ring.ids().wanted, &mut || seed).expect("the node has the keys")
    }

    /// What is stored must open in every later version. Python's `cryptography` has computed this text.
    #[test]
    fn the_format_stays() {
        let stored = encrypt(&Keyring::of(Some('a'), &[]), &Place::of_setting(1, "s"), b"hunter2", 7);
        assert_eq!(
            String::from_utf8_lossy(stored.expose()),
            "coreline-encrypted:a70f2d756f2430ff:AAAAAAAAAAcAAAAAICC4V+wUNz+vR4lf8QV0UTP0vSGAumg="
        );
    }

    #[test]
    fn a_value_opens_only_with_its_key_and_in_its_place() {
        let (old, place) = (Keyring::of(Some('a'), &[]), Place::of_mirror("a:1", "b"));
        let (stored, id) = (encrypt(&old, &place, b"hunter2", 1), old.ids().wanted.expect("a key"));
        assert_eq!(Keyring::of(Some('b'), &[]).decrypt(&place, stored.expose()), Err(Unreadable::NoKey(id)));
        for other in [Place::of_mirror("a:2", "b"), Place::of_mirror("a:1b", ""), Place::of_setting(1, "b")] {
            assert_eq!(old.decrypt(&other, stored.expose()), Err(Unreadable::Corrupt));
        }
        let rotated = encrypt(&Keyring::of(Some('b'), &['a']), &place, stored.expose(), 1);
        assert_eq!(Keyring::of(Some('b'), &[]).decrypt(&place, rotated.expose()), Ok(Secret::new("hunter2")));
        assert!(encrypt(&Keyring::of(None, &['b']), &place, rotated.expose(), 1).is(b"hunter2"));
        assert_ne!(encrypt(&old, &place, b"hunter2", 2), stored, "the nonce differs");
    }

    #[test]
    fn weak_keys_are_refused_without_being_shown() {
        let long = "x".repeat(KEY_LEN_MIN);
        for text in ["xxxx".to_owned(), format!("{long},{long}"), format!("${{file:/{long}:key}}")] {
            let error = Keyring::read(&|name| (name == KEY).then(|| text.clone())).expect_err("refused").to_string();
            assert!(error.starts_with(KEY) && !error.contains("xxxx"), "{error}");
        }
        assert!(Keyring::read(&|_| Some(" ".to_owned())).is_err_and(|error| error.key == KEY));
        assert_eq!(Keyring::read(&|name| (name == OLD_KEYS).then(|| " ".to_owned())), Ok(Keyring::default()));
    }

    proptest! {
        #[test]
        fn a_changed_value_never_opens_as_another_one(
            plain in prop::collection::vec(any::<u8>(), 0..80),
            at in any::<prop::sample::Index>(),
            byte in any::<u8>(),
        ) {
            let (ring, place) = (Keyring::of(Some('a'), &[]), Place::of_setting(1, "s"));
            let mut stored = encrypt(&ring, &place, &plain, 3).expose().to_vec();
            prop_assert!(ring.decrypt(&place, &stored).is_ok_and(|found| found.is(&plain)));
            let header = MARK.len() + ID_DIGITS + 1;
            let at = header + at.index(stored.len() - header);
            prop_assume!(stored[at] != byte);
            stored[at] = byte;
            prop_assert_eq!(ring.decrypt(&place, &stored), Err(Unreadable::Corrupt));
            prop_assert_eq!(ring.decrypt(&place, &stored[..at]), Err(Unreadable::Corrupt));
        }
    }
}
