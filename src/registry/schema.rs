//! The words of the registry: types of schemas, compatibility levels, modes and errors.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The number of a schema. Equal schemas have the same one in all subjects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SchemaId(pub i32);

/// Makes an enumeration whose values have names in the REST interface.
macro_rules! named {
    ($(#[$doc:meta])* $type:ident { $($(#[$value_doc:meta])* $value:ident = $name:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $type { $($(#[$value_doc])* $value,)* }

        impl $type {
            /// All values.
            pub const ALL: &'static [Self] = &[$(Self::$value,)*];

            /// Returns the name in the REST interface.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$value => $name,)* }
            }

            /// Returns the value with this name, in any case; `None` if there is none.
            pub fn parse(name: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|value| value.name().eq_ignore_ascii_case(name))
            }

            /// Returns all names, for errors that say what was expected.
            pub fn names() -> String {
                Self::ALL.iter().map(|value| value.name()).collect::<Vec<_>>().join(", ")
            }
        }

        impl Serialize for $type {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.name())
            }
        }

        impl<'de> Deserialize<'de> for $type {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let name = String::deserialize(deserializer)?;
                Self::parse(&name).ok_or_else(|| D::Error::custom(format!("expected one of {}", Self::names())))
            }
        }
    };
}

named! {
    /// The language of a schema.
    SchemaType {
        /// Avro, which counts if a request names none.
        #[default]
        Avro = "AVRO",
        /// JSON Schema.
        Json = "JSON",
        /// Protocol Buffers.
        Protobuf = "PROTOBUF",
    }
}

named! {
    /// Which of a subject's schemas must be able to read whose records.
    Compatibility {
        /// A new schema can read what the latest one has written.
        #[default]
        Backward = "BACKWARD",
        /// A new schema can read what all earlier ones have written.
        BackwardTransitive = "BACKWARD_TRANSITIVE",
        /// The latest schema can read what a new one writes.
        Forward = "FORWARD",
        /// All earlier schemas can read what a new one writes.
        ForwardTransitive = "FORWARD_TRANSITIVE",
        /// Both with the latest schema.
        Full = "FULL",
        /// Both with all earlier schemas.
        FullTransitive = "FULL_TRANSITIVE",
        /// Nothing is checked.
        None = "NONE",
    }
}

named! {
    /// Whether schemas may be registered.
    Mode {
        /// Schemas are read and registered.
        #[default]
        ReadWrite = "READWRITE",
        /// Schemas are only read.
        ReadOnly = "READONLY",
        /// As `READONLY`, also for subjects with a mode of their own.
        ReadOnlyOverride = "READONLY_OVERRIDE",
        /// Schemas are registered with the id and version that the request names.
        Import = "IMPORT",
    }
}

/// What one schema needs of another one.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Reference {
    /// How the schema calls it: a full name in Avro, an address in JSON Schema, a file in Protobuf.
    pub name: String,
    /// The subject that has it.
    pub subject: String,
    /// Its version in that subject.
    pub version: i32,
}

/// A refusal, as the REST interface tells it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct RestError {
    /// The status of the HTTP response.
    pub status: u16,
    /// The error's number, by which clients know it: 40401 for a subject that does not exist, for example.
    pub code: i32,
    /// What was expected, what came, and what to do.
    pub message: String,
}

impl RestError {
    /// Creates an error from its number, which begins with the status if it has five digits.
    pub fn new(code: i32, message: impl Into<String>) -> Self {
        let status = u16::try_from(if code >= 10_000 { code / 100 } else { code }).unwrap_or(500);
        Self { status, code, message: message.into() }
    }

    /// Creates the error for a request that may succeed when it is repeated.
    pub fn unavailable(message: impl Into<String>) -> Self {
        Self::new(503, message)
    }

    /// Returns true for an [outage](Self::unavailable), which says nothing about the request.
    pub(crate) const fn is_unavailable(&self) -> bool {
        self.status == 503
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_lead_to_their_values() {
        assert!(Compatibility::ALL.iter().all(|level| Compatibility::parse(level.name()) == Some(*level)));
        assert_eq!(Compatibility::parse("full_transitive"), Some(Compatibility::FullTransitive));
        assert_eq!((SchemaType::parse("XML"), Mode::default().name()), (None, "READWRITE"));
        assert_eq!(serde_json::from_str::<Mode>("\"READONLY\"").expect("a mode"), Mode::ReadOnly);
        let wrong = serde_json::from_str::<Mode>("\"FORWARD\"").expect_err("no mode");
        assert!(wrong.to_string().contains("READWRITE, READONLY"), "{wrong}");
    }

    #[test]
    fn an_error_has_the_status_of_its_number() {
        let status = |code| RestError::new(code, "").status;
        assert_eq!([40401, 42201, 409, 50001].map(status), [404, 422, 409, 500]);
    }
}
