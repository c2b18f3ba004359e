//! Tests of all formats through [`Parsed`].

mod as_printed;
mod records;
mod verdicts;

use super::{Parsed, Referenced};
use crate::SchemaType;

fn parse(kind: SchemaType, text: &str, references: &[(&str, &str)]) -> Parsed {
    let references =
        references.iter().map(|(name, text)| Referenced { name: (*name).to_owned(), text: (*text).into() });
    let parsed = Parsed::parse(kind, text, &references.collect::<Vec<_>>());
    parsed.unwrap_or_else(|why| panic!("{text}: {why}"))
}
