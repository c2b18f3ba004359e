//! Encoding of Coreline's own APIs. A message is its fields one after the other, as in Kafka's versions without compact
//! types: big-endian numbers, a boolean in a byte, strings with an `i16` length, arrays with an `i32` count.
//!
//! An API lists its fields once, in the order of the wire, with `encoded_as_fields!`; `own_api!` then makes request and
//! response known to the codec crate. All of them have one version, 0.

use super::wire::fitting;
use bytes::Bytes;
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
use uuid::Uuid;

pub(super) type Result<T> = std::result::Result<T, anyhow::Error>;

/// A value that can be part of a message.
pub(super) trait Field: Sized + Default {
    /// Returns the number of bytes that [`Field::put`] writes.
    fn size(&self) -> usize;
    fn put<B: ByteBufMut>(&self, buf: &mut B) -> Result<()>;
    fn get<B: ByteBuf>(buf: &mut B) -> Result<Self>;
}

pub(super) fn ensure_left<B: ByteBuf>(buf: &B, bytes: usize) -> Result<()> {
    anyhow::ensure!(buf.remaining() >= bytes, "{} bytes are left, expected {bytes}", buf.remaining());
    Ok(())
}

macro_rules! numbers {
    ($($number:ty: $put:ident, $get:ident;)*) => {$(
        impl Field for $number {
            fn size(&self) -> usize {
                size_of::<Self>()
            }

            fn put<B: ByteBufMut>(&self, buf: &mut B) -> Result<()> {
                buf.$put(*self);
                Ok(())
            }

            fn get<B: ByteBuf>(buf: &mut B) -> Result<Self> {
                ensure_left(buf, size_of::<Self>())?;
                Ok(buf.$get())
            }
        }
    )*};
}

numbers! {
    i8: put_i8, get_i8;
    i16: put_i16, get_i16;
    i32: put_i32, get_i32;
    i64: put_i64, get_i64;
    f64: put_f64, get_f64;
}

impl Field for bool {
    fn size(&self) -> usize {
        1
    }

    fn put<B: ByteBufMut>(&self, buf: &mut B) -> Result<()> {
        i8::from(*self).put(buf)
    }

    fn get<B: ByteBuf>(buf: &mut B) -> Result<Self> {
        Ok(i8::get(buf)? != 0)
    }
}

/// A nullable string: null has length -1. One that is too long for the protocol is cut off, see [`fitting`].
impl Field for Option<String> {
    fn size(&self) -> usize {
        2 + self.as_ref().map_or(0, |text| fitting(text).len())
    }

    fn put<B: ByteBufMut>(&self, buf: &mut B) -> Result<()> {
        match self {
            None => buf.put_i16(-1),
            Some(text) => {
                let text = fitting(text);
                buf.put_i16(i16::try_from(text.len())?);
                buf.put_slice(text.as_bytes());
            }
        }
        Ok(())
    }

    fn get<B: ByteBuf>(buf: &mut B) -> Result<Self> {
        let Ok(len) = usize::try_from(i16::get(buf)?) else { return Ok(None) };
        ensure_left(buf, len)?;
        let mut bytes = vec![0; len];
        buf.copy_to_slice(&mut bytes);
        Ok(Some(String::from_utf8(bytes)?))
    }
}

/// A string; null is read as the empty one. One that is too long for the protocol is cut off, see [`fitting`].
impl Field for String {
    fn size(&self) -> usize {
        2 + fitting(self).len()
    }

    fn put<B: ByteBufMut>(&self, buf: &mut B) -> Result<()> {
        let text = fitting(self);
        buf.put_i16(i16::try_from(text.len())?);
        buf.put_slice(text.as_bytes());
        Ok(())
    }

    fn get<B: ByteBuf>(buf: &mut B) -> Result<Self> {
        Ok(Option::<Self>::get(buf)?.unwrap_or_default())
    }
}

/// Bytes with an `i32` length; null is read as none.
impl Field for Bytes {
    fn size(&self) -> usize {
        4 + self.len()
    }

    fn put<B: ByteBufMut>(&self, buf: &mut B) -> Result<()> {
        buf.put_i32(i32::try_from(self.len())?);
        buf.put_slice(self);
        Ok(())
    }

    fn get<B: ByteBuf>(buf: &mut B) -> Result<Self> {
        let len = usize::try_from(i32::get(buf)?).unwrap_or(0);
        ensure_left(buf, len)?;
        Ok(buf.get_bytes(len))
    }
}

/// An id in 16 bytes.
impl Field for Uuid {
    fn size(&self) -> usize {
        size_of::<Self>()
    }

    fn put<B: ByteBufMut>(&self, buf: &mut B) -> Result<()> {
        buf.put_slice(self.as_bytes());
        Ok(())
    }

    fn get<B: ByteBuf>(buf: &mut B) -> Result<Self> {
        ensure_left(buf, size_of::<Self>())?;
        let mut bytes = [0; 16];
        buf.copy_to_slice(&mut bytes);
        Ok(Self::from_bytes(bytes))
    }
}

/// An array; null is read as the empty one.
impl<T: Field> Field for Vec<T> {
    fn size(&self) -> usize {
        4 + self.iter().map(Field::size).sum::<usize>()
    }

    fn put<B: ByteBufMut>(&self, buf: &mut B) -> Result<()> {
        buf.put_i32(i32::try_from(self.len())?);
        self.iter().try_for_each(|item| item.put(buf))
    }

    fn get<B: ByteBuf>(buf: &mut B) -> Result<Self> {
        let count = usize::try_from(i32::get(buf)?).unwrap_or(0);
        // No value is shorter than the default one, so a false count is refused before memory is reserved for it.
        ensure_left(buf, count.saturating_mul(T::default().size()))?;
        (0..count).map(|_| T::get(buf)).collect()
    }
}

/// Numbers without a count before them.
impl<const N: usize> Field for [i64; N]
where
    Self: Default,
{
    fn size(&self) -> usize {
        size_of::<Self>()
    }

    fn put<B: ByteBufMut>(&self, buf: &mut B) -> Result<()> {
        self.iter().try_for_each(|number| number.put(buf))
    }

    fn get<B: ByteBuf>(buf: &mut B) -> Result<Self> {
        let mut numbers = Self::default();
        for number in &mut numbers {
            *number = i64::get(buf)?;
        }
        Ok(numbers)
    }
}

impl<A: Field, B: Field> Field for (A, B) {
    fn size(&self) -> usize {
        self.0.size() + self.1.size()
    }

    fn put<Buf: ByteBufMut>(&self, buf: &mut Buf) -> Result<()> {
        self.0.put(buf)?;
        self.1.put(buf)
    }

    fn get<Buf: ByteBuf>(buf: &mut Buf) -> Result<Self> {
        Ok((A::get(buf)?, B::get(buf)?))
    }
}

/// The last field of a response, if an earlier release has the response without it. Its clients ignore the bytes after the
/// fields that they know, and the response of its brokers is read as the default value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Appended<T>(pub T);

impl<T: Field> Field for Appended<T> {
    fn size(&self) -> usize {
        self.0.size()
    }

    fn put<B: ByteBufMut>(&self, buf: &mut B) -> Result<()> {
        self.0.put(buf)
    }

    fn get<B: ByteBuf>(buf: &mut B) -> Result<Self> {
        if buf.has_remaining() { T::get(buf).map(Self) } else { Ok(Self::default()) }
    }
}

/// Encodes a structure as these fields, in this order.
macro_rules! encoded_as_fields {
    ($name:ident { $($field:ident),* }) => {
        impl $crate::protocol::own_api_codec::Field for $name {
            fn size(&self) -> usize {
                0 $(+ $crate::protocol::own_api_codec::Field::size(&self.$field))*
            }

            fn put<B: ::kafka_protocol::protocol::buf::ByteBufMut>(
                &self,
                buf: &mut B,
            ) -> $crate::protocol::own_api_codec::Result<()> {
                // A message may have no fields.
                let _ = &buf;
                $($crate::protocol::own_api_codec::Field::put(&self.$field, buf)?;)*
                Ok(())
            }

            fn get<B: ::kafka_protocol::protocol::buf::ByteBuf>(
                buf: &mut B,
            ) -> $crate::protocol::own_api_codec::Result<Self> {
                let _ = &buf;
                Ok(Self { $($field: $crate::protocol::own_api_codec::Field::get(buf)?,)* })
            }
        }
    };
}
pub(super) use encoded_as_fields;

/// Makes two structures the request and the response of one of Coreline's own APIs.
macro_rules! own_api {
    ($key:ident: $request:ident => $response:ident) => {
        $crate::protocol::own_api_codec::message!($request, header version 1);
        $crate::protocol::own_api_codec::message!($response, header version 0);

        impl ::kafka_protocol::protocol::Request for $request {
            const KEY: i16 = $crate::protocol::ApiKey::$key.code();
            type Response = $response;
        }
    };
}
pub(super) use own_api;

/// Connects a structure to the codec crate, as a message whose versions all have the fields of version 0.
macro_rules! message {
    ($name:ident, header version $header:literal) => {
        impl ::kafka_protocol::protocol::Message for $name {
            const VERSIONS: ::kafka_protocol::protocol::VersionRange =
                ::kafka_protocol::protocol::VersionRange { min: 0, max: 0 };
            const DEPRECATED_VERSIONS: Option<::kafka_protocol::protocol::VersionRange> = None;
        }

        impl ::kafka_protocol::protocol::HeaderVersion for $name {
            fn header_version(_version: i16) -> i16 {
                $header
            }
        }

        impl ::kafka_protocol::protocol::Encodable for $name {
            fn encode<B: ::kafka_protocol::protocol::buf::ByteBufMut>(
                &self,
                buf: &mut B,
                _version: i16,
            ) -> $crate::protocol::own_api_codec::Result<()> {
                $crate::protocol::own_api_codec::Field::put(self, buf)
            }

            fn compute_size(&self, _version: i16) -> $crate::protocol::own_api_codec::Result<usize> {
                Ok($crate::protocol::own_api_codec::Field::size(self))
            }
        }

        impl ::kafka_protocol::protocol::Decodable for $name {
            fn decode<B: ::kafka_protocol::protocol::buf::ByteBuf>(
                buf: &mut B,
                _version: i16,
            ) -> $crate::protocol::own_api_codec::Result<Self> {
                $crate::protocol::own_api_codec::Field::get(buf)
            }
        }
    };
}
pub(super) use message;

#[cfg(test)]
pub(super) mod tests {
    use bytes::{Bytes, BytesMut};
    use kafka_protocol::protocol::{Decodable, Encodable};

    /// Encodes a message, checks its computed size, and decodes it again.
    pub(in crate::protocol) fn round_trip<T: Encodable + Decodable>(message: &T) -> T {
        T::decode(&mut encoded(message), 0).expect("decodes")
    }

    pub(in crate::protocol) fn encoded<T: Encodable>(message: &T) -> Bytes {
        let mut bytes = BytesMut::new();
        message.encode(&mut bytes, 0).expect("encodes");
        assert_eq!(bytes.len(), message.compute_size(0).expect("a size"));
        bytes.freeze()
    }

    /// A response that does not encode would end the broker.
    #[test]
    fn a_message_that_quotes_a_long_name_is_cut_off() {
        use super::Field;
        let message = format!("topic {} does not exist", "é".repeat(i16::MAX as usize / 2));
        let mut bytes = BytesMut::new();
        Some(message.clone()).put(&mut bytes).expect("encodes");
        assert_eq!((bytes.len(), Some(message.clone()).size()), (2 + 32_766, 2 + 32_766));
        let read = Option::<String>::get(&mut bytes.freeze()).expect("decodes").expect("not null");
        assert!(message.starts_with(&read));
        let mut bytes = BytesMut::new();
        message.put(&mut bytes).expect("encodes");
        assert_eq!(bytes.len(), message.size());
    }

    #[test]
    fn an_appended_field_may_be_missing_but_not_incomplete() {
        use super::{Appended, Field};
        let read = |bytes: &'static [u8]| Appended::<i16>::get(&mut Bytes::from_static(bytes)).ok();
        assert_eq!([read(&[0, 7]), read(&[]), read(&[0])], [Some(Appended(7)), Some(Appended(0)), None]);
    }

    #[test]
    fn a_false_array_count_is_refused() {
        use super::Field;
        let mut count = Bytes::from_static(&[0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 1]);
        assert!(Vec::<i32>::get(&mut count).is_err());
    }
}
