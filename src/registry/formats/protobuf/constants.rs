//! Constants in `.proto` files: the defaults of fields, and the values of options.

use super::features::OPEN_ENUM;
use super::lexer::{Lexer, TokenKind, quoted};
use super::model::{Kind, Pool, Problem, Scalar, problem};
use super::record::Datum;

/// Reads a value of a scalar type or an enum. The text format, which applies within braces, has more spellings.
pub(super) fn read(lexer: &mut Lexer<'_>, pool: &Pool, kind: Kind) -> Result<Datum<'static>, Problem> {
    if let Kind::Enum(id) = kind {
        let values = &pool[id];
        let expected = || format!("a value of the enum {}", values.header.full_name);
        if let Some(value) = values.value_named(lexer.token) {
            return lexer.advance().map(|_| Datum::Signed(value.number.into()));
        }
        if !lexer.is_in_text_format || lexer.kind == TokenKind::Identifier {
            return lexer.unexpected(&expected());
        }
        let number = lexer.integer(i32::MIN.into(), i32::MAX.into())? as i64;
        if values.value(number).is_none() && !values.header.features.has(OPEN_ENUM) {
            return problem(lexer.at(), format!("expected {}, got {number}", expected()));
        }
        return Ok(Datum::Signed(number));
    }
    Ok(match Datum::zero(kind) {
        Datum::Bytes(_) => Datum::Bytes(lexer.bytes()?.into()),
        Datum::Bool(_) => Datum::Bool(boolean(lexer)?),
        Datum::Float(_) => Datum::Float(float(lexer)? as f32),
        Datum::Double(_) => Datum::Double(float(lexer)?),
        Datum::Signed(_) | Datum::Unsigned(_) => {
            let (min, max) = Datum::range(kind);
            Datum::integer(kind, lexer.integer(min, max)?)
        }
    })
}

fn boolean(lexer: &mut Lexer<'_>) -> Result<bool, Problem> {
    let value = match (lexer.token, lexer.is_in_text_format) {
        ("true", _) | ("True" | "t", true) => true,
        ("false", _) | ("False" | "f", true) => false,
        (_, true) if lexer.kind == TokenKind::Integer => return lexer.integer(0, 1).map(|value| value == 1),
        _ => return lexer.unexpected("`true` or `false`"),
    };
    lexer.advance().map(|_| value)
}

fn float(lexer: &mut Lexer<'_>) -> Result<f64, Problem> {
    let is_negative = lexer.eat("-")?;
    let token = lexer.token;
    let value = match lexer.kind {
        // Hexadecimal and octal.
        TokenKind::Integer if token.len() > 1 && token.starts_with('0') => {
            lexer.unsigned().filter(|_| !lexer.is_in_text_format).map(|value| value as f64)
        }
        TokenKind::Integer | TokenKind::Float => token.parse().ok(),
        TokenKind::Identifier if lexer.is_in_text_format || matches!(token, "inf" | "nan") => token.parse().ok(),
        _ => None,
    };
    let Some(value): Option<f64> = value else { return lexer.unexpected("a number") };
    lexer.advance().map(|_| if is_negative && !value.is_nan() { -value } else { value })
}

/// The inverse of [`read`].
pub(super) fn write(datum: &Datum<'_>, pool: &Pool, kind: Kind) -> String {
    let number = |text: String| text.strip_suffix(".0").unwrap_or(&text).to_ascii_lowercase();
    match (datum, kind) {
        (Datum::Signed(value), Kind::Enum(id)) => {
            pool[id].value(*value).map_or_else(|| value.to_string(), |value| value.name.to_string())
        }
        (Datum::Signed(value), _) => value.to_string(),
        (Datum::Unsigned(value), _) => value.to_string(),
        (Datum::Float(value), _) => number(format!("{value:?}")),
        (Datum::Double(value), _) => number(format!("{value:?}")),
        (Datum::Bool(value), _) => value.to_string(),
        (Datum::Bytes(bytes), _) => quoted(bytes, kind == Kind::Scalar(Scalar::String)),
    }
}
