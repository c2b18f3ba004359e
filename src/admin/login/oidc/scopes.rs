//! Which scopes the identity provider has granted. No I/O.
//!
//! The request for them passes through the browser, whose user can remove a scope, and with it a claim that would deny
//! something. Providers report the result in different ways. For the request `openid profile email`:
//!
//! | `scope` in the token response | as by | `email` is |
//! | --- | --- | --- |
//! | `openid profile email` | Keycloak, Okta | confirmed |
//! | `openid https://www.googleapis.com/auth/userinfo.email …` | Google | renamed |
//! | none, which RFC 6749 allows if the request was granted in full | Dex | unstated |
//! | `api://kafka/read`, the scopes of the access token's API only | Microsoft Entra ID | unstated |
//! | `openid profile` | any, after an edit | withheld |

/// The scopes of OpenID Connect for the user's name and address.
const IDENTITY: [&str; 2] = ["profile", "email"];
/// What Google puts before their names.
const GOOGLE: &str = "https://www.googleapis.com/auth/userinfo.";
/// They release no claim that could be missing, and providers often do not list them.
const WITHOUT_CLAIMS: [&str; 2] = ["openid", "offline_access"];

/// What is known about a scope that the console has asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Grant {
    Confirmed,
    /// The provider lists a scope whose name ends with the same word.
    Renamed,
    Unstated,
    Withheld,
}

/// The scopes that a provider lists.
#[derive(Debug)]
pub(super) struct Granted<'a>(Vec<&'a str>);

/// Returns `email` for `https://www.googleapis.com/auth/userinfo.email`.
fn last_word(scope: &str) -> &str {
    scope.rsplit(['/', '.', ':']).next().unwrap_or(scope)
}

fn is_renamed(wanted: &str, granted: &str) -> bool {
    granted.strip_prefix(GOOGLE) == Some(wanted)
        || wanted.rsplit_once('/').is_some_and(|(_, name)| name.eq_ignore_ascii_case(granted))
}

impl<'a> Granted<'a> {
    pub(super) fn new(scope: Option<&'a str>) -> Self {
        Self(scope.unwrap_or_default().split(' ').collect())
    }

    /// Returns a scope that is not confirmed, if the console asks for several of the provider's own. Each of those may release a
    /// part of the groups, so that a claim does not prove that none is missing.
    pub(super) fn unstated_part<'w>(&self, wanted: &'w str) -> Option<&'w str> {
        let is_own = |scope: &&str| !IDENTITY.contains(scope) && !WITHOUT_CLAIMS.contains(scope);
        let own: Vec<&str> = wanted.split(' ').filter(is_own).collect();
        own.iter().copied().find(|scope| own.len() > 1 && self.of(scope) == Grant::Unstated)
    }

    pub(super) fn of(&self, wanted: &str) -> Grant {
        let has_word = |word: &str| self.0.iter().any(|granted| last_word(granted).eq_ignore_ascii_case(word));
        if self.0.contains(&wanted) || WITHOUT_CLAIMS.contains(&wanted) {
            Grant::Confirmed
        } else if has_word(last_word(wanted)) {
            Grant::Renamed
        } else if has_word("openid") || IDENTITY.into_iter().any(has_word) {
            Grant::Withheld
        } else {
            Grant::Unstated
        }
    }

    /// Returns one of the scopes in `wanted` whose claims could be missing.
    ///
    /// Providers leave out the API before a scope, and Google renames the standard ones. Any other similar name proves nothing:
    /// it may be another scope of the request, and a provider may repeat scopes that it does not know.
    pub(super) fn in_doubt<'w>(&self, wanted: &'w str) -> Option<&'w str> {
        wanted.split(' ').find(|scope| match self.of(scope) {
            Grant::Confirmed => false,
            Grant::Renamed => !self.0.iter().any(|granted| is_renamed(scope, granted)),
            Grant::Unstated | Grant::Withheld => true,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_of_several_scopes_for_groups_may_have_been_removed() {
        for (wanted, scope, expected) in [
            ("openid profile email groups", None, None),
            ("openid email teams projects", None, Some("teams")),
            ("openid email teams projects", Some("teams"), Some("projects")),
            ("openid email teams projects", Some("teams projects"), None),
        ] {
            assert_eq!(Granted::new(scope).unstated_part(wanted), expected, "{wanted}: {scope:?}");
        }
    }

    #[test]
    fn scopes_are_read_as_providers_report_them() {
        let google = "openid https://www.googleapis.com/auth/userinfo.email";
        for (wanted, scope, email, in_doubt) in [
            ("openid email", Some("email more openid"), Grant::Confirmed, None),
            ("openid email offline_access", Some("email"), Grant::Confirmed, None),
            ("openid email", Some(google), Grant::Renamed, None),
            ("openid email api://kafka/read", Some("openid email Read"), Grant::Confirmed, None),
            ("openid email groups", Some("openid email my/groups"), Grant::Confirmed, Some("groups")),
            ("email groups:read topics:read", Some("email topics:read"), Grant::Confirmed, Some("groups:read")),
            ("openid email", None, Grant::Unstated, Some("email")),
            ("openid email", Some(""), Grant::Unstated, Some("email")),
            ("openid", None, Grant::Unstated, None),
            ("openid email api://kafka/read", Some("api://kafka/read"), Grant::Unstated, Some("email")),
            ("openid email", Some("openid emails"), Grant::Withheld, Some("email")),
            ("openid profile email", Some("profile"), Grant::Withheld, Some("email")),
        ] {
            let granted = Granted::new(scope);
            assert_eq!((granted.of("email"), granted.in_doubt(wanted)), (email, in_doubt), "{wanted}: {scope:?}");
        }
    }
}
