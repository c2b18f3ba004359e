//! What the metadata hold about security: ACLs, roles, credentials of SCRAM, quotas and delegation tokens. A cluster that uses
//! none of them has no record of this file in its log.
//!
//! With the first user of SCRAM comes a random secret. From it, all nodes make up the same answers about users who do
//! not exist: otherwise, asking two nodes would tell them from real ones.

use super::encoding::{DecodeError, Decoder, put_bytes, put_option, put_string};
use bytes::{BufMut, BytesMut};
use coreline_formats::cow_map::CowMap;
use coreline_security::acl_binding::{Operation, PatternKind, Permission, ResourceKind};
use coreline_security::delegation_token::DelegationToken;
use coreline_security::protocol::ScramHash;
use coreline_security::quota::{EntityPart, QuotaEntity, QuotaKey, QuotaLimit, Quotas};
use coreline_security::scram::ScramCredential;
use coreline_security::{Acl, Acls, Groups, Principal, Secret, roles};
use std::collections::BTreeMap;
use std::sync::Arc;

/// One change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SecurityChange {
    /// An ACL was created or deleted.
    Acl {
        /// The ACL.
        acl: Acl,
        /// Whether it exists from now on.
        exists: bool,
    },
    /// A user got a password for SCRAM, another one, or lost it.
    Scram {
        /// The user's name.
        user: String,
        /// The hash function that the credential is for.
        hash: ScramHash,
        /// The new credential; `None` if it was removed.
        credential: Option<ScramCredential>,
    },
    /// A quota was set or removed.
    Quota {
        /// Whom it is for.
        entity: QuotaEntity,
        /// What it limits.
        key: QuotaKey,
        /// The new limit; `None` if it was removed.
        limit: Option<QuotaLimit>,
    },
    /// A delegation token was created or renewed.
    Token(DelegationToken),
    /// A delegation token has ended.
    TokenRemoved {
        /// The token's id.
        id: String,
    },
    /// The cluster got its secret about users who do not exist.
    UnknownUsersSecret(Secret),
    /// A user has joined or left a role.
    Membership {
        /// The role.
        role: String,
        /// The user's name.
        user: String,
        /// Whether the user is a member from now on.
        exists: bool,
    },
}

/// The kind of [`SecurityChange::Membership`].
const MEMBERSHIP: u8 = 57;
/// The kind of a [`SecurityChange::Token`] whose groups are known, from the same level on.
const TOKEN_WITH_GROUPS: u8 = 58;

impl SecurityChange {
    /// The numbers of the kinds of records.
    pub(super) const KINDS: &[u8] = &[16, 17, 18, 19, 20, 21, MEMBERSHIP, TOKEN_WITH_GROUPS];

    pub(super) fn kind(&self) -> u8 {
        match self {
            Self::Acl { .. } => 16,
            Self::Scram { .. } => 17,
            Self::Quota { .. } => 18,
            Self::Token(token) if token.groups.are_unknown() => 19,
            Self::Token(_) => TOKEN_WITH_GROUPS,
            Self::Membership { .. } => MEMBERSHIP,
            Self::TokenRemoved { .. } => 20,
            Self::UnknownUsersSecret(_) => 21,
        }
    }

    pub(super) fn encode(&self, b: &mut BytesMut) {
        match self {
            Self::Acl { acl, exists } => {
                b.put_i8(acl.resource.code());
                b.put_i8(acl.pattern.code());
                put_string(b, &acl.name);
                put_principal(b, &acl.principal);
                put_string(b, &acl.host);
                b.put_i8(acl.operation.code());
                b.put_i8(acl.permission.code());
                b.put_u8(u8::from(*exists));
            }
            Self::Scram { user, hash, credential } => {
                put_string(b, user);
                b.put_i8(hash.code());
                b.put_u8(u8::from(credential.is_some()));
                if let Some(credential) = credential {
                    put_bytes(b, &credential.salt);
                    put_bytes(b, credential.stored_key.expose());
                    put_bytes(b, credential.server_key.expose());
                    b.put_u32(credential.iterations);
                }
            }
            Self::Quota { entity, key, limit } => {
                [&entity.user, &entity.client_id, &entity.ip].into_iter().for_each(|part| put_part(b, part.as_ref()));
                put_string(b, key.name());
                b.put_u64(limit.map_or(0, |limit| limit.get().to_bits()));
            }
            Self::Token(token) => {
                put_string(b, &token.id);
                put_principal(b, &token.owner);
                put_principal(b, &token.requester);
                b.put_u32(u32::try_from(token.renewers.len()).expect("renewers come in one request"));
                token.renewers.iter().for_each(|renewer| put_principal(b, renewer));
                [token.issued_ms, token.expires_ms, token.max_ms].into_iter().for_each(|time| b.put_i64(time));
                if !token.groups.are_unknown() {
                    b.put_u32(u32::try_from(token.groups.names().len()).expect("groups come in one request"));
                    token.groups.names().for_each(|name| put_string(b, name));
                    put_option(b, token.groups.claim());
                }
            }
            Self::Membership { role, user, exists } => {
                put_string(b, role);
                put_string(b, user);
                b.put_u8(u8::from(*exists));
            }
            Self::TokenRemoved { id } => put_string(b, id),
            Self::UnknownUsersSecret(secret) => put_bytes(b, secret.expose()),
        }
    }

    /// Decodes a change of one of the [`KINDS`](Self::KINDS).
    pub(super) fn decode(kind: u8, d: &mut Decoder) -> Result<Self, DecodeError> {
        Ok(match kind {
            16 => {
                let acl = Acl {
                    resource: coded(d, ResourceKind::from_code)?,
                    pattern: coded(d, PatternKind::from_code)?,
                    name: d.string()?,
                    principal: principal(d)?,
                    host: d.string()?,
                    operation: coded(d, Operation::from_code)?,
                    permission: coded(d, Permission::from_code)?,
                };
                Self::Acl { acl, exists: d.boolean()? }
            }
            17 => Self::Scram {
                user: d.string()?,
                hash: coded(d, ScramHash::from_code)?,
                credential: if d.boolean()? { Some(credential(d)?) } else { None },
            },
            18 => {
                let entity = QuotaEntity { user: part(d)?, client_id: part(d)?, ip: part(d)? };
                let Some(key) = QuotaKey::parse(&d.string()?) else { return d.fail_newer("a known quota") };
                Self::Quota { entity, key, limit: QuotaLimit::new(f64::from_bits(d.u64()?)) }
            }
            19 | TOKEN_WITH_GROUPS => {
                let (id, owner, requester) = (d.string()?, principal(d)?, principal(d)?);
                let count = d.count(8)?;
                let renewers = (0..count).map(|_| principal(d)).collect::<Result<_, _>>()?;
                let (issued_ms, expires_ms, max_ms) = (d.i64()?, d.i64()?, d.i64()?);
                let groups = if kind == TOKEN_WITH_GROUPS { groups(d)? } else { Groups::unknown() };
                Self::Token(DelegationToken { id, owner, requester, renewers, issued_ms, expires_ms, max_ms, groups })
            }
            MEMBERSHIP => Self::Membership { role: d.string()?, user: d.string()?, exists: d.boolean()? },
            20 => Self::TokenRemoved { id: d.string()? },
            21 => Self::UnknownUsersSecret(Secret::new(d.bytes()?.to_vec())),
            _ => return d.fail_newer("a known kind of metadata record; the log was written by a newer Coreline"),
        })
    }
}

fn put_principal(b: &mut BytesMut, principal: &Principal) {
    put_string(b, &principal.kind);
    put_string(b, &principal.name);
}

fn principal(d: &mut Decoder) -> Result<Principal, DecodeError> {
    Ok(Principal { kind: d.string()?, name: d.string()? })
}

fn groups(d: &mut Decoder) -> Result<Groups, DecodeError> {
    let names = (0..d.count(4)?).map(|_| d.string()).collect::<Result<Groups, _>>()?;
    Ok(names.with_claim(d.option()?.as_deref()))
}

fn credential(d: &mut Decoder) -> Result<ScramCredential, DecodeError> {
    let (salt, stored_key, server_key) = (d.bytes()?.to_vec(), d.bytes()?.to_vec(), d.bytes()?.to_vec());
    let (stored_key, server_key) = (Secret::new(stored_key), Secret::new(server_key));
    Ok(ScramCredential { salt, stored_key, server_key, iterations: d.u32()? })
}

fn put_part(b: &mut BytesMut, part: Option<&EntityPart>) {
    match part {
        None => b.put_u8(0),
        Some(EntityPart::Default) => b.put_u8(1),
        Some(EntityPart::Named(name)) => {
            b.put_u8(2);
            put_string(b, name);
        }
    }
}

fn part(d: &mut Decoder) -> Result<Option<EntityPart>, DecodeError> {
    match d.u8()? {
        0 => Ok(None),
        1 => Ok(Some(EntityPart::Default)),
        2 => Ok(Some(EntityPart::Named(d.string()?))),
        _ => d.fail_newer("a known part of a quota's entity"),
    }
}

/// Reads a value by its number. Unknown numbers come from a newer version.
fn coded<T>(d: &mut Decoder, from_code: fn(i8) -> Option<T>) -> Result<T, DecodeError> {
    match from_code(d.u8()? as i8) {
        Some(value) => Ok(value),
        None => d.fail_newer("a known number; the log was written by a newer Coreline"),
    }
}

/// The credentials of SCRAM, by user and hash function.
pub type ScramUsers = BTreeMap<(String, ScramHash), ScramCredential>;

/// The part of the metadata that is about security. Clones share what does not change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecurityImage {
    /// The ACLs and the roles.
    pub acls: Arc<Acls>,
    /// Who may log in by SCRAM.
    pub scram: Arc<ScramUsers>,
    /// The quotas.
    pub quotas: Arc<Quotas>,
    /// The delegation tokens by id. Every client that has logged in may create some, so a new one must not cost a copy
    /// of all others.
    pub tokens: CowMap<String, DelegationToken>,
    /// With it, the credentials of users who do not exist are made up; `None` before the first user of SCRAM.
    pub unknown_users_secret: Option<Secret>,
}

impl SecurityImage {
    /// Applies one change.
    pub fn apply(&mut self, change: &SecurityChange) {
        match change {
            SecurityChange::Acl { acl, exists } => Arc::make_mut(&mut self.acls).set(acl, *exists),
            SecurityChange::Scram { user, hash, credential } => {
                let (users, key) = (Arc::make_mut(&mut self.scram), (user.clone(), *hash));
                match credential {
                    Some(credential) => drop(users.insert(key, credential.clone())),
                    None => drop(users.remove(&key)),
                }
            }
            SecurityChange::Quota { entity, key, limit } => Arc::make_mut(&mut self.quotas).set(entity, *key, *limit),
            SecurityChange::Token(token) => drop(self.tokens.insert(token.id.clone(), token.clone())),
            SecurityChange::TokenRemoved { id } => drop(self.tokens.remove(id)),
            SecurityChange::UnknownUsersSecret(secret) => self.unknown_users_secret = Some(secret.clone()),
            SecurityChange::Membership { role, user, exists } => {
                Arc::make_mut(&mut self.acls).roles_mut().set(role, user, *exists);
            }
        }
    }

    /// Takes note of a changed default of the cluster. Those about groups are kept beside the ACLs, too, where each decision
    /// finds them without a lookup.
    pub(super) fn apply_default(&mut self, name: &str, value: Option<&str>) {
        if roles::SETTINGS.contains(&name) {
            Arc::make_mut(&mut self.acls).roles_mut().configure(name, value);
        }
    }

    /// Returns the changes that build this part from an empty one.
    pub fn to_changes(&self) -> Vec<SecurityChange> {
        let acls = self.acls.iter().map(|acl| SecurityChange::Acl { acl: acl.clone(), exists: true });
        let scram = self.scram.iter().map(|((user, hash), credential)| SecurityChange::Scram {
            user: user.clone(),
            hash: *hash,
            credential: Some(credential.clone()),
        });
        let quotas = self.quotas.iter().flat_map(|(entity, limits)| {
            limits.iter().map(move |(key, limit)| SecurityChange::Quota {
                entity: entity.clone(),
                key: *key,
                limit: Some(*limit),
            })
        });
        let tokens = self.tokens.iter().map(|(_, token)| SecurityChange::Token(token.clone()));
        let secret = self.unknown_users_secret.iter().cloned().map(SecurityChange::UnknownUsersSecret);
        let members = self.acls.roles().memberships().map(|(role, user)| SecurityChange::Membership {
            role: role.to_owned(),
            user: user.to_owned(),
            exists: true,
        });
        acls.chain(members).chain(scram).chain(quotas).chain(tokens).chain(secret).collect()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use proptest::prelude::*;

    fn text() -> impl Strategy<Value = String> {
        "[a-zé*]{0,9}"
    }

    fn any_principal() -> impl Strategy<Value = Principal> {
        (text(), text()).prop_map(|(kind, name)| Principal { kind, name })
    }

    fn any_acl() -> impl Strategy<Value = Acl> {
        let kinds = (
            prop::sample::select(ResourceKind::ALL),
            prop::sample::select(PatternKind::ALL),
            prop::sample::select(Operation::ALL),
            prop::sample::select(Permission::ALL),
        );
        (kinds, text(), any_principal(), text()).prop_map(
            |((resource, pattern, operation, permission), name, principal, host)| Acl {
                resource,
                pattern,
                name,
                principal,
                host,
                operation,
                permission,
            },
        )
    }

    fn any_credential() -> impl Strategy<Value = ScramCredential> {
        let bytes = || prop::collection::vec(any::<u8>(), 0..9);
        (bytes(), bytes(), bytes(), any::<u32>()).prop_map(|(salt, stored, server, iterations)| ScramCredential {
            salt,
            stored_key: Secret::new(stored),
            server_key: Secret::new(server),
            iterations,
        })
    }

    fn any_entity() -> impl Strategy<Value = QuotaEntity> {
        let part = || prop::option::of(prop_oneof![Just(EntityPart::Default), text().prop_map(EntityPart::Named)]);
        (part(), part(), part()).prop_map(|(user, client_id, ip)| QuotaEntity { user, client_id, ip })
    }

    fn any_token() -> impl Strategy<Value = DelegationToken> {
        let renewers = prop::collection::vec(any_principal(), 0..3);
        (text(), any_principal(), any_principal(), renewers, any::<[i64; 3]>(), prop::collection::vec(text(), 0..3))
            .prop_map(|(id, owner, requester, renewers, [issued_ms, expires_ms, max_ms], groups)| DelegationToken {
                groups: groups.iter().skip(1).collect::<Groups>().with_claim(groups.first().map(String::as_str)),
                id,
                owner,
                requester,
                renewers,
                issued_ms,
                expires_ms,
                max_ms,
            })
    }

    pub(in super::super) fn change() -> impl Strategy<Value = SecurityChange> {
        let hash = prop::sample::select(vec![ScramHash::Sha256, ScramHash::Sha512]);
        let limit = prop::option::of(0.1..1e9).prop_map(|limit| limit.and_then(QuotaLimit::new));
        prop_oneof![
            (any_acl(), any::<bool>()).prop_map(|(acl, exists)| SecurityChange::Acl { acl, exists }),
            (text(), hash, prop::option::of(any_credential()))
                .prop_map(|(user, hash, credential)| SecurityChange::Scram { user, hash, credential }),
            (any_entity(), prop::sample::select(QuotaKey::ALL.to_vec()), limit)
                .prop_map(|(entity, key, limit)| SecurityChange::Quota { entity, key, limit }),
            (text(), text(), any::<bool>()).prop_map(|(role, user, exists)| SecurityChange::Membership {
                role,
                user,
                exists
            }),
            any_token().prop_map(SecurityChange::Token),
            text().prop_map(|id| SecurityChange::TokenRemoved { id }),
            text().prop_map(|secret| SecurityChange::UnknownUsersSecret(Secret::new(secret))),
        ]
    }

    proptest! {
        #[test]
        fn changes_that_are_written_again_build_the_same(changes in prop::collection::vec(change(), 0..20)) {
            let (mut image, mut again) = (SecurityImage::default(), SecurityImage::default());
            changes.iter().for_each(|change| image.apply(change));
            image.to_changes().iter().for_each(|change| again.apply(change));
            prop_assert_eq!(again, image);
        }
    }

    #[test]
    fn a_new_token_copies_few_others() {
        let alice = Principal::user("alice");
        let token = |id: i32| DelegationToken {
            id: id.to_string(),
            owner: alice.clone(),
            requester: alice.clone(),
            renewers: Vec::new(),
            issued_ms: 0,
            expires_ms: 1,
            max_ms: 1,
            groups: Groups::default(),
        };
        let mut before = SecurityImage::default();
        (0..2000).for_each(|id| before.apply(&SecurityChange::Token(token(id))));
        let mut after = before.clone();
        after.apply(&SecurityChange::Token(token(2000)));
        let is_copied = |(id, token): &(&String, &DelegationToken)| {
            after.tokens.get(*id).is_none_or(|same| !std::ptr::eq(same, *token))
        };
        let copied = before.tokens.iter().filter(is_copied).count();
        assert!(copied < 200, "{copied} of 2000");
    }

    #[test]
    fn a_removed_credential_leaves_nothing() {
        let credential = ScramCredential {
            salt: vec![1],
            stored_key: Secret::default(),
            server_key: Secret::default(),
            iterations: 4096,
        };
        let set = |credential| SecurityChange::Scram { user: "a".to_owned(), hash: ScramHash::Sha256, credential };
        let mut image = SecurityImage::default();
        image.apply(&set(Some(credential)));
        assert_eq!(image.scram.len(), 1);
        image.apply(&set(None));
        assert_eq!(image, SecurityImage::default());
    }
}
