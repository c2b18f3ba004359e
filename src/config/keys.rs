//! Every setting, once: a row has its name, type, default, rule, scope and description, and yields a typed [`Key`].
//!
//! The keys of brokers are here, and those of topics in [`topic`]. The comment above a row is the description in
//! DescribeConfigs and in `configuration.md`, both of which list the keys in the order of the rows.
//!
//! [`Key`]: crate::Key

#![allow(rustdoc::bare_urls, reason = "descriptions are plain text, and their URLs are examples")]

use crate::key_definition::{Definition, Rule};

/// The Rust type of the values of a `Kind`. Anything after the kind says that the key has a default.
macro_rules! value_type {
    ($kind:ident) => { Option<value_type!($kind, default)> };
    (Boolean, $($default:tt)+) => { bool };
    (Short, $($default:tt)+) => { i64 };
    (Int, $($default:tt)+) => { i64 };
    (Long, $($default:tt)+) => { i64 };
    (Double, $($default:tt)+) => { f64 };
    (String, $($default:tt)+) => { String };
    (Password, $($default:tt)+) => { String };
    (List, $($default:tt)+) => { Vec<String> };
}

macro_rules! optional {
    () => {
        None
    };
    ($value:expr) => {
        Some($value)
    };
}

/// Defines keys of brokers, and a table of them.
///
/// A row is `KEY("name"): Kind = "default", Rule, KeyScope, more…;`. The default may be left out, and `more` are methods
/// of [`Definition`], such as `dynamic`.
macro_rules! broker_keys {
    (
        table $table:ident;
        $(
            $(#[doc = $text:literal])+
            $key:ident($name:expr): $kind:ident $(= $default:expr)?, $rule:expr, $scope:ident
            $(, $more:ident $(($argument:expr))?)*;
        )+
    ) => {
        $(
            $(#[doc = $text])+
            pub const $key: $crate::Key<value_type!($kind $(, $default)?)> = $crate::Key {
                name: $name,
                definition: &$crate::Definition::new($name, $crate::Kind::$kind)
                    $(.with_default($default))?
                    .with_rule($rule)
                    .with_scope($crate::KeyScope::$scope)
                    .with_doc(concat!($($text),+))
                    $(.$more($($argument)?))*,
                value: std::marker::PhantomData,
            };
        )+
        pub(crate) const $table: &[$crate::Definition] = &[$(*$key.definition),+];
    };
}

/// Defines the keys of topics, and a table of them.
///
/// A row is `KEY("name"): Kind from BROKER_KEY or OTHER_UNIT * FACTOR = "default", Rule;`, of which all after the kind
/// may be left out. The first key of brokers also gives the default, rule and description that the row lacks.
macro_rules! topic_keys {
    (
        table $table:ident;
        $(
            $(#[doc = $text:literal])*
            $key:ident($name:literal): $kind:ident $(from $broker:ident $(or $other:ident * $factor:ident)*)?
            $(= $default:expr)? $(, $rule:expr)?;
        )+
    ) => {
        $(
            #[doc = concat!("The topic setting `", $name, "`.")]
            pub const $key: $crate::Key<value_type!($kind, default), $crate::TopicDefinition> = $crate::Key {
                name: $name,
                definition: &$crate::TopicDefinition {
                    key: $crate::Definition::new($name, $crate::Kind::$kind)
                        $(.like($crate::keys::$broker.definition))?
                        $(.with_default($default))?
                        $(.with_rule($rule))?
                        .with_doc(concat!($($text),*))
                        .dynamic(),
                    synonyms: &[$(($crate::keys::$broker.name, 1) $(, ($crate::keys::$other.name, $factor))*)?],
                },
                value: std::marker::PhantomData,
            };
        )+
        /// All keys of a topic, in the order of the documentation.
        pub const $table: &[$crate::TopicDefinition] = &[$(*$key.definition),+];
    };
}

/// Defines the keys of groups, and a table of them.
///
/// A row is `KEY("name"): Kind from BROKER_KEY min BROKER_KEY max BROKER_KEY = "default", Rule;`, and is completed as
/// that of a topic is.
macro_rules! group_keys {
    (
        table $table:ident;
        $(
            $(#[doc = $text:literal])*
            $key:ident($name:literal): $kind:ident $(from $broker:ident)? $(min $min:ident)? $(max $max:ident)?
            $(= $default:expr)? $(, $rule:expr)?;
        )+
    ) => {
        $(
            pub(crate) const $key: $crate::typed_key::GroupKey<value_type!($kind $(, $broker)? $(, $default)?)> =
                $crate::Key {
                    name: $name,
                    definition: &$crate::typed_key::GroupDefinition {
                        key: $crate::Definition::new($name, $crate::Kind::$kind)
                            $(.like($crate::keys::$broker.definition))?
                            $(.with_default($default))?
                            $(.with_rule($rule))?
                            .with_doc(concat!($($text),*))
                            .dynamic(),
                        inherited: optional!($($crate::keys::$broker.definition)?),
                        min: optional!($($crate::keys::$min)?),
                        max: optional!($($crate::keys::$max)?),
                    },
                    value: std::marker::PhantomData,
                };
        )+
        pub(crate) const $table: &[$crate::typed_key::GroupDefinition] = &[$(*$key.definition),+];
    };
}

mod features;
mod general;
pub(crate) mod group;
mod http;
mod security;
mod share_and_streams;
pub mod topic;

pub use self::features::*;
pub use self::general::*;
pub use self::http::*;
pub use self::security::*;
pub use self::share_and_streams::*;

const INT_MAX: &str = "2147483647";
const LONG_MAX: &str = "9223372036854775807";
const ON_OFF: Rule = Rule::OneOf(&["on", "off"]);

/// The tables that make up [`BROKER_KEYS`].
const TABLES: &[&[Definition]] = &[
    GENERAL_KEYS,
    HTTP_KEYS,
    BALANCE_KEYS,
    MEMBERSHIP_KEYS,
    DELIVERY_KEYS,
    SECURITY_KEYS,
    OAUTH_KEYS,
    TELEMETRY_KEYS,
    TOKEN_KEYS,
    ENCRYPTION_KEYS,
    QUOTA_KEYS,
    ACL_KEYS,
    AUDIT_KEYS,
    RACK_KEYS,
    TRASH_KEYS,
    TIERING_KEYS,
    BACKUP_KEYS,
    MIRROR_KEYS,
    FOUNDING_KEYS,
];

/// All keys of a broker, in the order of the documentation.
pub const BROKER_KEYS: &[Definition] = &joined();

const COUNT: usize = {
    let (mut count, mut table) = (0, 0);
    while table < TABLES.len() {
        count += TABLES[table].len();
        table += 1;
    }
    count
};

/// Puts the tables together.
const fn joined() -> [Definition; COUNT] {
    let mut all = [GENERAL_KEYS[0]; COUNT];
    let (mut at, mut table) = (0, 0);
    while table < TABLES.len() {
        let mut row = 0;
        while row < TABLES[table].len() {
            all[at] = TABLES[table][row];
            at += 1;
            row += 1;
        }
        table += 1;
    }
    all
}
