//! Reads the name and the groups of a user from what the identity provider has sent. No I/O.
//!
//! The groups are all that the ID token, the UserInfo endpoint and the access token name. The last is the only place where Keycloak
//! puts roles by default. They are [incomplete](Groups::incomplete) if there could be more: a scope is not confirmed, a source
//! cannot be used, or none has the claim.

use super::messages::{AccessClaims, Claims};
use super::scopes::unconfirmed;
use coreline_config::OidcSettings;
use coreline_formats::{Error, failure};
use coreline_security::Groups;
use coreline_security::roles::{CLAIM, GROUPS_MAX, Roles};
use serde_json::Value;

/// The longest name of a user: that of `sub` in the specification.
const NAME_BYTES_MAX: usize = 255;

/// What has come from the UserInfo endpoint.
#[derive(Debug)]
pub(super) enum UserInfo {
    /// The ID token is enough, or the provider has no such endpoint.
    NotAsked,
    Claims(Claims),
    /// With the reason, which the user may see. AD FS and Microsoft Entra ID refuse access tokens for other APIs.
    Refused(String),
}

/// A user who may log in.
#[derive(Debug)]
pub(super) struct User {
    /// The name in the principal.
    pub name: String,
    pub groups: Groups,
    /// What the operator must know about these groups.
    pub warning: Option<String>,
}

/// All that is known about a login with a valid ID token.
#[derive(Debug)]
pub(super) struct Evidence<'a> {
    pub settings: &'a OidcSettings,
    pub roles: &'a Roles,
    pub id_token: Claims,
    pub user_info: UserInfo,
    pub access_token: AccessClaims,
    /// The `scope` of the token response.
    pub scope: Option<String>,
}

impl Evidence<'_> {
    /// Returns the ID token and the UserInfo response.
    fn identity_claims(&self) -> impl Iterator<Item = &Claims> {
        let user_info = if let UserInfo::Claims(claims) = &self.user_info { Some(claims) } else { None };
        std::iter::once(&self.id_token).chain(user_info)
    }

    fn verified_access_token(&self) -> Option<&Claims> {
        if let AccessClaims::Verified(claims) = &self.access_token { Some(claims) } else { None }
    }

    fn claim(&self, name: &str) -> Option<&Value> {
        self.identity_claims().find_map(|claims| claims.get(name))
    }

    fn uses_groups(&self) -> bool {
        self.roles.are_enabled() && !self.roles.claim().is_empty()
    }

    fn lacks_verification(&self) -> bool {
        self.settings.user_claim == "email" && self.claim("email_verified").is_none()
    }

    /// Returns true if the ID token lacks a claim on which the name depends, or if there can be more groups.
    pub(super) fn needs_user_info(&self) -> bool {
        self.claim(&self.settings.user_claim).is_none() || self.lacks_verification() || self.uses_groups()
    }

    /// Returns what the audit log calls a user who is turned away: the name, even an invalid one, or else the subject.
    pub(super) fn claimed_name(&self) -> String {
        let name = [self.settings.user_claim.as_str(), "sub"].into_iter().find_map(|claim| self.claim(claim)?.as_str());
        format!("{}{}", self.settings.user_prefix, name.unwrap_or_default())
    }

    /// Returns the user, or what to tell one who is turned away.
    pub(super) fn user(&self) -> Result<User, Error> {
        let (groups, warning) = self.groups().map_err(|why| why.about("the user's groups cannot be read"))?;
        Ok(User { name: self.name()?, groups, warning })
    }

    fn refusal(&self) -> Option<String> {
        let UserInfo::Refused(why) = &self.user_info else { return None };
        Some(format!("the UserInfo endpoint cannot be used ({why})"))
    }

    fn name(&self) -> Result<String, Error> {
        let claim = &self.settings.user_claim;
        // Names that look alike in ACLs and logs must not be different users.
        let is_plain = |name: &&str| {
            (1..=NAME_BYTES_MAX).contains(&name.len()) && name.trim() == *name && !name.contains(char::is_control)
        };
        let Some(name) = self.claim(claim).and_then(Value::as_str).filter(is_plain) else {
            let refusal = self.refusal().map(|refusal| format!(", and {refusal}")).unwrap_or_default();
            return Err(failure!(
                "expected a name of at most {NAME_BYTES_MAX} bytes, without control characters or surrounding spaces, in \
                 the claim {claim}{refusal}: check coreline.http.oidc.user.claim and coreline.http.oidc.scopes"
            ));
        };
        // Some providers write this flag as a string.
        let is_true = |flag: &Value| flag.as_bool() == Some(true) || flag.as_str() == Some("true");
        let flag = self.claim("email_verified").or_else(|| self.verified_access_token()?.get("email_verified"));
        match flag.map(is_true) {
            Some(false) if claim == "email" => {
                Err("the identity provider has not verified the user's email address".into())
            }
            // The user may have asked the provider to leave it out.
            None if claim == "email" => {
                let refusal = self.refusal().map(|refusal| format!(", and {refusal}")).unwrap_or_default();
                Err(failure!(
                    "the identity provider has sent no claim email_verified{refusal}: check coreline.http.oidc.scopes, or \
                     choose another coreline.http.oidc.user.claim"
                ))
            }
            _ => Ok(format!("{}{name}", self.settings.user_prefix)),
        }
    }

    /// Returns the groups, and a warning.
    fn groups(&self) -> Result<(Groups, Option<String>), Error> {
        if !self.uses_groups() {
            return Ok((Groups::unknown(), None));
        }
        let mut sources =
            self.identity_claims().map(|claims| self.roles.groups_in(claims)).collect::<Result<Vec<_>, _>>()?;
        let mut doubt = self.unconfirmed_scope().or_else(|| self.refusal());
        match self.verified_access_token().map(|claims| self.roles.groups_in(claims)) {
            Some(Err(why)) => doubt = Some(format!("its access token cannot be read: {why}")),
            groups => sources.extend(groups.and_then(Result::ok)),
        }
        let claim = self.roles.claim();
        let groups = sources.iter().flat_map(Groups::names).collect::<Groups>().with_claim(Some(claim));
        if groups.names().len() > GROUPS_MAX {
            return Err(failure!("the user has {} groups; the limit is {GROUPS_MAX}", groups.names().len()));
        }
        let missing = sources.iter().all(Groups::are_unknown).then(|| format!("has sent no claim {claim}"));
        let Some(doubt) = doubt.or_else(|| self.foreign_groups(&groups)).or(missing) else { return Ok((groups, None)) };
        let warning = format!(
            "the denials of all groups apply to this session: the identity provider may not have named all groups in the \
             claim {claim} ({CLAIM}), and {doubt}"
        );
        Ok((groups.incomplete(), Some(warning)))
    }

    /// Describes a scope that the user may have removed. Some of the groups may come only with it.
    fn unconfirmed_scope(&self) -> Option<String> {
        // Amazon Cognito names the scopes only in the access token.
        let in_token = || self.verified_access_token()?.get("scope")?.as_str();
        let scope = unconfirmed(&self.settings.scope, self.scope.as_deref().or_else(in_token).unwrap_or_default())?;
        Some(format!("has not confirmed the scope {scope} of coreline.http.oidc.scopes"))
    }

    /// Describes an access token that proves nothing, but names other groups than those that are `known`.
    fn foreign_groups(&self, known: &Groups) -> Option<String> {
        let AccessClaims::Foreign(claims) = &self.access_token else { return None };
        let is_known = self.roles.groups_in(claims).is_ok_and(|groups| groups.names().all(|name| known.contains(name)));
        let why = "its access token has the claim, but not the signature, issuer and subject of the ID token";
        (!is_known).then(|| format!("{why}: have the provider add the claim to ID tokens"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_config::BrokerConfig;
    use coreline_security::roles::ENABLE;
    use serde_json::json;
    use std::collections::BTreeSet;

    /// Runs a check on a login that differs from a plain one in the members of `login`. A number is a status of UserInfo.
    fn with<T>(login: &Value, check: impl FnOnce(&Evidence<'_>) -> T) -> T {
        let config = BrokerConfig::of(&[
            ("authorizer.class.name", ""),
            ("coreline.http.listener", "127.0.0.1:0"),
            ("coreline.http.oidc.issuer", "https://idp"),
            ("coreline.http.oidc.client.id", "me"),
            ("coreline.http.oidc.redirect.url", "https://node/console/login/callback"),
            ("coreline.http.oidc.user.claim", "email"),
            ("coreline.http.oidc.scopes", login["asked"].as_str().unwrap_or("email,groups")),
        ]);
        let mut roles = Roles::default();
        roles.configure(ENABLE, Some("true"));
        let claims = |name: &str| login[name].as_object().cloned();
        let mut id_token = Claims::from_iter([("sub".to_owned(), json!("1")), ("email".to_owned(), json!("a@b"))]);
        if login["has_flag"] != false {
            id_token.insert("email_verified".to_owned(), json!(true));
        }
        id_token.extend(claims("id").unwrap_or_default());
        let refused = login["info"].as_u64().map(|status| UserInfo::Refused(status.to_string()));
        let foreign = claims("foreign").map(AccessClaims::Foreign);
        check(&Evidence {
            settings: config.oidc().expect("it has an issuer"),
            roles: &roles,
            id_token,
            user_info: claims("info").map(UserInfo::Claims).or(refused).unwrap_or(UserInfo::NotAsked),
            access_token: claims("access").map(AccessClaims::Verified).or(foreign).unwrap_or(AccessClaims::Opaque),
            scope: login.get("scope").map_or(Some("openid email groups"), Value::as_str).map(str::to_owned),
        })
    }

    #[test]
    fn any_doubt_about_the_groups_keeps_all_denials() {
        for (login, expected, warning) in [
            (json!({"id": {"groups": ["a"]}, "info": {"groups": ["a", "b"]}, "access": {"groups": ["c"]}}), "abc", ""),
            (json!({"id": {"groups": ["a"]}, "foreign": {"groups": ["a"]}}), "a", ""),
            (json!({"id": {"groups": null}, "info": {"groups": ["b"]}}), "b", ""),
            (json!({"id": {"groups": []}, "access": {"groups": ["c"]}}), "c", ""),
            (json!({"id": {"groups": []}, "foreign": {}}), "", ""),
            (json!({"access": {"groups": []}}), "", ""),
            (json!({"scope": null, "access": {"scope": "openid email groups", "groups": ["c"]}}), "c", ""),
            (json!({"id": {"groups": ["a"]}, "scope": null, "asked": "groups"}), "a", "the scope groups"),
            (json!({"id": {"groups": ["a"]}, "scope": "openid email"}), "a", "the scope groups"),
            (json!({"id": {"groups": ["a"]}, "info": 401}), "a", "UserInfo endpoint cannot be used (401)"),
            (json!({"id": {"groups": ["a"]}, "foreign": {"groups": ["b"]}}), "a", "add the claim to ID tokens"),
            (json!({"id": {"groups": []}, "scope": null}), "", "the scope email"),
            (json!({"id": {"groups": []}, "access": {"groups": [7]}}), "", "access token cannot be read"),
            (json!({"foreign": {"groups": ["c"]}}), "", "add the claim to ID tokens"),
            (json!({}), "", "no claim groups"),
        ] {
            let user = with(&login, |evidence| evidence.user()).expect("admitted");
            let names: BTreeSet<&str> = user.groups.names().collect();
            assert_eq!(names.into_iter().collect::<String>(), expected, "{login}");
            assert_eq!(user.groups.are_unknown() || user.groups.are_incomplete(), !warning.is_empty(), "{login}");
            let logged = user.warning.unwrap_or_default();
            assert!(logged.contains(warning) && logged.is_empty() == warning.is_empty(), "{login}: {logged}");
        }
    }

    #[test]
    fn a_name_is_plain_and_not_possibly_unverified() {
        for (login, expected) in [
            (json!({"scope": null, "info": 401}), "oidc:a@b"),
            (json!({"has_flag": false, "info": {"email_verified": "true"}, "scope": "openid"}), "oidc:a@b"),
            (json!({"has_flag": false, "info": {"email_verified": false}}), "not verified"),
            (json!({"has_flag": false}), "no claim email_verified"),
            (
                json!({"has_flag": false, "info": 401}),
                "no claim email_verified, and the UserInfo endpoint cannot be used",
            ),
            (json!({"id": {"email": ""}}), "in the claim email"),
            (json!({"id": {"email": " a"}}), "in the claim email"),
            (json!({"id": {"email": "a\nb"}}), "in the claim email"),
            (json!({"id": {"email": "a".repeat(256)}}), "in the claim email"),
            (json!({"id": {"email": 7}, "info": 401}), "in the claim email, and the UserInfo endpoint"),
            (json!({"id": {"groups": [7]}}), "groups cannot be read"),
            (json!({"has_flag": false, "info": 403, "access": {"email_verified": false}}), "not verified"),
        ] {
            let outcome = with(&login, |evidence| evidence.user()).map_or_else(Error::into_message, |user| user.name);
            assert!(outcome.contains(expected), "{login}: {outcome}");
        }
    }

    #[test]
    fn user_info_is_asked_although_the_id_token_names_a_group() {
        assert!(with(&json!({"id": {"groups": ["a"]}}), |evidence| evidence.needs_user_info()));
    }

    #[test]
    fn a_user_without_a_name_is_audited_by_the_subject() {
        for (email, expected) in [(json!("a@b"), "oidc:a@b"), (json!(7), "oidc:1")] {
            assert_eq!(with(&json!({"id": {"email": email}}), |evidence| evidence.claimed_name()), expected);
        }
    }
}
