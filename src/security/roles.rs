//! The groups of a user, for ACLs with the principal `Group:NAME`. They have two sources:
//!
//! ```text
//! a claim of an access token ─▶ Roles::groups_in ─▶ Identity::groups    fixed until the client authenticates again
//! `coreline role`            ─▶ the metadata     ─▶ Roles::of           current for each request
//! ```
//!
//! Consumer groups have nothing to do with them.

use crate::acl_binding::WILDCARD;
use crate::acl_matching::hash_of;
use crate::principal::{GROUP, Principal};
use coreline_formats::cold::Order;
use coreline_formats::cow_map::CowMap;
use coreline_formats::{Error, failure};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

/// The setting that gives ACLs for groups their effect. It exists only in the metadata, so all nodes have the same value.
pub const ENABLE: &str = "coreline.acl.groups.enable";
/// The setting that names the claim with the groups. It exists only in the metadata, too.
pub const CLAIM: &str = "coreline.acl.groups.claim";
/// Both settings.
pub const SETTINGS: [&str; 2] = [ENABLE, CLAIM];
/// The default of [`CLAIM`].
pub const DEFAULT_CLAIM: &str = "groups";

/// The most groups in one token, and the most roles of one user.
pub const GROUPS_MAX: usize = 1000;
/// The longest name of a group or role. Directories send distinguished names.
pub const NAME_BYTES_MAX: usize = 512;
/// The longest name of a member of a role.
const USER_BYTES_MAX: usize = 4096;

/// The name of a group, behind the hash by which ACLs for it are found.
pub(crate) type HashedName = (u64, Arc<str>);

/// A set of groups. Clones are cheap, and the empty set needs no memory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "SerializedGroups", into = "SerializedGroups")]
pub struct Groups {
    /// The slice is sorted, has no duplicates, and is not empty.
    names: Option<Arc<[HashedName]>>,
    /// See [`Self::claim`].
    claim: Option<Arc<str>>,
    /// See [`Self::incomplete`].
    is_incomplete: bool,
}

#[derive(Serialize, Deserialize)]
struct SerializedGroups {
    names: Vec<String>,
    claim: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_incomplete: bool,
}

/// The empty set, for references to it.
pub(crate) static NO_GROUPS: Groups = Groups { names: None, claim: None, is_incomplete: false };

fn hashed(name: &str) -> HashedName {
    (hash_of(GROUP, name), name.into())
}

impl Groups {
    fn of_hashed(mut all: Vec<HashedName>) -> Self {
        all.order();
        all.dedup();
        Self { names: (!all.is_empty()).then(|| all.into()), claim: None, is_incomplete: false }
    }

    /// Returns the groups of a credential from which none could be read. They allow nothing, and the denials of all groups apply.
    pub fn unknown() -> Self {
        Self::default().with_claim(Some(""))
    }

    /// Returns true for [`Self::unknown`].
    pub fn are_unknown(&self) -> bool {
        self.is_empty() && self.claim() == Some("")
    }

    /// Returns the same set for a user who may be in further groups. It allows as before, and the denials of all groups apply.
    ///
    /// Only sessions of the console have such a set. A delegation token could not store it.
    #[must_use]
    pub fn incomplete(self) -> Self {
        if self.is_empty() { Self::unknown() } else { Self { is_incomplete: true, ..self } }
    }

    /// Returns true for a set from [`Self::incomplete`] that has a group.
    pub const fn are_incomplete(&self) -> bool {
        self.is_incomplete
    }

    pub(crate) fn hashed(&self) -> &[HashedName] {
        self.names.as_deref().unwrap_or_default()
    }

    /// Returns the claim of an access token from which the set was read. It is empty if no claim could be read, and `None` if
    /// the set is not from an access token.
    pub fn claim(&self) -> Option<&str> {
        self.claim.as_deref()
    }

    /// Returns the same set as read from a [claim](Self::claim).
    #[must_use]
    pub fn with_claim(self, claim: Option<&str>) -> Self {
        Self { claim: claim.map(Arc::from), ..self }
    }

    /// Returns true if there is nothing to pass on. An empty set from a token is not blank: under another claim, the
    /// token could have had groups.
    pub const fn is_blank(&self) -> bool {
        self.is_empty() && self.claim.is_none()
    }

    /// Returns the names, in no particular order.
    pub fn names(&self) -> impl ExactSizeIterator<Item = &str> {
        self.hashed().iter().map(|(_, name)| &**name)
    }

    /// Returns true for the empty set.
    pub const fn is_empty(&self) -> bool {
        self.names.is_none()
    }

    /// Returns true if a group is in the set.
    pub fn contains(&self, name: &str) -> bool {
        self.contains_hashed(hash_of(GROUP, name), name)
    }

    pub(crate) fn contains_hashed(&self, hash: u64, name: &str) -> bool {
        self.hashed().binary_search_by(|(known_hash, known)| (*known_hash, &**known).cmp(&(hash, name))).is_ok()
    }

    /// Encodes the set for another node, as JSON.
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("it has only strings")
    }

    /// Decodes what [`Self::encode`] has written. No bytes stand for the empty set.
    ///
    /// # Errors
    /// The bytes have another form.
    pub fn decode(bytes: &[u8]) -> Result<Self, Error> {
        if bytes.is_empty() {
            return Ok(Self::default());
        }
        serde_json::from_slice(bytes).map_err(|error| failure!("expected a list of groups: {error}"))
    }
}

impl<T: AsRef<str>> FromIterator<T> for Groups {
    fn from_iter<I: IntoIterator<Item = T>>(names: I) -> Self {
        Self::of_hashed(names.into_iter().map(|name| hashed(name.as_ref())).collect())
    }
}

impl From<Vec<String>> for Groups {
    fn from(names: Vec<String>) -> Self {
        names.into_iter().collect()
    }
}

impl From<SerializedGroups> for Groups {
    fn from(SerializedGroups { names, claim, is_incomplete }: SerializedGroups) -> Self {
        Self { is_incomplete, ..Self::from(names).with_claim(claim.as_deref()) }
    }
}

impl From<Groups> for SerializedGroups {
    fn from(groups: Groups) -> Self {
        Self {
            names: groups.names().map(str::to_owned).collect(),
            claim: groups.claim().map(str::to_owned),
            is_incomplete: groups.is_incomplete,
        }
    }
}

/// What the metadata say about groups: the members of roles, and the two [`SETTINGS`]. Clones share what has not changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Roles {
    is_enabled: bool,
    /// `None` for the default.
    claim: Option<Arc<str>>,
    /// No set is empty.
    by_user: CowMap<Arc<str>, Groups>,
    /// The hashes of all memberships, combined by exclusive or.
    members_version: u64,
}

impl Roles {
    /// Returns true if ACLs for groups have an effect.
    pub const fn are_enabled(&self) -> bool {
        self.is_enabled
    }

    /// Returns the name of the claim with the groups. It is empty if tokens have no say.
    pub fn claim(&self) -> &str {
        self.claim.as_deref().unwrap_or(DEFAULT_CLAIM)
    }

    /// Applies a change of one of the [`SETTINGS`]. The value was checked when it was set.
    pub fn configure(&mut self, name: &str, value: Option<&str>) {
        let value = value.map(str::trim);
        match name {
            ENABLE => self.is_enabled = value.is_some_and(|value| value.eq_ignore_ascii_case("true")),
            CLAIM => self.claim = value.map(Arc::from),
            _ => {}
        }
    }

    /// Returns the roles of a user, whether or not they are enabled.
    pub fn of_user(&self, name: &str) -> &Groups {
        self.by_user.get(name).unwrap_or(&NO_GROUPS)
    }

    /// As [`Self::of_user`]. Only users have roles.
    pub fn of(&self, principal: &Principal) -> &Groups {
        if principal.is_user() { self.of_user(&principal.name) } else { &NO_GROUPS }
    }

    /// Returns each role with each of its members, ordered by member.
    pub fn memberships(&self) -> impl Iterator<Item = (&str, &str)> {
        self.by_user.iter().flat_map(|(user, roles)| roles.names().map(move |role| (role, &**user)))
    }

    /// Returns the number of users who have a role.
    pub fn user_count(&self) -> usize {
        self.by_user.len()
    }

    /// Adds a user to a role, or removes it. A role exists as long as it has a member.
    pub fn set(&mut self, role: &str, user: &str, is_member: bool) {
        let before = self.of_user(user);
        if before.contains(role) == is_member {
            return;
        }
        let others = before.hashed().iter().filter(|(_, name)| **name != *role).cloned();
        let after = Groups::of_hashed(others.chain(is_member.then(|| hashed(role))).collect());
        if after.is_empty() {
            self.by_user.remove(user);
        } else {
            self.by_user.insert(user.into(), after);
        }
        let mut hasher = DefaultHasher::new();
        (role, user).hash(&mut hasher);
        self.members_version ^= hasher.finish();
    }

    /// Returns a number that changes whenever the roles could lead to other decisions.
    pub(crate) const fn version(&self) -> u64 {
        if self.is_enabled { !self.members_version } else { 0 }
    }

    /// Returns the groups that the claims of a verified token name. Every way to authenticate with a token gets the
    /// [groups of its identity](crate::Identity::groups) here.
    ///
    /// The claim is read even while groups are disabled, so that enabling them also covers open connections. Without the claim,
    /// the groups are [unknown](Groups::unknown): its name may be wrong, or the client may have asked the provider to leave it out.
    ///
    /// # Errors
    /// Groups are enabled, and the claim cannot be read in full. Refuse the client: a missing group could be a denied one.
    pub fn groups_in(&self, claims: &Map<String, Value>) -> Result<Groups, Error> {
        match read_claim(claims, self.claim()) {
            Err(why) if self.is_enabled => Err(failure!("its claim {} ({CLAIM}) {why}", self.claim())),
            Err(_) => Ok(Groups::unknown()),
            Ok(_) if find_claim(claims, self.claim()).is_none_or(Value::is_null) => Ok(Groups::unknown()),
            Ok(groups) => Ok(groups.with_claim(Some(self.claim()))),
        }
    }

    /// Returns true if groups are enabled and come from a claim that a token does not have.
    pub fn is_claim_missing(&self, claims: &Map<String, Value>) -> bool {
        let name = self.claim();
        self.is_enabled
            && !name.is_empty()
            && find_claim(claims, name).is_none_or(Value::is_null)
            && !is_left_out(claims, name)
    }

    /// Returns what counts of the groups of a credential. Connections and delegation tokens outlive a change of the claim, so
    /// the result is `None` unless they were read from the present one: the user could then be in any group.
    pub(crate) fn current<'a>(&self, groups: &'a Groups) -> Option<&'a Groups> {
        match (groups.claim(), self.claim()) {
            (None, _) => Some(groups),
            (Some(_), "") => Some(&NO_GROUPS),
            (Some(read), wanted) => (read == wanted).then_some(groups),
        }
    }
}

/// Returns the claim with this name, or else the value at this path.
fn find_claim<'a>(claims: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    claims.get(name).or_else(|| follow_path(claims, name))
}

/// Any dot may be part of a key, as in `resource_access.kafka.example.org.roles`. Shorter keys take precedence.
fn follow_path<'a>(object: &'a Map<String, Value>, path: &str) -> Option<&'a Value> {
    let below = |(dot, _): (usize, &str)| follow_path(object.get(&path[..dot])?.as_object()?, &path[dot + 1..]);
    path.match_indices('.').find_map(below).or_else(|| object.get(path))
}

fn read_claim(claims: &Map<String, Value>, name: &str) -> Result<Groups, Error> {
    if name.is_empty() {
        return Ok(Groups::default());
    }
    let items = match find_claim(claims, name) {
        Some(Value::Array(items)) => &items[..],
        None | Some(Value::Null) if is_left_out(claims, name) => {
            return Err("was left out because the user has too many groups; have the provider send fewer".into());
        }
        None | Some(Value::Null) => &[],
        Some(one) => std::slice::from_ref(one),
    };
    if items.len() > GROUPS_MAX {
        return Err(failure!("has {} groups; the limit is {GROUPS_MAX}", items.len()));
    }
    let names = items.iter().map(|item| item.as_str().filter(|name| name.len() <= NAME_BYTES_MAX));
    let groups: Option<Groups> = names.collect();
    groups.ok_or_else(|| failure!("must be a string or an array of strings, each of at most {NAME_BYTES_MAX} bytes"))
}

/// Returns true if a token says that the claim must be fetched elsewhere: as a distributed claim of OpenID Connect, or by the
/// flag of Microsoft Entra ID.
fn is_left_out(claims: &Map<String, Value>, name: &str) -> bool {
    claims.get("_claim_names").is_some_and(|names| names.get(name).is_some())
        || name == DEFAULT_CLAIM && claims.contains_key("hasgroups")
}

fn check_name(what: &str, name: &str, bytes_max: usize) -> Result<(), Error> {
    if name.len() > bytes_max {
        return Err(failure!("The name of a {what} has {} bytes; the limit is {bytes_max}.", name.len()));
    }
    if name.is_empty() || name == WILDCARD || name.trim() != name || name.contains(char::is_control) {
        return Err(failure!(
            "Expected the name of one {what}, without control characters or surrounding spaces, but got {name:?}."
        ));
    }
    Ok(())
}

/// Checks the names of a new membership.
///
/// # Errors
/// One is empty, too long, the wildcard, or would not be the same after it was printed.
pub fn check_membership(role: &str, user: &str) -> Result<(), Error> {
    check_name("role", role, NAME_BYTES_MAX)?;
    check_name("user", user, USER_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::json;
    use std::collections::BTreeSet;

    fn read(is_enabled: bool, claim: Option<&str>, claims: &Value) -> Result<Groups, Error> {
        let mut roles = Roles::default();
        roles.configure(ENABLE, Some(if is_enabled { " TRUE" } else { "false" }));
        roles.configure(CLAIM, claim);
        roles.groups_in(claims.as_object().expect("an object"))
    }

    #[test]
    fn groups_are_read_as_identity_providers_send_them() {
        let url = "https://example.org/groups";
        let table: [(Option<&str>, Value, &[&str]); 7] = [
            (None, json!({ "groups": ["b", "a", "b"] }), &["a", "b"]),
            (None, json!({ "groups": "a, b" }), &["a, b"]),
            (None, json!({ "groups": [] }), &[]),
            (Some(""), json!({ "groups": ["a"], "": ["b"] }), &[]),
            (Some("realm_access.roles"), json!({ "realm_access": { "roles": ["a"] }, "groups": ["b"] }), &["a"]),
            (Some(url), json!({ "https://example.org/groups": ["a"] }), &["a"]),
            (Some("roles"), json!({ "roles": ["a"], "hasgroups": true }), &["a"]),
        ];
        for (claim, claims, expected) in table {
            let expected = expected.iter().collect::<Groups>().with_claim(claim.or(Some(DEFAULT_CLAIM)));
            assert_eq!(
                [true, false].map(|on| read(on, claim, &claims)),
                [Ok(expected.clone()), Ok(expected)],
                "{claims}"
            );
        }
    }

    #[test]
    fn a_token_without_the_claim_has_unknown_groups() {
        for claims in [json!({ "groups": null }), json!({ "roles": ["a"] })] {
            for is_enabled in [true, false] {
                assert_eq!(read(is_enabled, None, &claims), Ok(Groups::unknown()), "{claims}");
            }
        }
    }

    #[test]
    fn the_keys_of_a_path_may_have_dots() {
        let clients = json!({ "access": { "kafka": { "roles": ["a"] }, "kafka.example.org": { "roles": ["b"] } } });
        for (path, claims, expected) in [
            ("access.kafka.roles", &clients, "a"),
            ("access.kafka.example.org.roles", &clients, "b"),
            ("kubernetes.io.namespace", &json!({ "kubernetes.io": { "namespace": "c" } }), "c"),
            ("a.b.c", &json!({ "a": { "b.c": "last" } }), "last"),
            ("a.b.c", &json!({ "a": { "b.c": "long", "b": { "c": "short" } }, "a.b": { "c": "long" } }), "short"),
            ("a.b", &json!({ "a": { "b": "nested" }, "a.b": "whole" }), "whole"),
        ] {
            assert_eq!(Vec::from_iter(read(true, Some(path), claims).expect(path).names()), [expected], "{claims}");
        }
    }

    #[test]
    fn a_missing_claim_differs_from_an_empty_one() {
        let mut roles = Roles::default();
        assert!(!roles.is_claim_missing(&Map::new()), "groups are disabled");
        roles.configure(ENABLE, Some("true"));
        for (claims, expected) in [
            (json!({}), true),
            (json!({ "groups": null }), true),
            (json!({ "groups": [] }), false),
            (json!({ "hasgroups": true }), false),
        ] {
            assert_eq!(roles.is_claim_missing(claims.as_object().expect("an object")), expected, "{claims}");
        }
        roles.configure(CLAIM, Some(""));
        assert!(!roles.is_claim_missing(&Map::new()), "tokens have no say");
    }

    #[test]
    fn an_incomplete_claim_is_refused_only_while_groups_are_enabled() {
        for (claims, expected) in [
            (json!({ "groups": ["a", 7] }), "an array of strings"),
            (json!({ "groups": { "a": true } }), "an array of strings"),
            (json!({ "groups": "a".repeat(NAME_BYTES_MAX + 1) }), "at most 512 bytes"),
            (json!({ "groups": vec!["a"; GROUPS_MAX + 1] }), "has 1001 groups"),
            (json!({ "_claim_names": { "groups": "src1" } }), "too many groups"),
            (json!({ "hasgroups": true }), "too many groups"),
        ] {
            assert!(read(true, None, &claims).is_err_and(|why| why.message().contains(expected)), "{expected}");
            assert_eq!(read(false, None, &claims), Ok(Groups::default().with_claim(Some(""))));
        }
    }

    #[test]
    fn names_that_would_mislead_are_refused() {
        assert_eq!(check_membership("a team", "CN=a,O=b"), Ok(()));
        for name in ["", "*", " a", "a\nb", &"a".repeat(USER_BYTES_MAX + 1)] {
            assert!(check_membership(name, "a").is_err() && check_membership("a", name).is_err(), "{name}");
        }
    }

    proptest! {
        #[test]
        fn roles_hold_what_a_set_does(changes in prop::collection::vec(("[ab]", "[ab]", any::<bool>()), 0..20)) {
            let (mut roles, mut model) = (Roles::default(), BTreeSet::new());
            roles.configure(ENABLE, Some("true"));
            for (role, user, is_member) in &changes {
                let (version, pair) = (roles.version(), (role.as_str(), user.as_str()));
                roles.set(role, user, *is_member);
                let has_changed = if *is_member { model.insert(pair) } else { model.remove(&pair) };
                prop_assert_eq!(roles.version() != version, has_changed);
            }
            prop_assert_eq!(&roles.memberships().collect::<BTreeSet<_>>(), &model);
            prop_assert_eq!(roles.user_count(), model.iter().map(|(_, user)| user).collect::<BTreeSet<_>>().len());
        }

        #[test]
        fn groups_survive_encoding(names in prop::collection::vec(".{0,9}", 0..5), claim: Option<String>, bytes: Vec<u8>) {
            let groups = names.iter().collect::<Groups>().with_claim(claim.as_deref());
            prop_assert!(names.iter().all(|name| groups.contains(name)));
            for groups in [groups.clone().incomplete(), groups] {
                prop_assert_eq!(Groups::decode(&groups.encode()), Ok(groups));
            }
            let _ = Groups::decode(&bytes);
        }
    }
}
