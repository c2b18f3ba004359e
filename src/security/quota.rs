//! Quotas, and whom they are for. What clients have used is counted by `node/security`.
//!
//! A client may have quotas by its user and by its client id. As in Kafka, the first of these rows that has a quota for
//! the key counts:
//!
//! | | user | client id | who uses it together |
//! | --- | --- | --- | --- |
//! | 1 | by name | by name | the clients of this user with this client id |
//! | 2 | by name | default | the clients of this user with the same client id |
//! | 3 | by name | | the clients of this user |
//! | 4 | default | by name | the clients of the same user with this client id |
//! | 5 | default | default | the clients of the same user with the same client id |
//! | 6 | default | | the clients of the same user |
//! | 7 | | by name | the clients with this client id, whoever their users are |
//! | 8 | | default | the clients with the same client id, whoever their users are |

use core::net::IpAddr;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};

/// What a quota limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum QuotaKey {
    /// Bytes of Produce requests per second.
    ProducerByteRate,
    /// Bytes of Fetch responses per second.
    ConsumerByteRate,
    /// Time for which requests hold the node's cores, in percent of one core.
    RequestPercentage,
    /// Partitions that are created or deleted per second.
    ControllerMutationRate,
    /// New connections per second. For addresses only.
    ConnectionCreationRate,
}

impl QuotaKey {
    /// All keys.
    pub const ALL: [Self; 5] = [
        Self::ProducerByteRate,
        Self::ConsumerByteRate,
        Self::RequestPercentage,
        Self::ControllerMutationRate,
        Self::ConnectionCreationRate,
    ];

    /// Returns Kafka's name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::ProducerByteRate => "producer_byte_rate",
            Self::ConsumerByteRate => "consumer_byte_rate",
            Self::RequestPercentage => "request_percentage",
            Self::ControllerMutationRate => "controller_mutation_rate",
            Self::ConnectionCreationRate => "connection_creation_rate",
        }
    }

    /// Returns the key with this name.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|key| key.name() == name)
    }
}

/// A part of whom a quota is for. `None` in a [`QuotaEntity`] means that this part does not count.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum EntityPart {
    /// Everybody who has no quota of their own.
    Default,
    /// The user, client id or address with this name.
    Named(String),
}

/// Whom a quota is for: a user, a client id, both, or an address. Never empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct QuotaEntity {
    /// The user's name, without the type of the principal.
    pub user: Option<EntityPart>,
    /// The client id.
    pub client_id: Option<EntityPart>,
    /// The IP address; alone.
    pub ip: Option<EntityPart>,
}

impl Display for QuotaEntity {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let parts = [("user", &self.user), ("client-id", &self.client_id), ("ip", &self.ip)];
        let parts = parts.into_iter().filter_map(|(kind, part)| Some((kind, part.as_ref()?)));
        for (i, (kind, part)) in parts.enumerate() {
            f.write_str(if i == 0 { "" } else { ", " })?;
            match part {
                EntityPart::Default => write!(f, "{kind} (default)")?,
                EntityPart::Named(name) => write!(f, "{kind} {name}")?,
            }
        }
        Ok(())
    }
}

/// The value of a quota: a finite number above 0. Equal if all bits are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaLimit(u64);

impl QuotaLimit {
    /// Creates a limit; `None` if the number cannot be one.
    pub fn new(value: f64) -> Option<Self> {
        (value.is_finite() && value > 0.0).then(|| Self(value.to_bits()))
    }

    /// Returns the number.
    pub const fn get(self) -> f64 {
        f64::from_bits(self.0)
    }
}

/// How a part of a quota's entity must match a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Match {
    Name,
    Default,
    /// The entity does not have this part.
    Missing,
}

impl Match {
    fn part(self, name: &str) -> Option<EntityPart> {
        match self {
            Self::Name => Some(EntityPart::Named(name.to_owned())),
            Self::Default => Some(EntityPart::Default),
            Self::Missing => None,
        }
    }
}

/// The table above: user and client id.
const PRECEDENCE: [(Match, Match); 8] = [
    (Match::Name, Match::Name),
    (Match::Name, Match::Default),
    (Match::Name, Match::Missing),
    (Match::Default, Match::Name),
    (Match::Default, Match::Default),
    (Match::Default, Match::Missing),
    (Match::Missing, Match::Name),
    (Match::Missing, Match::Default),
];

/// A limit that holds for a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientLimit {
    /// The limit.
    pub limit: QuotaLimit,
    /// True if only clients of the same user use it together.
    pub by_user: bool,
    /// True if only clients with the same client id use it together.
    pub by_client_id: bool,
}

/// All quotas of a cluster. An entity without limits has no entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Quotas(BTreeMap<QuotaEntity, BTreeMap<QuotaKey, QuotaLimit>>);

impl Quotas {
    /// Returns true if there are none, so that nothing has to be counted.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the limits of an entity; exactly those that were set for it.
    pub fn of(&self, entity: &QuotaEntity) -> Option<&BTreeMap<QuotaKey, QuotaLimit>> {
        self.0.get(entity)
    }

    /// Returns the limits that hold for a client.
    pub fn of_client(&self, user: &str, client_id: &str) -> BTreeMap<QuotaKey, ClientLimit> {
        let mut found = BTreeMap::new();
        for (by_user, by_client_id) in PRECEDENCE {
            let entity = QuotaEntity { user: by_user.part(user), client_id: by_client_id.part(client_id), ip: None };
            let (by_user, by_client_id) = (entity.user.is_some(), entity.client_id.is_some());
            for (key, limit) in self.of(&entity).into_iter().flatten() {
                found.entry(*key).or_insert(ClientLimit { limit: *limit, by_user, by_client_id });
            }
        }
        found
    }

    /// Returns how many connections an address may open in a second; `None` if it has no limit.
    pub fn of_address(&self, address: IpAddr) -> Option<QuotaLimit> {
        let parts = [EntityPart::Named(address.to_string()), EntityPart::Default];
        parts.into_iter().find_map(|part| {
            let limits = self.of(&QuotaEntity { ip: Some(part), ..QuotaEntity::default() })?;
            limits.get(&QuotaKey::ConnectionCreationRate).copied()
        })
    }

    /// Returns all entities with their limits.
    pub fn iter(&self) -> impl Iterator<Item = (&QuotaEntity, &BTreeMap<QuotaKey, QuotaLimit>)> {
        self.0.iter()
    }

    /// Sets a limit, or removes it.
    pub fn set(&mut self, entity: &QuotaEntity, key: QuotaKey, limit: Option<QuotaLimit>) {
        let limits = self.0.entry(entity.clone()).or_default();
        match limit {
            Some(limit) => drop(limits.insert(key, limit)),
            None => drop(limits.remove(&key)),
        }
        if limits.is_empty() {
            self.0.remove(entity);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(value: f64) -> QuotaLimit {
        QuotaLimit::new(value).expect("a limit")
    }

    fn entity(user: Option<&str>, client_id: Option<&str>) -> QuotaEntity {
        // A star stands for the default.
        let part = |name: &str| if name == "*" { EntityPart::Default } else { EntityPart::Named(name.to_owned()) };
        QuotaEntity { user: user.map(part), client_id: client_id.map(part), ip: None }
    }

    #[test]
    fn the_first_entity_that_has_the_key_counts() {
        let all = [
            (Some("alice"), Some("app")),
            (Some("alice"), Some("*")),
            (Some("alice"), None),
            (Some("*"), Some("app")),
            (Some("*"), Some("*")),
            (Some("*"), None),
            (None, Some("app")),
            (None, Some("*")),
        ];
        // Whether each client of the same user, and with the same client id, has the limit for itself.
        let together = [
            (true, true),
            (true, true),
            (true, false),
            (true, true),
            (true, true),
            (true, false),
            (false, true),
            (false, true),
        ];
        let mut quotas = Quotas::default();
        for (number, (user, client_id)) in (1..).zip(all) {
            quotas.set(&entity(user, client_id), QuotaKey::ProducerByteRate, Some(limit(f64::from(number))));
        }
        // They are removed one after the other, in their order.
        for (number, ((user, client_id), (by_user, by_client_id))) in (1..).zip(all.into_iter().zip(together)) {
            let expected = ClientLimit { limit: limit(f64::from(number)), by_user, by_client_id };
            let found = quotas.of_client("alice", "app");
            assert_eq!(found, BTreeMap::from([(QuotaKey::ProducerByteRate, expected)]), "step {number}");
            quotas.set(&entity(user, client_id), QuotaKey::ProducerByteRate, None);
        }
        assert!(quotas.of_client("alice", "app").is_empty());
    }

    #[test]
    fn each_key_is_looked_up_for_itself() {
        let mut quotas = Quotas::default();
        quotas.set(&entity(Some("alice"), None), QuotaKey::ConsumerByteRate, Some(limit(1.0)));
        quotas.set(&entity(None, Some("*")), QuotaKey::ConsumerByteRate, Some(limit(2.0)));
        quotas.set(&entity(None, Some("*")), QuotaKey::RequestPercentage, Some(limit(3.0)));
        let found = |user, client_id| -> Vec<(QuotaKey, f64)> {
            quotas.of_client(user, client_id).iter().map(|(key, found)| (*key, found.limit.get())).collect()
        };
        let (consumer, requests) = (QuotaKey::ConsumerByteRate, QuotaKey::RequestPercentage);
        assert_eq!(found("alice", "app"), [(consumer, 1.0), (requests, 3.0)]);
        assert_eq!(found("bob", ""), [(consumer, 2.0), (requests, 3.0)], "also without a client id");
    }

    #[test]
    fn addresses_have_the_default_unless_they_have_a_quota_of_their_own() {
        let of = |part| QuotaEntity { ip: Some(part), ..QuotaEntity::default() };
        let mut quotas = Quotas::default();
        let address = |text: &str| text.parse::<IpAddr>().expect("an address");
        assert_eq!(quotas.of_address(address("10.0.0.1")), None);
        quotas.set(&of(EntityPart::Default), QuotaKey::ConnectionCreationRate, Some(limit(5.0)));
        quotas.set(&of(EntityPart::Named("10.0.0.1".to_owned())), QuotaKey::ConnectionCreationRate, Some(limit(9.0)));
        assert_eq!(quotas.of_address(address("10.0.0.1")), Some(limit(9.0)));
        assert_eq!(quotas.of_address(address("2001:db8::1")), Some(limit(5.0)));
    }

    #[test]
    fn removed_limits_leave_nothing() {
        let alice = QuotaEntity { user: Some(EntityPart::Named("alice".to_owned())), ..QuotaEntity::default() };
        let mut quotas = Quotas::default();
        quotas.set(&alice, QuotaKey::ProducerByteRate, QuotaLimit::new(0.5));
        assert_eq!(quotas.of(&alice).expect("set")[&QuotaKey::ProducerByteRate].get(), 0.5);
        quotas.set(&alice, QuotaKey::ProducerByteRate, None);
        assert!(quotas.is_empty());
        assert!([0.0, -1.0, f64::NAN, f64::INFINITY].into_iter().all(|value| QuotaLimit::new(value).is_none()));
        assert!(QuotaKey::ALL.into_iter().all(|key| QuotaKey::parse(key.name()) == Some(key)));
    }
}
