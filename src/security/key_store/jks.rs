//! Reads JKS files, and JCEKS files, which have the same layout. Numbers are big-endian.
//!
//! ```text
//! file        magic (4) version (4) count (4) entry… digest (20)
//! entry       kind (4) alias (2 + n) created (8), and then
//!   kind 1    encrypted key (4 + n) count (4) certificate…
//!   kind 2    certificate
//! certificate type (2 + n; only in version 2) DER (4 + n)
//! ```

use super::encryption::{SHA1_BYTES, jks_digest};
use super::{Entries, KeyEntry, StoredKey, Unreadable};
use rustls::pki_types::CertificateDer;

/// The first bytes of JKS and of JCEKS.
pub(super) const MAGIC: [[u8; 4]; 2] = [[0xfe, 0xed, 0xfe, 0xed], [0xce; 4]];
/// The format puts this between the password and the content when it computes the digest.
const DIGEST_PREFIX: &[u8] = b"Mighty Aphrodite";

const PRIVATE_KEY: u32 = 1;
const TRUSTED_CERTIFICATE: u32 = 2;
const SECRET_KEY: u32 = 3;

/// Reads a file. As in Java, its integrity is verified only if there is a password.
pub(super) fn read(file: &[u8], password: Option<&str>) -> Result<Entries, Unreadable> {
    let mut rest = Rest(file);
    let (_magic, version) = (rest.number()?, rest.number()?);
    if !matches!(version, 1 | 2) {
        return Err(Unreadable::Corrupt);
    }
    let mut entries = Entries::default();
    for _ in 0..rest.number()? {
        let (kind, alias, _created) = (rest.number()?, rest.text()?, rest.take(8)?);
        match kind {
            PRIVATE_KEY => {
                let key = StoredKey::Encrypted(rest.bytes()?.to_vec());
                let chain = (0..rest.number()?).map(|_| rest.certificate(version)).collect::<Result<_, _>>()?;
                entries.keys.push(KeyEntry { alias, key, chain });
            }
            TRUSTED_CERTIFICATE => entries.trusted.push(rest.certificate(version)?),
            // It is a serialized Java object without a length, so it cannot be skipped.
            SECRET_KEY => return Err(Unreadable::Unsupported("a secret key entry".to_owned())),
            _ => return Err(Unreadable::Corrupt),
        }
    }
    let (content, digest) = (&file[..file.len() - rest.0.len()], rest.take(SHA1_BYTES)?);
    if password.is_some_and(|password| jks_digest(password, &[DIGEST_PREFIX, content].concat()) != digest) {
        return Err(Unreadable::WrongPassword);
    }
    Ok(entries)
}

/// The part of a file that has not been read.
struct Rest<'a>(&'a [u8]);

impl<'a> Rest<'a> {
    fn take(&mut self, bytes: usize) -> Result<&'a [u8], Unreadable> {
        self.0.split_off(..bytes).ok_or(Unreadable::Corrupt)
    }

    fn unsigned(&mut self, bytes: usize) -> Result<u32, Unreadable> {
        Ok(self.take(bytes)?.iter().fold(0, |number, byte| (number << 8) | u32::from(*byte)))
    }

    fn number(&mut self) -> Result<u32, Unreadable> {
        self.unsigned(4)
    }

    fn bytes(&mut self) -> Result<&'a [u8], Unreadable> {
        let length = self.number()?;
        self.take(length as usize)
    }

    fn text(&mut self) -> Result<String, Unreadable> {
        let length = self.unsigned(2)?;
        Ok(String::from_utf8_lossy(self.take(length as usize)?).into_owned())
    }

    fn certificate(&mut self, version: u32) -> Result<CertificateDer<'static>, Unreadable> {
        if version == 2 {
            self.text()?;
        }
        Ok(self.bytes()?.to_vec().into())
    }
}
