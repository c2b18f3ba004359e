//! Moves a connection to another shard: the stream, unread bytes, and the session.

use bytes::BytesMut;
use coreline_io::{IoResult, Parcel, Runtime, Socket};
use std::any::Any;

/// A connection that moves to another shard. Send it in a mesh event ([`crate::Mesh::post`]) and call [`HandOff::adopt`]
/// there. Dropping it closes the connection; so does closing the mesh before it arrives.
pub struct HandOff {
    parcel: Box<Parcel>,
    /// Bytes that were read from the stream and not handled yet.
    pub unread: BytesMut,
    /// State of the connection.
    pub session: Box<dyn Any + Send>,
}

impl std::fmt::Debug for HandOff {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HandOff").field("unread", &self.unread.len()).finish_non_exhaustive()
    }
}

/// A connection that has arrived at its new shard.
#[derive(Debug)]
pub struct Adopted<T> {
    /// The stream, attached to this shard.
    pub stream: Socket,
    /// Bytes to handle before reading more.
    pub unread: BytesMut,
    /// State of the connection.
    pub session: T,
}

impl HandOff {
    /// Detaches `stream` from this shard. No read or write may be in progress.
    pub fn pack(runtime: &Runtime, stream: Socket, unread: BytesMut, session: impl Any + Send) -> Self {
        Self { parcel: Box::new(runtime.pack(stream)), unread, session: Box::new(session) }
    }

    /// Attaches the connection to this shard. If this fails (out of descriptors), the connection is closed.
    ///
    /// # Panics
    /// If the session is not a `T`.
    pub fn adopt<T: Any>(self, runtime: &Runtime) -> IoResult<Adopted<T>> {
        let Ok(session) = self.session.downcast::<T>() else {
            panic!("the session of a connection that was handed off must be a {}", std::any::type_name::<T>())
        };
        let stream = runtime.unpack(*self.parcel)?;
        Ok(Adopted { stream, unread: self.unread, session: *session })
    }
}
