//! A view of ASN.1 values in key stores. It reads BER, because Bouncy Castle and NSS write PKCS#12 files with indefinite
//! lengths, and Java reads those.

use super::Unreadable;
use pkcs8::ObjectIdentifier;
use x509_parser::asn1_rs::{Any, FromBer, Tag};

/// One value.
#[derive(Clone, Debug)]
pub(super) struct Value<'a> {
    parsed: Any<'a>,
    /// The whole value, with its tag and length.
    pub(super) encoded: &'a [u8],
}

impl<'a> Value<'a> {
    /// Reads the first value of `bytes`, and ignores what follows it.
    pub(super) fn first(bytes: &'a [u8]) -> Result<Self, Unreadable> {
        let (rest, parsed) = Any::from_ber(bytes).map_err(|_| Unreadable::Corrupt)?;
        Ok(Self { parsed, encoded: &bytes[..bytes.len() - rest.len()] })
    }

    /// Returns true if `bytes` are exactly one sequence. What a wrong password decrypts is not.
    pub(super) fn is_sequence(bytes: &[u8]) -> bool {
        bytes.first() == Some(&super::SEQUENCE)
            && Value::first(bytes).is_ok_and(|value| value.encoded.len() == bytes.len() && value.elements().is_ok())
    }

    /// Returns the elements of a sequence or set, or the one value inside an explicit tag.
    pub(super) fn elements(&self) -> Result<Vec<Self>, Unreadable> {
        if !self.parsed.header.is_constructed() {
            return Err(Unreadable::Corrupt);
        }
        let (mut rest, mut found) = (self.parsed.data, Vec::new());
        while !rest.is_empty() {
            let element = Self::first(rest)?;
            rest = &rest[element.encoded.len()..];
            found.push(element);
        }
        Ok(found)
    }

    /// Returns the first `N` elements. Optional ones may follow them.
    pub(super) fn fields<const N: usize>(&self) -> Result<[Self; N], Unreadable> {
        self.elements()?.first_chunk().cloned().ok_or(Unreadable::Corrupt)
    }

    /// Returns the bytes of a string, which BER may split into pieces.
    pub(super) fn bytes(&self) -> Result<Vec<u8>, Unreadable> {
        if !self.parsed.header.is_constructed() {
            return Ok(self.parsed.data.to_vec());
        }
        let piece = |piece: &Self| piece.primitive(Tag::OctetString);
        Ok(self.elements()?.iter().map(piece).collect::<Result<Vec<_>, _>>()?.concat())
    }

    /// Returns an object identifier in dotted notation.
    pub(super) fn id(&self) -> Result<String, Unreadable> {
        let id = ObjectIdentifier::from_bytes(self.primitive(Tag::Oid)?);
        id.map(|id| id.to_string()).map_err(|_| Unreadable::Corrupt)
    }

    /// Returns an integer that is not negative.
    pub(super) fn number(&self) -> Result<u32, Unreadable> {
        let digits = self.primitive(Tag::Integer)?;
        let number = digits.iter().try_fold(0_u32, |number, digit| Some(number.checked_mul(256)? + u32::from(*digit)));
        number.ok_or(Unreadable::Corrupt)
    }

    fn primitive(&self, tag: Tag) -> Result<&'a [u8], Unreadable> {
        let is_expected = self.parsed.tag() == tag && !self.parsed.header.is_constructed();
        if is_expected { Ok(self.parsed.data) } else { Err(Unreadable::Corrupt) }
    }
}
