//! Names of subjects. Other registries have contexts: `:.prices:orders` is the subject `orders` of the context `prices`.
//! This one has only the default context, so that `:.:orders` is `orders`.

use super::schema::RestError;

/// The name by which settings for all subjects are kept.
pub(super) const ALL: &str = "";

const LENGTH_MAX: usize = 1024;

/// Names that other registries use for something else.
const RESERVED: [&str; 2] = ["__GLOBAL", "__EMPTY"];

/// Returns the name without the default context.
pub(super) fn plain(name: &str) -> &str {
    name.strip_prefix(":.:").unwrap_or(name)
}

/// Returns true for a subject in a context that this registry does not have.
pub(super) fn is_in_context(name: &str) -> bool {
    name.starts_with(":.")
}

/// Checks a name that may be new.
pub(super) fn check(name: &str) -> Result<(), RestError> {
    let why = if is_in_context(name) {
        "this registry does not support contexts".to_owned()
    } else if name.is_empty() || RESERVED.contains(&name) {
        "the name is reserved".to_owned()
    } else if name.len() > LENGTH_MAX {
        format!("it has {} bytes; the limit is {LENGTH_MAX}", name.len())
    } else if name.chars().any(char::is_control) {
        "it has control characters".to_owned()
    } else {
        return Ok(());
    };
    Err(RestError::new(42208, format!("The specified subject '{name}' is not valid: {why}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_others_could_not_read_are_refused() {
        assert_eq!([":.:a", "a", ":.b:a", ":.:"].map(plain), ["a", "a", ":.b:a", ""]);
        let is_valid = |name: &str| check(name).is_ok();
        assert!(["a-value", "com.example.A", "a b/c", "ä"].into_iter().all(is_valid));
        let long = "a".repeat(LENGTH_MAX + 1);
        for name in ["", "__GLOBAL", ":.b:a", "a\nb", &long] {
            assert!(check(name).is_err_and(|error| error.code == 42208), "{name}");
        }
    }
}
