//! What is known about a configuration key: its type, default, condition for values, and description.

/// The type of a value, as in Kafka.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// `true` or `false`.
    Boolean,
    /// Text.
    String,
    /// An integer with 16 bits.
    Short,
    /// An integer with 32 bits.
    Int,
    /// An integer with 64 bits.
    Long,
    /// A floating-point number.
    Double,
    /// Texts, separated by commas.
    List,
    /// Text that is never shown.
    Password,
}

impl Kind {
    /// Returns the type's name in Kafka's documentation.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Boolean => "boolean",
            Self::String => "string",
            Self::Short => "short",
            Self::Int => "int",
            Self::Long => "long",
            Self::Double => "double",
            Self::List => "list",
            Self::Password => "password",
        }
    }

    /// Returns the type's number in DescribeConfigs (KIP-569).
    pub const fn wire(self) -> i8 {
        match self {
            Self::Boolean => 1,
            Self::String => 2,
            Self::Int => 3,
            Self::Short => 4,
            Self::Long => 5,
            Self::Double => 6,
            Self::List => 7,
            Self::Password => 9,
        }
    }
}

/// A condition that a value must meet in addition to its type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// No condition.
    Any,
    /// An integer that is at least this.
    AtLeast(i64),
    /// An integer from the first number to the second, both included.
    Between(i64, i64),
    /// One of these words.
    OneOf(&'static [&'static str]),
    /// A text or list that is not empty.
    NotEmpty,
    /// A positive integer, or -1 for none.
    PositiveOrUnset,
    /// A number from 0 to 1.
    Share,
    /// A number above 0.
    Positive,
    /// A list of at least one of these words, without duplicates.
    SomeOf(&'static [&'static str]),
    /// A list of any of these words; it may be empty.
    AnyOf(&'static [&'static str]),
    /// A level of gzip: from 1 to 9, or -1 for gzip's default.
    GzipLevel,
    /// `*`, or a list of `partition:broker`.
    Replicas,
    /// A list of `address:number`.
    AddressLimits,
    /// `*`, or a list of absolute paths; it may be empty.
    Paths,
}

/// A configuration key.
#[derive(Clone, Copy, Debug)]
pub struct Definition {
    /// Kafka's name, or `coreline.…` for a key that Kafka does not have.
    pub name: &'static str,
    /// The type of its values.
    pub kind: Kind,
    /// The default as text; `None` if the key is not set by default.
    pub default: Option<&'static str>,
    /// The condition that values must meet.
    pub rule: Rule,
    /// True if the value can change while the broker runs, by IncrementalAlterConfigs.
    pub dynamic: bool,
    /// The description, in one or two sentences.
    pub doc: &'static str,
}

/// Returns a key whose value counts from the next start on.
pub(super) const fn key(
    name: &'static str,
    kind: Kind,
    default: Option<&'static str>,
    rule: Rule,
    doc: &'static str,
) -> Definition {
    Definition { name, kind, default, rule, dynamic: false, doc }
}

/// Returns the same key with a value that can change while the broker runs.
pub(super) const fn dynamic(key: Definition) -> Definition {
    Definition { dynamic: true, ..key }
}

/// Returns a [`key`] with any text.
pub(super) const fn text(name: &'static str, default: Option<&'static str>, doc: &'static str) -> Definition {
    key(name, Kind::String, default, Rule::Any, doc)
}

/// A configuration key of topics.
#[derive(Clone, Copy, Debug)]
pub struct TopicDefinition {
    /// The key itself. Topic keys are always dynamic.
    pub key: Definition,
    /// The broker keys that give the default, in order of precedence, each with the factor from its unit to that of this
    /// key.
    pub synonyms: &'static [(&'static str, i64)],
}
