//! For `#[serde(with = "only_if_empty")]` on the parts of a log that cannot be [packed](super::packed), such as batches and
//! appends that wait. Unlike `#[serde(skip)]`, this loses nothing: packing fails while such a part is not empty.

use serde::ser::Error;
use serde::{Deserialize, Deserializer, Serializer};

pub(super) fn serialize<'a, T, S: Serializer>(part: &'a T, serializer: S) -> Result<S::Ok, S::Error>
where
    &'a T: IntoIterator,
{
    match part.into_iter().next() {
        None => serializer.serialize_unit(),
        Some(_) => Err(S::Error::custom("the log is in use")),
    }
}

pub(super) fn deserialize<'de, T: Default, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    <()>::deserialize(deserializer).map(|()| T::default())
}
