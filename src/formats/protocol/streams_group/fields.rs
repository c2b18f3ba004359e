//! The flexible encoding of Kafka's messages, for structures that list their fields once, with `structures!`.

use super::super::wire::{DecodeError, Reader, put_length, put_string};
use bytes::{BufMut, BytesMut};
use std::sync::Arc;

/// A value that can be part of a message or record. `what` names it in errors.
pub trait Field: Sized {
    /// Reads a value.
    ///
    /// # Errors
    /// The bytes end early, or are invalid.
    fn get(r: &mut Reader<'_>, what: &'static str) -> Result<Self, DecodeError>;
    /// Writes a value.
    fn put(&self, buf: &mut BytesMut);
}

macro_rules! numbers {
    ($($number:ty),*) => {$(
        impl Field for $number {
            fn get(r: &mut Reader<'_>, what: &'static str) -> Result<Self, DecodeError> {
                let bytes = r.take(size_of::<Self>(), what)?;
                Ok(Self::from_be_bytes(bytes.try_into().expect("so many bytes were taken")))
            }

            fn put(&self, buf: &mut BytesMut) {
                buf.put_slice(&self.to_be_bytes());
            }
        }
    )*};
}

numbers!(i8, i16, u16, i32, i64);

impl Field for bool {
    fn get(r: &mut Reader<'_>, what: &'static str) -> Result<Self, DecodeError> {
        Ok(r.i8(what)? != 0)
    }

    fn put(&self, buf: &mut BytesMut) {
        buf.put_u8(u8::from(*self));
    }
}

impl Field for Arc<str> {
    fn get(r: &mut Reader<'_>, what: &'static str) -> Result<Self, DecodeError> {
        r.string(true, what).map(Self::from)
    }

    fn put(&self, buf: &mut BytesMut) {
        put_string(buf, true, self);
    }
}

impl Field for Option<Arc<str>> {
    fn get(r: &mut Reader<'_>, what: &'static str) -> Result<Self, DecodeError> {
        Ok(r.nullable_string(true, what)?.map(Arc::from))
    }

    fn put(&self, buf: &mut BytesMut) {
        match self {
            Some(text) => text.put(buf),
            None => buf.put_u8(0),
        }
    }
}

impl<T: Field> Field for Vec<T> {
    fn get(r: &mut Reader<'_>, what: &'static str) -> Result<Self, DecodeError> {
        (0..r.array(true, what)?).map(|_| T::get(r, what)).collect()
    }

    fn put(&self, buf: &mut BytesMut) {
        put_length(buf, true, self.len());
        self.iter().for_each(|element| element.put(buf));
    }
}

impl<T: Field> Field for Option<Vec<T>> {
    fn get(r: &mut Reader<'_>, what: &'static str) -> Result<Self, DecodeError> {
        r.nullable_array(true, what)?.map(|count| (0..count).map(|_| T::get(r, what)).collect()).transpose()
    }

    fn put(&self, buf: &mut BytesMut) {
        match self {
            Some(elements) => elements.put(buf),
            None => buf.put_u8(0),
        }
    }
}

/// A structure. One that may be null has a byte before it: -1 for null, otherwise 1.
pub trait Structure: Field {}

impl<T: Structure> Field for Option<T> {
    fn get(r: &mut Reader<'_>, what: &'static str) -> Result<Self, DecodeError> {
        // The check of a request's size reads the byte in the same way. Otherwise it would not count what is decoded here.
        (r.i8(what)? == 1).then(|| Field::get(r, what)).transpose()
    }

    fn put(&self, buf: &mut BytesMut) {
        (if self.is_some() { 1_i8 } else { -1 }).put(buf);
        self.iter().for_each(|value| value.put(buf));
    }
}

/// Defines structures whose fields are in the order of the wire and in every version. Tagged fields are skipped.
#[macro_export]
macro_rules! structures {
    ($($(#[$doc:meta])* struct $name:ident { $($field:ident: $type:ty),* $(,)? })*) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
        #[allow(missing_docs, reason = "Kafka's own names")]
        pub struct $name {
            $(pub $field: $type),*
        }

        impl Field for $name {
            fn get(r: &mut Reader<'_>, _: &'static str) -> Result<Self, DecodeError> {
                let value = Self { $($field: Field::get(r, stringify!($field))?),* };
                r.skip_tags(true)?;
                Ok(value)
            }

            fn put(&self, buf: &mut BytesMut) {
                $(self.$field.put(buf);)*
                0_i8.put(buf);
            }
        }

        impl $crate::protocol::streams_group::fields::Structure for $name {}
    )*};
}
pub use structures;
