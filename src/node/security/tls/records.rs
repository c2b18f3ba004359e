//! The records that carry everything after a handshake, and the key of one direction.
//!
//! ```text
//! TLS 1.3             header        │ text, type, padding │ checksum    RFC 8446 (5.2)
//! TLS 1.2, AES        header, nonce │ text                │ checksum    RFC 5246 (6.2.3.3), RFC 5288
//! TLS 1.2, ChaCha20   header        │ text                │ checksum    RFC 7905
//! ```
//!
//! What stands between the lines is encrypted.

use bytes::BytesMut;
use ring::aead::{AES_128_GCM, AES_256_GCM, Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use rustls::{ConnectionTrafficSecrets, ContentType, Error, InvalidMessage, PeerMisbehaved};

/// The most plain text that a record has.
pub(super) const RECORD_TEXT: usize = 16 << 10;
/// The header of a record: its type, a version, and the length of the rest.
pub(super) const HEADER: usize = 5;
/// The checksum at the end of a record.
const CHECKSUM: usize = 16;
/// What a record of TLS 1.2 with AES has of its nonce: the last bytes.
const SENT_NONCE: usize = 8;
/// What a record has besides its plain text, at least.
pub(super) const ADDED_MIN: usize = HEADER + CHECKSUM;
/// What a record has besides its plain text, at most.
pub(super) const ADDED_MAX: usize = ADDED_MIN + SENT_NONCE;

/// What a record has besides header, text and checksum.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Format {
    /// The type of the text: the one in the header is always the same.
    Tls13,
    /// A part of the nonce, which the sender may choose.
    Tls12Aes,
    /// Nothing.
    Tls12ChaCha,
}

/// The key of one direction. Whoever encrypts with it keeps to the limit of its cipher suite.
pub(super) struct RecordKey {
    key: LessSafeKey,
    /// What makes a nonce of the number of a record.
    iv: [u8; NONCE_LEN],
    format: Format,
    /// The number of the next record. It does not begin again: 2^64 records take longer than any connection lives.
    number: u64,
}

/// Returns the length of the record that begins these bytes, as its header says; `None` if they are too few for one.
pub(super) fn record_len(bytes: &[u8]) -> Option<usize> {
    let [_, _, _, len @ ..] = bytes.first_chunk::<HEADER>()?;
    Some(HEADER + usize::from(u16::from_be_bytes(*len)))
}

/// As [`record_len`]; `None` also if a part of the record is missing.
pub(super) fn whole_record_len(bytes: &[u8]) -> Option<usize> {
    record_len(bytes).filter(|len| *len <= bytes.len())
}

/// Returns the error of a record whose type does not belong after a handshake.
pub(super) fn unexpected(kind: ContentType) -> Error {
    Error::InappropriateMessage { expect_types: vec![ContentType::ApplicationData], got_type: kind }
}

impl RecordKey {
    /// Makes a key of what rustls knows: the number of the next record, and secrets.
    ///
    /// # Errors
    /// The cipher suite is unknown.
    pub(super) fn new(is_tls13: bool, number: u64, secrets: ConnectionTrafficSecrets) -> Result<Self, Error> {
        let (algorithm, format, key, secret_iv) = match &secrets {
            ConnectionTrafficSecrets::Aes128Gcm { key, iv } => (&AES_128_GCM, Format::Tls12Aes, key, iv),
            ConnectionTrafficSecrets::Aes256Gcm { key, iv } => (&AES_256_GCM, Format::Tls12Aes, key, iv),
            ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv } => {
                (&CHACHA20_POLY1305, Format::Tls12ChaCha, key, iv)
            }
            _ => return Err(Error::General("the cipher suite is unknown".to_owned())),
        };
        let key = UnboundKey::new(algorithm, key.as_ref());
        let key = key.map_err(|_| Error::General("the key does not match the cipher suite".to_owned()))?;
        let mut iv = [0; NONCE_LEN];
        iv.copy_from_slice(secret_iv.as_ref());
        let format = if is_tls13 { Format::Tls13 } else { format };
        Ok(Self { key: LessSafeKey::new(key), iv, format, number })
    }

    /// Returns how many records the key was used for.
    pub(super) fn used(&self) -> u64 {
        self.number
    }

    /// Returns how many bytes a record has besides its plain text.
    pub(super) fn added(&self) -> usize {
        ADDED_MIN + usize::from(self.format == Format::Tls13) + self.sent_nonce()
    }

    /// Returns how many bytes of the nonce are in each record.
    fn sent_nonce(&self) -> usize {
        if self.format == Format::Tls12Aes { SENT_NONCE } else { 0 }
    }

    /// Returns the nonce of the next record. None is used twice, because no number is.
    fn nonce(&self) -> [u8; NONCE_LEN] {
        let mut nonce = self.iv;
        for (byte, number) in nonce[NONCE_LEN - 8..].iter_mut().zip(self.number.to_be_bytes()) {
            *byte ^= number;
        }
        nonce
    }

    /// Returns what the checksum of the next record covers besides its text, and the position where that begins. In
    /// TLS 1.3 it is the header. In TLS 1.2 the number comes before it, and its length is `len`, that of the text.
    fn covered(&self, header: [u8; HEADER], len: usize) -> ([u8; 8 + HEADER], usize) {
        let mut covered = [0; 8 + HEADER];
        covered[..8].copy_from_slice(&self.number.to_be_bytes());
        covered[8..].copy_from_slice(&header);
        if self.format == Format::Tls13 {
            return (covered, 8);
        }
        covered[8 + HEADER - 2..].copy_from_slice(&(len as u16).to_be_bytes());
        (covered, 0)
    }

    /// Appends a record of this type to `out`. `write` appends its text, at most [`RECORD_TEXT`] bytes.
    pub(super) fn seal(&mut self, kind: ContentType, out: &mut BytesMut, write: impl FnOnce(&mut BytesMut)) {
        let start = out.len();
        let nonce = self.nonce();
        out.extend_from_slice(&[0; HEADER]);
        out.extend_from_slice(&nonce[NONCE_LEN - self.sent_nonce()..]);
        let text = out.len();
        write(out);
        let mut outer = kind;
        if self.format == Format::Tls13 {
            out.extend_from_slice(&[u8::from(kind)]);
            outer = ContentType::ApplicationData;
        }
        let [high, low] = ((out.len() - start - HEADER + CHECKSUM) as u16).to_be_bytes();
        // All versions call themselves 3.3 here.
        let header = [u8::from(outer), 3, 3, high, low];
        out[start..start + HEADER].copy_from_slice(&header);
        let (covered, from) = self.covered(header, out.len() - text);
        let nonce = Nonce::assume_unique_for_key(nonce);
        let covered = Aad::from(&covered[from..]);
        let sealed = self.key.seal_in_place_separate_tag(nonce, covered, &mut out[text..]);
        out.extend_from_slice(sealed.expect("a record is short enough for every cipher").as_ref());
        self.number += 1;
    }

    /// Returns the length of the record that begins the received bytes; `None` until its header is there.
    ///
    /// # Errors
    /// No record after a handshake has such a header.
    pub(super) fn next_len(&self, received: &[u8]) -> Result<Option<usize>, Error> {
        let Some(len) = record_len(received) else { return Ok(None) };
        let [kind, version, ..] = received else { return Ok(None) };
        let kind = ContentType::from(*kind);
        let is_expected = match kind {
            ContentType::ApplicationData => true,
            ContentType::Alert | ContentType::Handshake => self.format != Format::Tls13,
            _ => false,
        };
        if !is_expected {
            return Err(unexpected(kind));
        }
        if *version != 3 {
            return Err(InvalidMessage::UnknownProtocolVersion.into());
        }
        // In TLS 1.3, padding counts as text.
        if len > RECORD_TEXT + self.added() {
            return Err(Error::PeerSentOversizedRecord);
        }
        Ok(Some(len))
    }

    /// Decrypts a whole record in place. Returns its type and its text.
    ///
    /// # Errors
    /// Nobody with the key has sent this record, or not as the next one; or it has no type.
    pub(super) fn open<'a>(&mut self, record: &'a mut [u8]) -> Result<(ContentType, &'a [u8]), Error> {
        let (header, body) = record.split_first_chunk_mut::<HEADER>().ok_or(Error::DecryptError)?;
        let (sent_nonce, sealed) = body.split_at_mut_checked(self.sent_nonce()).ok_or(Error::DecryptError)?;
        let len = sealed.len().checked_sub(CHECKSUM).ok_or(Error::DecryptError)?;
        let mut nonce = self.nonce();
        nonce[NONCE_LEN - sent_nonce.len()..].copy_from_slice(sent_nonce);
        let (covered, from) = self.covered(*header, len);
        let nonce = Nonce::assume_unique_for_key(nonce);
        let covered = Aad::from(&covered[from..]);
        let text: &[u8] = self.key.open_in_place(nonce, covered, sealed).map_err(|_| Error::DecryptError)?;
        self.number += 1;
        if self.format != Format::Tls13 {
            return Ok((ContentType::from(header[0]), text));
        }
        // The padding is zeros.
        let end = text.iter().rposition(|byte| *byte != 0).ok_or(PeerMisbehaved::IllegalTlsInnerPlaintext)?;
        Ok((ContentType::from(text[end]), &text[..end]))
    }
}
