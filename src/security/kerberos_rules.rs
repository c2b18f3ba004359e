//! `sasl.kerberos.principal.to.local.rules`: how the principal of a client at the Kerberos server becomes the name of a
//! user.
//!
//! ```text
//! RULE:[2:$1@$0](.*@EXAMPLE\.ORG)s/@.*//L,DEFAULT
//! HDFS/one.example.org@EXAMPLE.ORG ─▶ hdfs      two components: $1 is the first one, and $0 the realm
//! alice@EXAMPLE.ORG                ─▶ alice     if that is the default realm of the machine
//! ```
//!
//! The first rule counts that is for this number of components, and whose pattern in brackets matches everything that
//! its format makes. Patterns and replacements are those of Java, except that there is no look-around and no
//! back-reference in patterns.

use super::java_regex::{Case, MissingGroup, Pattern, Replacement};
use super::settings::SettingError;
use coreline_formats::{Error, failure};

const KEY: &str = "sasl.kerberos.principal.to.local.rules";
const FORM: &str =
    "expected DEFAULT or RULE:[n:string](regexp)s/pattern/replacement/g, optionally followed by /L or /U";

/// See the [module](self).
#[derive(Debug)]
pub struct KerberosRules {
    rules: Vec<Rule>,
    /// The realm for which `DEFAULT` is; empty if there is none.
    default_realm: String,
}

#[derive(Debug)]
enum Rule {
    /// `DEFAULT`: the first component is the name.
    Default,
    /// Any other rule.
    Made(Box<MadeName>),
}

/// A rule of the form `RULE:[n:string](regexp)s/pattern/replacement/g`.
#[derive(Debug)]
struct MadeName {
    /// How many components a principal has that the rule is for.
    components: usize,
    format: Vec<Part>,
    /// What the result of the format must match.
    condition: Option<Pattern>,
    substitution: Option<(Pattern, Replacement)>,
    /// How many matches are replaced.
    replaced_max: usize,
    case: Case,
}

/// A part of a format.
#[derive(Debug)]
enum Part {
    Text(String),
    /// The realm, which is 0, or a component.
    Component(usize),
}

impl KerberosRules {
    /// Reads the rules, which commas separate. `default_realm` is that of the machine.
    ///
    /// # Errors
    /// Tells which rule is wrong, and what was expected.
    pub fn parse(text: &str, default_realm: &str) -> Result<Self, SettingError> {
        let rules = text.split(',').map(str::trim).filter(|rule| !rule.is_empty()).enumerate().map(|(before, rule)| {
            Rule::parse(rule).map_err(|what| SettingError::new(KEY, format!("rule {}: {what}", before + 1)))
        });
        Ok(Self { rules: rules.collect::<Result<_, _>>()?, default_realm: default_realm.to_owned() })
    }

    /// Returns the name of the user with this principal, such as `alice@EXAMPLE.ORG`.
    ///
    /// # Errors
    /// Says why there is none.
    pub fn user(&self, principal: &str) -> Result<String, Error> {
        // As in Kafka, a principal without a realm is a name already.
        let Some((name, realm)) = principal.split_once('@') else { return Ok(principal.to_owned()) };
        let parts: Vec<&str> = std::iter::once(realm).chain(name.split('/')).collect();
        if parts.len() > 3 || realm.contains(['/', '@']) {
            return Err("the principal has more than two components or one realm".into());
        }
        match self.rules.iter().find_map(|rule| rule.apply(&parts, &self.default_realm)) {
            Some(user) if user.contains(['/', '@']) => {
                Err(failure!("{KEY} maps it to {user:?}, which contains / or @"))
            }
            Some(user) => Ok(user),
            None => Err(failure!("no rule of {KEY} applies")),
        }
    }
}

impl Rule {
    fn parse(text: &str) -> Result<Self, &'static str> {
        if text == "DEFAULT" {
            return Ok(Self::Default);
        }
        let (components, rest) = text.strip_prefix("RULE:[").and_then(|rest| rest.split_once(':')).ok_or(FORM)?;
        let (format, mut rest) = rest.split_once(']').ok_or(FORM)?;
        let components = components.parse::<usize>().map_err(|_| FORM)?;
        let format = parse_format(format, components);
        let format = format.ok_or("expected a $ only before 0 for the realm, or the number of a component")?;
        let (mut condition, mut substitution, mut replaced_max) = (None, None, 1);
        if let Some((pattern, after)) = rest.strip_prefix('(').and_then(|rest| rest.split_once(')')) {
            condition = Some(Pattern::new(pattern)?);
            rest = after;
        }
        if let Some((from, after)) = rest.strip_prefix("s/").and_then(|rest| rest.split_once('/'))
            && let Some((to, after)) = after.split_once('/')
        {
            let pattern = Pattern::new(from)?;
            let replacement = Replacement::parse(to, &pattern, MissingGroup::Refused)?;
            substitution = Some((pattern, replacement));
            rest = after;
            if let Some(after) = rest.strip_prefix('g') {
                replaced_max = usize::MAX;
                rest = after;
            }
        }
        let case = match rest.strip_prefix('/').unwrap_or(rest) {
            "" => Case::Kept,
            "L" => Case::Lower,
            "U" => Case::Upper,
            _ => return Err(FORM),
        };
        Ok(Self::Made(Box::new(MadeName { components, format, condition, substitution, replaced_max, case })))
    }

    /// Returns the name that the rule makes of the realm and the components of a principal; `None` if it is for others.
    fn apply(&self, parts: &[&str], default_realm: &str) -> Option<String> {
        match self {
            Self::Default => (parts[0] == default_realm).then(|| parts[1].to_owned()),
            Self::Made(rule) => rule.apply(parts),
        }
    }
}

impl MadeName {
    fn apply(&self, parts: &[&str]) -> Option<String> {
        if parts.len() != self.components + 1 {
            return None;
        }
        let pieces = self.format.iter().map(|part| match part {
            Part::Text(text) => text.as_str(),
            Part::Component(number) => parts[*number],
        });
        let name: String = pieces.collect();
        if self.condition.as_ref().is_some_and(|condition| !condition.matches(&name)) {
            return None;
        }
        let name = match &self.substitution {
            Some((pattern, replacement)) => replacement.replace(pattern, &name, self.replaced_max),
            None => name,
        };
        Some(self.case.apply(name))
    }
}

/// Reads a format; `None` if a `$` precedes anything but the number of a component.
fn parse_format(text: &str, components: usize) -> Option<Vec<Part>> {
    let mut pieces = text.split('$');
    let mut parts = vec![Part::Text(pieces.next()?.to_owned())];
    for piece in pieces {
        let digits = piece.bytes().take_while(u8::is_ascii_digit).count();
        let number = piece[..digits].parse::<usize>().ok().filter(|number| *number <= components)?;
        parts.extend([Part::Component(number), Part::Text(piece[digits..].to_owned())]);
    }
    Some(parts)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn rules(text: &str) -> KerberosRules {
        KerberosRules::parse(text, "REALM.COM").unwrap_or_else(|error| panic!("{text}: {error}"))
    }

    /// The rules and names are those of Kafka's own tests.
    #[test]
    fn the_first_rule_that_fits_counts() {
        let plain = r"RULE:[1:$1](App\..*)s/App\.(.*)/$1/g,RULE:[2:$1](App\..*)s/App\.(.*)/$1/g,DEFAULT";
        let cased = |case: &str| {
            format!(
                r"RULE:[1:$1]/{case}, RULE:[2:$1](Test.*)s/ABC///{case}, RULE:[2:$1](ABC.*)s/ABC/XYZ/g/{case},
                  RULE:[2:$1](App\..*)s/App\.(.*)/$1/g/{case}, RULE:[2:$1]/{case}, DEFAULT"
            )
        };
        let (lower, upper) = (cased("L"), cased("U"));
        let table = [
            (plain, "App.service-name/example.com@REALM.COM", "service-name"),
            (plain, "App.service-name@REALM.COM", "service-name"),
            (plain, "user/host@REALM.COM", "user"),
            (lower.as_str(), "User@REALM.COM", "user"),
            (lower.as_str(), "TestABC/host@FOO.COM", "test"),
            (lower.as_str(), "ABC_User_ABC/host@FOO.COM", "xyz_user_xyz"),
            (lower.as_str(), "App.SERVICE-name/example.com@REALM.COM", "service-name"),
            (lower.as_str(), "User/root@REALM.COM", "user"),
            (upper.as_str(), "User@REALM.COM", "USER"),
            (upper.as_str(), "TestABC/host@FOO.COM", "TEST"),
            (upper.as_str(), "ABC_User_ABC/host@FOO.COM", "XYZ_USER_XYZ"),
            (upper.as_str(), "App.SERVICE-name/example.com@REALM.COM", "SERVICE-NAME"),
            (upper.as_str(), "User/root@REALM.COM", "USER"),
            (r"RULE:[2:$1@$0](.*@FOO\.COM)s/@.*//L,DEFAULT", "HDFS/one@FOO.COM", "hdfs"),
            ("RULE:[2:$2-$1;](a-.*)s/-/+/,DEFAULT", "-/a@FOO.COM", "a+-;"),
            ("DEFAULT", "alice", "alice"),
        ];
        for (text, principal, user) in table {
            assert_eq!(rules(text).user(principal).as_deref(), Ok(user), "{text}: {principal}");
        }
    }

    #[test]
    fn a_principal_that_is_no_user_is_refused_with_the_reason() {
        let table = [
            ("DEFAULT", "alice@FOO.COM", "no rule of"),
            ("RULE:[1:$1]", "alice/host@REALM.COM", "no rule of"),
            ("RULE:[1:$1](b.*),RULE:[1:$1@$0]", "alice@REALM.COM", "maps it to \"alice@REALM.COM\""),
            ("RULE:[2:$1/$2]/L,DEFAULT", "Alice/host@REALM.COM", "maps it to \"alice/host\""),
            ("DEFAULT", "a/b/c@REALM.COM", "more than two components"),
            // The library writes a sign within a component this way.
            ("DEFAULT", r"alice\@REALM.COM@FOO.COM", "or one realm"),
            ("", "alice@REALM.COM", "no rule of"),
        ];
        for (text, principal, expected) in table {
            let error = rules(text).user(principal).expect_err(principal);
            assert!(error.message().contains(expected), "{text}: {principal}: {error}");
        }
        let nowhere = KerberosRules::parse("DEFAULT", "").expect("valid");
        assert!(nowhere.user("alice@REALM.COM").is_err(), "the machine has no default realm");
    }

    #[test]
    fn wrong_rules_are_named() {
        for wrong in [
            "default",
            "DEFAUL",
            "DEFAULT/L",
            "DEFAULT/g",
            "rule:[1:$1]",
            "RULE:[1:$1]/L/U",
            "RULE:[1:$1]/U/L",
            "RULE:[1:$1]/LU",
            "RULE:[1:$1/L",
            "RULE:[1:$1]/l",
            "RULE:[2:$1](ABC.*)s/ABC/XYZ/L/g",
            "RULE:[:$1]",
            "RULE:[1:$2]",
            "RULE:[1:$]",
            "RULE:[1:$1](a",
            "RULE:[1:$1]([a)",
            "RULE:[1:$1]s/(a)/$2/",
            "RULE:[1:$1]s/a/b",
        ] {
            let error = KerberosRules::parse(&format!("DEFAULT, ,{wrong}"), "").expect_err(wrong).to_string();
            let start = "sasl.kerberos.principal.to.local.rules: rule 2: expected ";
            assert!(error.starts_with(start), "{wrong}: {error}");
        }
    }

    proptest! {
        #[test]
        fn any_text_is_a_list_of_rules_or_an_error(
            text in "(DEFAULT|RULE:\\[[0-3]:|[$012a\\]()/sgLU,\\\\ ]){0,12}",
            principal in "[a1/@\\\\]{0,8}",
        ) {
            if let Ok(rules) = KerberosRules::parse(&text, "a") {
                let user = rules.user(&principal);
                prop_assert!(!principal.contains('@') || user.is_err() || !user.unwrap_or_default().contains('@'));
            }
        }
    }
}
