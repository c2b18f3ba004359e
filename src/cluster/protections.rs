//! Refuses a node whose file would take away what protects its cluster: the ACLs, the backups, or the encryption of credentials.
//! Startup and `coreline config check` both decide here.
//!
//! Only a key that is missing counts, as in a file that is older than the setting. Each message names the way to mean it.

use crate::controller::ClusterImage;
use crate::settings::cluster_values;
use coreline_config::tiering::URL;
use coreline_config::{AUTHORIZER_KEY, BrokerConfig, backup};
use coreline_security::keyring::{KEY, KeyId, KeyIds, OLD_KEYS};

/// Whether the credentials of a cluster are encrypted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Encryption {
    /// They are stored in plain form.
    #[default]
    Off,
    /// With this key; `None` if that is not known, as to a client.
    On(Option<KeyId>),
}

impl Encryption {
    /// Returns what the metadata say.
    pub fn of(image: &ClusterImage) -> Self {
        image.encryption.active.map_or(Self::Off, |key| Self::On(Some(key)))
    }

    /// Returns true if a node with these keys would switch it off, and has not kept the key as an old one to say so.
    pub fn is_dropped_by(self, keys: &KeyIds) -> bool {
        let Self::On(active) = self else { return false };
        keys.wanted.is_none() && active.map_or(keys.all.is_empty(), |active| !keys.all.contains(&active))
    }
}

/// What a cluster relies on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Protections {
    /// It has at least one ACL.
    pub has_acls: bool,
    /// It has used an object store, or is set to take backups.
    pub has_store: bool,
    /// Whether its credentials are encrypted.
    pub encryption: Encryption,
}

impl Protections {
    /// Returns what the metadata say.
    pub fn of(image: &ClusterImage) -> Self {
        let interval = cluster_values(image).default.and_then(|stored| stored.get(backup::INTERVAL));
        Self {
            has_acls: image.security.acls.iter().next().is_some(),
            has_store: image.object_store.location.is_some() || interval.is_some_and(|ms| ms.trim() != "0"),
            encryption: Encryption::of(image),
        }
    }

    /// Returns a reason for each one that a node with these settings would drop. It may start only if there is none.
    pub fn dropped_by(self, config: &BrokerConfig) -> Vec<String> {
        let mut reasons = Vec::new();
        if self.has_acls && config.explicit(AUTHORIZER_KEY).is_none() {
            reasons.push(format!(
                "the cluster has ACLs, but this node lacks {AUTHORIZER_KEY}, so it would allow every client everything. Add \
                 that setting and super.users to its file. To go without an authorizer, write the key with an empty value"
            ));
        }
        if self.has_store && config.quorum.is_broker && config.explicit(URL).is_none() {
            reasons.push(format!(
                "the cluster uses an object store, but this broker lacks {URL}, so it would stop backups and tiering. Add the \
                 settings of the store to its file. To go without the store, write the key with an empty value"
            ));
        }
        if self.encryption.is_dropped_by(config.credential_keys.ids()) {
            reasons.push(format!(
                "the credentials of the cluster are encrypted, but this node lacks {KEY}, so it could not read them, and would \
                 switch encryption off. Add the key to its file, or a new one if it is lost. To switch encryption off, put the \
                 key into {OLD_KEYS}"
            ));
        }
        reasons
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_security::keyring::Keyring;

    #[test]
    fn only_a_missing_key_drops_a_protection() {
        let (a, b) = ("a".repeat(32), "b".repeat(32));
        let (a, b, none) = (a.as_str(), b.as_str(), Protections::default());
        let (acls, store) = (Protections { has_acls: true, ..none }, Protections { has_store: true, ..none });
        let encrypted = Protections { encryption: Encryption::On(Keyring::of(Some('a'), &[]).ids().wanted), ..none };
        for (cluster, settings, named) in [
            (none, &[][..], None),
            (acls, &[], Some(AUTHORIZER_KEY)),
            (acls, &[(AUTHORIZER_KEY, "")], None),
            (store, &[], Some(URL)),
            (store, &[(URL, "")], None),
            (encrypted, &[], Some(KEY)),
            (encrypted, &[(OLD_KEYS, b)], Some(KEY)),
            (encrypted, &[(OLD_KEYS, a)], None),
            (encrypted, &[(KEY, b)], None),
        ] {
            let reasons = cluster.dropped_by(&BrokerConfig::of(settings));
            assert_eq!(reasons.len(), usize::from(named.is_some()), "{settings:?}: {reasons:?}");
            assert!(reasons.iter().zip(named).all(|(reason, key)| reason.contains(key)), "{reasons:?}");
        }
    }
}
