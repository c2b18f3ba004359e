//! Which scopes the identity provider has granted. No I/O.
//!
//! The request for them passes through the browser, whose user can remove a scope, and with it a claim that would deny
//! something. Providers report the result in different ways. For the request `openid profile email`:
//!
//! | `scope` in the token response | as by | `email` is |
//! | --- | --- | --- |
//! | `openid profile email` | Keycloak, Okta | confirmed |
//! | `openid https://www.googleapis.com/auth/userinfo.email …` | Google | confirmed |
//! | none, which RFC 6749 allows if the request was granted in full | Dex | unconfirmed |
//! | `api://kafka/read`, the scopes of the access token's API only | Microsoft Entra ID | unconfirmed |
//! | `openid profile` | any, after an edit | unconfirmed |

/// What Google puts before the names of `profile` and `email`.
const GOOGLE: &str = "https://www.googleapis.com/auth/userinfo.";
/// They release no claim that could be missing, and providers often do not list them.
const WITHOUT_CLAIMS: [&str; 2] = ["openid", "offline_access"];

/// Providers leave out the API before a scope, and Google renames the standard ones. Any other similar name proves nothing: it may
/// be another scope of the request, and a provider may repeat scopes that it does not know.
fn confirms(granted: &str, wanted: &str) -> bool {
    granted == wanted
        || granted.strip_prefix(GOOGLE) == Some(wanted)
        || wanted.rsplit_once('/').is_some_and(|(_, name)| name.eq_ignore_ascii_case(granted))
}

/// Returns one of the scopes in `wanted` whose claims could be missing, given those that the provider lists.
pub(super) fn unconfirmed<'w>(wanted: &'w str, granted: &str) -> Option<&'w str> {
    wanted
        .split(' ')
        .find(|scope| !WITHOUT_CLAIMS.contains(scope) && !granted.split(' ').any(|one| confirms(one, scope)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scopes_are_read_as_providers_report_them() {
        for (wanted, granted, expected) in [
            ("openid email", "email more openid", None),
            ("openid email offline_access", "email", None),
            ("openid email", "openid https://www.googleapis.com/auth/userinfo.email", None),
            ("openid email api://kafka/read", "openid email Read", None),
            ("openid email groups", "openid email my/groups", Some("groups")),
            ("email groups:read topics:read", "email topics:read", Some("groups:read")),
            ("openid email", "", Some("email")),
            ("openid", "", None),
            ("openid email api://kafka/read", "api://kafka/read", Some("email")),
            ("openid email", "openid emails", Some("email")),
            ("openid profile email", "profile", Some("email")),
        ] {
            assert_eq!(unconfirmed(wanted, granted), expected, "{wanted}: {granted}");
        }
    }
}
