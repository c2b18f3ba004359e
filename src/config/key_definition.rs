//! What is known about a configuration key: its type, default, condition for values, scope and description.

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

/// Whom a setting belongs to.
///
/// A key belongs to the cluster if a client would notice which broker it has reached, or if one broker would decide about the
/// records of all. `shared_defaults` compares those keys. The dynamic ones can be stored in the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyScope {
    /// Each node has its own value: its addresses, paths, secrets and resources.
    Node,
    /// All brokers should have the same value.
    Cluster,
    /// As [`Self::Cluster`], and a broker with another value endangers the backups.
    Backups,
    /// As [`Self::Cluster`], and a broker with another value admits other clients, or allows them other things.
    Security,
}

impl KeyScope {
    /// Returns true if a cluster whose brokers differ in such a setting is not healthy.
    pub const fn must_agree(self) -> bool {
        matches!(self, Self::Backups | Self::Security)
    }

    /// Returns its name in the manual.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::Cluster => "cluster",
            Self::Backups => "cluster (backups)",
            Self::Security => "cluster (security)",
        }
    }
}

/// Which of two values puts fewer records at risk.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Safer {
    /// A negative number means no limit.
    Higher,
    Lower,
    Word(&'static str),
    /// A list that has only items of the other one.
    Subset,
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
    pub(crate) scope: KeyScope,
    // The methods below, which set these, say what they mean.
    pub(crate) is_only_for_all_brokers: bool,
    pub(crate) counts_in_file: bool,
    pub(crate) is_limit_of_listeners: bool,
    pub(crate) is_per_mechanism: bool,
    pub(crate) safer: Option<Safer>,
    pub(crate) set_separator: Option<&'static str>,
    pub(crate) ignores_case: bool,
}

impl Definition {
    /// Returns a key of the cluster without default and rule, whose value counts from the next start on.
    pub(crate) const fn new(name: &'static str, kind: Kind) -> Self {
        Self {
            name,
            kind,
            default: None,
            rule: Rule::Any,
            dynamic: false,
            doc: "",
            scope: KeyScope::Cluster,
            is_only_for_all_brokers: false,
            counts_in_file: true,
            is_limit_of_listeners: false,
            is_per_mechanism: false,
            safer: None,
            set_separator: None,
            ignores_case: false,
        }
    }

    /// Takes the default, rule and description of a key of brokers.
    pub(crate) const fn like(self, broker: &Self) -> Self {
        assert!(self.kind.wire() == broker.kind.wire(), "a key has the type of the key that it inherits from");
        Self { default: broker.default, rule: broker.rule, doc: broker.doc, ..self }
    }

    pub(crate) const fn with_default(self, text: &'static str) -> Self {
        Self { default: Some(text), ..self }
    }

    pub(crate) const fn with_rule(self, rule: Rule) -> Self {
        Self { rule, ..self }
    }

    pub(crate) const fn with_scope(self, scope: KeyScope) -> Self {
        Self { scope, ..self }
    }

    /// Sets the description, unless `text` is empty. A comment begins with a blank, which is dropped.
    pub(crate) const fn with_doc(self, text: &'static str) -> Self {
        if text.is_empty() { self } else { Self { doc: text.trim_ascii(), ..self } }
    }

    /// The value can change while the broker runs.
    pub(crate) const fn dynamic(self) -> Self {
        Self { dynamic: true, ..self }
    }

    /// A value can be stored only for all brokers. Kafka cannot change such a key at run time, so AlterConfigs keeps it
    /// although it replaces all others: tools that use it send only the settings that they know.
    pub(crate) const fn only_for_all_brokers(self) -> Self {
        Self { is_only_for_all_brokers: true, ..self }
    }

    /// A value has an effect only if it is set at run time.
    pub(crate) const fn not_in_file(self) -> Self {
        Self { counts_in_file: false, ..self }
    }

    /// The key is a limit on connections that single listeners can have, too.
    pub(crate) const fn limit_of_listeners(self) -> Self {
        Self { is_limit_of_listeners: true, ..self }
    }

    /// The key can be set for one SASL mechanism of a listener.
    pub(crate) const fn per_mechanism(self) -> Self {
        Self { is_per_mechanism: true, ..self }
    }

    /// The key decides which records are deleted, or how durable records are. Of keys in several units, only the first says so.
    pub(crate) const fn safer(self, safer: Safer) -> Self {
        Self { safer: Some(safer), ..self }
    }

    /// The value is a list with this separator whose order does not matter.
    pub(crate) const fn unordered(self, separator: &'static str) -> Self {
        Self { set_separator: Some(separator), ..self }
    }

    /// The value is a text that is read in any case.
    pub(crate) const fn any_case(self) -> Self {
        Self { ignores_case: true, ..self }
    }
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
