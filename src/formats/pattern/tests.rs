use super::*;
use proptest::prelude::*;

#[test]
fn patterns_mean_what_they_mean_in_re2() {
    for (text, matched, unmatched) in [
        ("", "", "a"),
        ("a|ab", "ab", "b"),
        (r"^orders-\w{1,32}", "orders-eu_1", "orders-ü"),
        (r"\d\s", "1\t", "١\t"),
        (r"\s", "\x0c", "\x0b"),
        (r"\W\D", "ü١", "a1"),
        (r"a\bü", "aü", "a"),
        (r"\Qa.b\E.*", "a.b1", "axb"),
        (r"\Qa|b\E+", "a|bb", "a|ba|b"),
        (r"\\Q", r"\Q", ""),
        ("(?i)ORDERS-ü", "orders-Ü", "orders-u"),
        ("(a(?i)b)c", "aBc", "aBC"),
        ("(?i)[[:^lower:]]", "1", "A"),
        (r"\p{Lu}\pN\P{^Greek}", "Ü1α", "ü1α"),
        (r"[^\PL]", "ü", "1"),
        (r"[à-üá-â\x{100}]", "ö", "ý"),
        (r"\101\x42\0\<\_", "AB\0<_", "AB"),
        ("a{,2}b{01}{", "a{,2}b{01}{", "ab"),
        (r"[]\w-.]+", "]a-.", ","),
        ("[a&&b][[]", "&[", "c["),
        ("(?P<a>x)(?<b>y)(?U:z+?)", "xyzz", "xy"),
        (".(?s).", "ü\n", "\nü"),
        ("(?m)a$\n^b", "a\nb", "ab"),
    ] {
        let pattern = Pattern::new(text).unwrap_or_else(|error| panic!("{text}: {error}"));
        assert!(pattern.is_match(matched) && !pattern.is_match(unmatched), "{text}");
    }
}

#[test]
fn what_re2_refuses_is_refused() {
    let groups = ["(", "a)|(b", "(?P<n", "(?P<>a)", "(?=a)", "(?<!a)", "(?x)a", "(?i-)a"];
    let classes = ["[", "[]", "[b-a]", r"[a-\d]", "[[:a:]]", r"\p{Nothing}", r"\p{"];
    let others = ["*", "a**", "a|+", "a{2,1}", "a{1001}", "a{1001,}", "\\", r"\1", r"\C", r"\x4", r"\x{110000}"];
    for text in groups.into_iter().chain(classes).chain(others) {
        assert!(matches!(Pattern::new(text), Err(PatternError::Syntax { .. })), "{text}");
    }
    assert_eq!(Pattern::new("ab(c").unwrap_err().to_string(), "at byte 4: expected a closing )");
}

#[test]
fn each_limit_is_named() {
    for (text, expected) in [
        ("a".repeat(BYTES_MAX + 1), BYTES_MAX),
        ("(".repeat(DEPTH_MAX + 1), DEPTH_MAX),
        ("((((){1000}){1000}){1000}){1000}".to_owned(), STATES_MAX),
        ("(.*a.{999}){8}".to_owned(), STEPS_MAX),
        (r"\pL\pN\pP\pS\pZ".to_owned(), PROPERTIES_MAX),
    ] {
        assert!(
            matches!(Pattern::new(&text), Err(PatternError::TooLarge { limit, .. }) if limit == expected),
            "{text}"
        );
    }
}

#[test]
fn large_patterns_that_are_cheap_are_accepted() {
    let names: Vec<String> = (0..2_000).map(|n| format!("orders.{n:07}")).collect();
    assert!(Pattern::new(&format!("(dev|prod)-({})(-.*)?", names.join("|"))).unwrap().is_match("dev-orders.0001999"));
    // Folding the case of each character of these classes would take minutes.
    let folded = Pattern::new(&format!("(?i){}", r"[\s\S]".repeat(4_000))).unwrap();
    assert!(folded.is_match(&"a".repeat(4_000)));
}

#[test]
fn no_text_takes_much_more_than_the_limit() {
    let pattern = Pattern::new("((.*){1000}){2}(.*){500}x").unwrap();
    let mut matcher = pattern.matcher();
    assert_eq!(matcher.matches(&"a".repeat(NAME_LEN_MAX)), Ok(false));
    assert!((STEPS_MAX * 9 / 10..=STEPS_MAX).contains(&matcher.steps()), "{}", matcher.steps());
    assert!(matcher.matches(&"a".repeat(BYTES_MAX)).is_err());
    assert!(matcher.steps() <= 2 * STEPS_MAX + STATES_MAX);
    assert_eq!(matcher.matches("x"), Ok(true));
}

#[test]
fn stored_patterns_of_the_last_release_keep_their_meaning() {
    for (text, matched, unmatched) in [
        ("(?x) a # a comment", "a", "ab"),
        ("[a-z&&[^x]]+", "ab", "ax"),
        (r"[\w--\d]", "a", "1"),
        (r"\Q.\E**a{1001}|b", "b", "a"),
        (r"\p{Script=Greek}", "α", "a"),
        ("[[]", "[", "a"),
    ] {
        let pattern = Pattern::stored(text).unwrap_or_else(|error| panic!("{text}: {error}"));
        assert!(pattern.is_match(matched) && !pattern.is_match(unmatched), "{text}");
    }
    assert!(Pattern::stored("a)|(b").is_err());
}

/// Patterns that mean the same in the crate `regex`, for ASCII texts.
fn common_pattern() -> impl Strategy<Value = String> {
    let atoms =
        vec!["a", "b", "B", "-", ".", "", "^", "$", r"\b", r"\B", r"\w", r"\S", "[^a]", "[A-a]", "[[:upper:]-]"];
    prop::sample::select(atoms).prop_map(str::to_owned).prop_recursive(4, 24, 3, |inner| {
        let operator = prop::sample::select(vec!["", "*", "+", "?", "*?", "{0}", "{2}", "{2,}", "{0,2}", "{1,3}"]);
        let group = (prop::sample::select(vec!["", "?i:", "?ms:", "?-i:"]), inner.clone(), operator);
        prop_oneof![
            prop::collection::vec(inner.clone(), 2..4).prop_map(|parts| parts.concat()),
            prop::collection::vec(inner, 2..4).prop_map(|parts| parts.join("|")),
            group.prop_map(|(flags, inner, operator)| format!("({flags}{inner}){operator}")),
        ]
    })
}

proptest! {
    #[test]
    fn matches_are_those_of_the_crate_regex(text in common_pattern(), names in prop::collection::vec("[abB\n-]{0,4}", 40)) {
        let expected = regex::bytes::RegexBuilder::new(&format!(r"\A(?:{text})\z")).unicode(false).build().unwrap();
        let pattern = Pattern::new(&text).unwrap();
        let mut matcher = pattern.matcher();
        for name in names {
            prop_assert_eq!(matcher.matches(&name), Ok(expected.is_match(name.as_bytes())), "{:?}", name);
        }
    }

    #[test]
    fn any_text_is_compiled_or_refused(text in r"[\[\](){}|*+?^$.,:<>\\a-cipxPQE0-8ü\n-]{0,16}") {
        fuzz(text.as_bytes());
    }
}
