//! The password-based encryption and integrity schemes of PEM keys and key stores. Several are obsolete, but they are
//! what Java writes and reads. They protect only a local file, which could as well be unencrypted.

use super::Unreadable;
use super::ber::Value;
use ::pbkdf2::pbkdf2_hmac;
use ::pkcs12::kdf::{Pkcs12KeyType, derive_key};
use aes::{Aes128, Aes192, Aes256};
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, InnerIvInit, Key, KeyInit};
use des::{Des, TdesEde2, TdesEde3};
use hmac::digest::block_api::BlockSizeUser;
use hmac::digest::{Digest, FixedOutputReset};
use hmac::{Mac, SimpleHmac};
use md5::Md5;
use pkcs8::der::Decode;
use pkcs8::pkcs5;
use rc2::Rc2;
use sha1::Sha1;
use sha2::{Sha224, Sha256, Sha384, Sha512, Sha512_224, Sha512_256};

/// Twice Java's limit. A corrupt count must not hold up the startup for hours.
const ITERATIONS_MAX: u32 = 10_000_000;
/// The block size of DES and RC2.
const BLOCK_BYTES: usize = 8;
pub(super) const SHA1_BYTES: usize = 20;

/// Decrypts an EncryptedPrivateKeyInfo (RFC 5958).
pub(super) fn decrypt_key(encrypted: &[u8], password: &str) -> Result<Vec<u8>, Unreadable> {
    let [algorithm, data] = Value::first(encrypted)?.fields()?;
    decrypt(&algorithm, &data.bytes()?, password)
}

/// Decrypts an ASN.1 sequence. `algorithm` is an AlgorithmIdentifier.
pub(super) fn decrypt(algorithm: &Value<'_>, data: &[u8], password: &str) -> Result<Vec<u8>, Unreadable> {
    let [id] = algorithm.fields()?;
    let parameters = || algorithm.fields().map(|[_, parameters]| parameters);
    let salted = || {
        let [salt, iterations] = parameters()?.fields()?;
        Salted::new(&salt, Some(&iterations))
    };
    let rc2 = |key: &[u8]| Some(Rc2::new_with_eff_key_len(key, key.len() * 8));
    let plain = match id.id()?.as_str() {
        "1.2.840.113549.1.5.13" => pbes2(&parameters()?, data, password)?,
        "1.2.840.113549.1.5.3" => salted()?.pbes1::<Md5>(data, password),
        "1.2.840.113549.1.5.10" => salted()?.pbes1::<Sha1>(data, password),
        "1.2.840.113549.1.12.1.3" => salted()?.pkcs12(24, |key| TdesEde3::new_from_slice(key).ok(), data, password),
        "1.2.840.113549.1.12.1.4" => salted()?.pkcs12(16, |key| TdesEde2::new_from_slice(key).ok(), data, password),
        "1.2.840.113549.1.12.1.5" => salted()?.pkcs12(16, rc2, data, password),
        "1.2.840.113549.1.12.1.6" => salted()?.pkcs12(5, rc2, data, password),
        "1.3.6.1.4.1.42.2.17.1.1" => jks(data, password),
        "1.3.6.1.4.1.42.2.19.1" => salted()?.jceks(data, password),
        "1.2.840.113549.1.12.1.1" | "1.2.840.113549.1.12.1.2" => {
            return Err(Unreadable::Unsupported("RC4 encryption".to_owned()));
        }
        other => return Err(Unreadable::Unsupported(format!("the encryption scheme {other}"))),
    };
    // One wrong password in 256 gives valid padding.
    plain.filter(|plain| Value::is_sequence(plain)).ok_or(Unreadable::WrongPassword)
}

/// Verifies the MacData of a PKCS#12 file (RFC 7292, section 4).
pub(super) fn verify_mac(mac_data: &Value<'_>, content: &[u8], password: &str) -> Result<(), Unreadable> {
    let [digest_info, salt] = mac_data.fields()?;
    let [algorithm, mac] = digest_info.fields()?;
    let [id] = algorithm.fields()?;
    let has_mac = match id.id()?.as_str() {
        "1.3.14.3.2.26" => Salted::has_mac::<Sha1>,
        "2.16.840.1.101.3.4.2.1" => Salted::has_mac::<Sha256>,
        "2.16.840.1.101.3.4.2.2" => Salted::has_mac::<Sha384>,
        "2.16.840.1.101.3.4.2.3" => Salted::has_mac::<Sha512>,
        "2.16.840.1.101.3.4.2.4" => Salted::has_mac::<Sha224>,
        "2.16.840.1.101.3.4.2.5" => Salted::has_mac::<Sha512_224>,
        "2.16.840.1.101.3.4.2.6" => Salted::has_mac::<Sha512_256>,
        other => return Err(Unreadable::Unsupported(format!("the integrity algorithm {other}"))),
    };
    let salted = Salted::new(&salt, mac_data.elements()?.get(2))?;
    if has_mac(&salted, content, &mac.bytes()?, password) { Ok(()) } else { Err(Unreadable::WrongPassword) }
}

/// Returns the SHA-1 digest of a password and data, on which the JKS format is built.
pub(super) fn jks_digest(password: &str, data: &[u8]) -> [u8; SHA1_BYTES] {
    Sha1::new().chain_update(utf16(password)).chain_update(data).finalize().into()
}

fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// Returns the encodings of a password in PKCS#12. Tools disagree on whether an empty one has the terminator.
fn pkcs12_passwords(password: &str) -> impl Iterator<Item = Vec<u8>> {
    [Some([utf16(password), vec![0, 0]].concat()), password.is_empty().then(Vec::new)].into_iter().flatten()
}

fn cbc_decrypt<C: BlockCipherDecrypt>(cipher: C, iv: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    cbc::Decryptor::inner_iv_slice_init(cipher, iv).ok()?.decrypt_padded_vec::<Pkcs7>(data).ok()
}

/// Decrypts with PBES2 (RFC 8018, section 6.2); `None` if the password is wrong.
fn pbes2(parameters: &Value<'_>, data: &[u8], password: &str) -> Result<Option<Vec<u8>>, Unreadable> {
    let [derivation, cipher] = parameters.fields()?;
    let [id, derivation] = derivation.fields()?;
    if id.id()? == "1.2.840.113549.1.5.12" {
        return pbkdf2(&derivation, &cipher, data, password);
    }
    let parameters = pkcs5::pbes2::Parameters::from_der(parameters.encoded).map_err(|_| uncommon_pbes2())?;
    match parameters.decrypt(password, data) {
        Err(pkcs5::Error::UnsupportedAlgorithm { .. } | pkcs5::Error::AlgorithmParametersInvalid { .. }) => {
            Err(uncommon_pbes2())
        }
        decrypted => Ok(decrypted.ok()),
    }
}

/// Decrypts with PBES2 and PBKDF2. `pkcs5` would refuse a salt of more than 32 bytes, which Bouncy Castle writes.
fn pbkdf2(
    derivation: &Value<'_>,
    cipher: &Value<'_>,
    data: &[u8],
    password: &str,
) -> Result<Option<Vec<u8>>, Unreadable> {
    fn with<C: BlockCipherDecrypt + KeyInit>(derive: &dyn Fn(&mut [u8]), iv: &[u8], data: &[u8]) -> Option<Vec<u8>> {
        let mut key = Key::<C>::default();
        derive(&mut key);
        cbc_decrypt(C::new(&key), iv, data)
    }
    let [salt, iterations] = derivation.fields()?;
    let Salted { salt, iterations } = Salted::new(&salt, Some(&iterations))?;
    // The key length and the function may follow. Only the function is a sequence.
    let function = derivation.elements()?.iter().skip(2).find_map(|field| field.fields().ok());
    let function = match function.map(|[id]| id.id()).transpose()?.as_deref() {
        None | Some("1.2.840.113549.2.7") => pbkdf2_hmac::<Sha1>,
        Some("1.2.840.113549.2.8") => pbkdf2_hmac::<Sha224>,
        Some("1.2.840.113549.2.9") => pbkdf2_hmac::<Sha256>,
        Some("1.2.840.113549.2.10") => pbkdf2_hmac::<Sha384>,
        Some("1.2.840.113549.2.11") => pbkdf2_hmac::<Sha512>,
        Some("1.2.840.113549.2.12") => pbkdf2_hmac::<Sha512_224>,
        Some("1.2.840.113549.2.13") => pbkdf2_hmac::<Sha512_256>,
        Some(_) => return Err(uncommon_pbes2()),
    };
    let derive = |key: &mut [u8]| function(password.as_bytes(), &salt, iterations, key);
    let [id] = cipher.fields()?;
    let decrypt = match id.id()?.as_str() {
        "2.16.840.1.101.3.4.1.2" => with::<Aes128>,
        "2.16.840.1.101.3.4.1.22" => with::<Aes192>,
        "2.16.840.1.101.3.4.1.42" => with::<Aes256>,
        "1.2.840.113549.3.7" => with::<TdesEde3>,
        "1.3.14.3.2.7" => with::<Des>,
        _ => return Err(uncommon_pbes2()),
    };
    let [_, iv] = cipher.fields()?;
    Ok(decrypt(&derive, &iv.bytes()?, data))
}

fn uncommon_pbes2() -> Unreadable {
    Unreadable::Unsupported("PBES2 with an uncommon cipher or key derivation".to_owned())
}

/// Decrypts a key of a JKS file: a salt, the key combined with a chain of digests, and a checksum.
fn jks(data: &[u8], password: &str) -> Option<Vec<u8>> {
    let (salt, rest) = data.split_first_chunk::<SHA1_BYTES>()?;
    let (encrypted, checksum) = rest.split_last_chunk::<SHA1_BYTES>()?;
    let stream = std::iter::successors(Some(*salt), |last| Some(jks_digest(password, last))).skip(1).flatten();
    let plain: Vec<u8> = encrypted.iter().zip(stream).map(|(byte, mask)| byte ^ mask).collect();
    (jks_digest(password, &plain) == *checksum).then_some(plain)
}

/// The parameters of a key derivation. The methods that decrypt return `None` if the password is wrong.
struct Salted {
    salt: Vec<u8>,
    /// From 1 to [`ITERATIONS_MAX`].
    iterations: u32,
}

impl Salted {
    fn new(salt: &Value<'_>, iterations: Option<&Value<'_>>) -> Result<Self, Unreadable> {
        let iterations = iterations.map_or(Ok(1), Value::number)?;
        if iterations > ITERATIONS_MAX {
            return Err(Unreadable::Unsupported(format!("an iteration count above {ITERATIONS_MAX}")));
        }
        Ok(Self { salt: salt.bytes()?, iterations: iterations.max(1) })
    }

    fn derive<D>(&self, password: &[u8], purpose: Pkcs12KeyType, bytes: usize) -> Vec<u8>
    where
        D: Digest + FixedOutputReset + BlockSizeUser,
    {
        derive_key::<D>(password, &self.salt, purpose, self.iterations.cast_signed(), bytes)
            .expect("there is at least 1 iteration")
    }

    fn has_mac<D: Digest + FixedOutputReset + BlockSizeUser>(&self, data: &[u8], mac: &[u8], password: &str) -> bool {
        pkcs12_passwords(password).any(|password| {
            let key = self.derive::<D>(&password, Pkcs12KeyType::Mac, <D as Digest>::output_size());
            let hmac = <SimpleHmac<D> as KeyInit>::new_from_slice(&key);
            hmac.is_ok_and(|hmac| hmac.chain_update(data).verify_slice(mac).is_ok())
        })
    }

    /// RFC 7292, appendix C.
    fn pkcs12<C: BlockCipherDecrypt>(
        &self,
        key_bytes: usize,
        cipher: impl Fn(&[u8]) -> Option<C>,
        data: &[u8],
        password: &str,
    ) -> Option<Vec<u8>> {
        pkcs12_passwords(password).find_map(|password| {
            let key = self.derive::<Sha1>(&password, Pkcs12KeyType::EncryptionKey, key_bytes);
            let iv = self.derive::<Sha1>(&password, Pkcs12KeyType::Iv, BLOCK_BYTES);
            cbc_decrypt(cipher(&key)?, &iv, data).filter(|plain| Value::is_sequence(plain))
        })
    }

    /// RFC 8018, section 6.1, with DES.
    fn pbes1<D: Digest>(&self, data: &[u8], password: &str) -> Option<Vec<u8>> {
        let first = D::new().chain_update(password).chain_update(&self.salt).finalize();
        let derived = (1..self.iterations).fold(first, |last, _| D::digest(last));
        let (key, iv) = derived[..2 * BLOCK_BYTES].split_at(BLOCK_BYTES);
        cbc_decrypt(Des::new_from_slice(key).ok()?, iv, data)
    }

    /// Java's PBEWithMD5AndTripleDES: each half of the salt gives 16 bytes of the key and the IV.
    fn jceks(&self, data: &[u8], password: &str) -> Option<Vec<u8>> {
        let round = |last: Vec<u8>, _| Md5::new().chain_update(last).chain_update(password).finalize().to_vec();
        let (left, right) = self.salt.split_at(self.salt.len() / 2);
        let derived = [left, right].map(|half| (0..self.iterations).fold(half.to_vec(), round)).concat();
        let (key, iv) = derived.split_at(3 * BLOCK_BYTES);
        cbc_decrypt(TdesEde3::new_from_slice(key).ok()?, iv, data)
    }
}
