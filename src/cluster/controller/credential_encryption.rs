//! Decides which key encrypts the credentials in the metadata, and converts them to it.
//!
//! The image holds credentials as they are stored, and whoever uses one [decrypts](coreline_security::keyring) it. So images are
//! equal on all nodes, and snapshots, backups and repairs need no key.
//!
//! Each node records which keys it has. The cluster changes to a key only when all its nodes want it, so during a rolling
//! restart every node can read every credential:
//!
//! ```text
//! node 1   node 2   node 3   active key
//! A        A        A        A
//! B, A     B, A     A        A
//! B, A     B, A     B, A     B: the active controller converts the credentials, some at a time
//! ```

use super::commands::{Command, MirrorCommand, SecurityCommand};
use super::encoding::{DecodeError, Decoder, put_bytes};
use super::image::ClusterImage;
use super::mirrors::{Link, MirrorChange};
use super::records::{ConfigResource, MetadataRecord};
use super::security::SecurityChange;
use bytes::BytesMut;
use coreline_config::dynamic_key_stores::is_credential;
use coreline_formats::cold::Gather;
use coreline_formats::ids::BrokerId;
use coreline_security::keyring::{self, KeyId, KeyIds, Keyring, Place};
use coreline_security::protocol::ScramHash;
use coreline_security::scram::ScramCredential;
use coreline_security::{Mechanism, Secret};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The most credentials that one command converts.
const CONVERTED_MAX: usize = 250;

/// One change of an [`EncryptionImage`]. It is stored as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EncryptionChange {
    /// A node has these keys.
    Node(BrokerId, KeyIds),
    /// See [`EncryptionImage::active`].
    Active(Option<KeyId>),
}

impl EncryptionChange {
    /// The number of this kind of metadata record.
    pub(super) const KIND: u8 = 64;

    pub(super) fn encode(&self, b: &mut BytesMut) {
        put_bytes(b, &serde_json::to_vec(self).expect("it has no maps"));
    }

    pub(super) fn decode(d: &mut Decoder) -> Result<Self, DecodeError> {
        serde_json::from_slice(&d.bytes()?)
            .or_else(|_| d.fail_newer("a known change of encryption keys; the log was written by a newer Coreline"))
    }
}

/// What the metadata holds about encryption keys. It is empty in a cluster that has none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EncryptionImage {
    /// Only nodes that have a key.
    nodes: BTreeMap<BrokerId, KeyIds>,
    /// The key with which new credentials are stored; `None` if they are stored in plain form.
    pub active: Option<KeyId>,
}

impl EncryptionImage {
    /// Returns true if the metadata says that a node has exactly these keys.
    pub fn knows(&self, node: BrokerId, keys: &KeyIds) -> bool {
        self.nodes.get(&node).map_or(keys.all.is_empty(), |known| known == keys)
    }

    /// Returns the active key if it is not among these.
    pub fn missing_in(&self, keys: &KeyIds) -> Option<KeyId> {
        self.active.filter(|active| !keys.all.contains(active))
    }

    pub(super) fn apply(&mut self, change: &EncryptionChange) {
        match change {
            EncryptionChange::Node(node, keys) if keys.all.is_empty() => drop(self.nodes.remove(node)),
            EncryptionChange::Node(node, keys) => drop(self.nodes.insert(*node, keys.clone())),
            EncryptionChange::Active(key) => self.active = *key,
        }
    }

    pub(super) fn to_changes(&self) -> impl Iterator<Item = EncryptionChange> {
        let nodes = self.nodes.iter().map(|(node, keys)| EncryptionChange::Node(*node, keys.clone()));
        nodes.chain(self.active.map(|key| EncryptionChange::Active(Some(key))))
    }
}

/// Returns the other nodes of the cluster, also those that are down, with their keys.
fn others(image: &ClusterImage, node: BrokerId) -> impl Iterator<Item = (BrokerId, Option<&KeyIds>)> {
    let all: BTreeSet<BrokerId> = image.brokers.keys().copied().chain(image.voters.values().map(|v| v.node)).gather();
    all.into_iter().filter(move |other| *other != node).map(|other| (other, image.encryption.nodes.get(&other)))
}

/// Returns the nodes that keep the cluster from changing to the key that `node` wants.
pub fn dissenters(image: &ClusterImage, node: BrokerId, keys: &KeyIds) -> Vec<BrokerId> {
    others(image, node).filter(|(_, has)| has.and_then(|has| has.wanted) != keys.wanted).map(|(id, _)| id).collect()
}

/// Returns the active key if `node` lacks it, and another node that has it.
pub fn forgotten_key(image: &ClusterImage, node: BrokerId, keys: &KeyIds) -> Option<(KeyId, BrokerId)> {
    let key = image.encryption.missing_in(keys)?;
    others(image, node).find(|(_, has)| has.is_some_and(|has| has.all.contains(&key))).map(|(other, _)| (key, other))
}

/// A secret in the metadata. The display names it without its value.
///
/// Delegation tokens are none: their HMAC is not stored, but computed from `delegation.token.secret.key`.
#[derive(Clone, Copy)]
pub enum Credential<'a> {
    /// The password of a user.
    Scram(&'a str, ScramHash, &'a ScramCredential),
    /// The security settings of a mirror.
    Mirror(&'a str, &'a Link),
    /// A dynamic setting of a broker, with its value.
    Setting(BrokerId, &'a str, &'a str),
}

impl fmt::Display for Credential<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Scram(user, hash, _) => write!(f, "the {} password of user {user:?}", Mechanism::Scram(*hash).name()),
            Self::Mirror(name, _) => write!(f, "the source credentials of mirror {name}"),
            Self::Setting(broker, key, _) => write!(f, "{key} of broker {broker}"),
        }
    }
}

impl fmt::Debug for Credential<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Credential<'_> {
    /// Returns the key with which it is encrypted. All values of one credential are converted together.
    pub fn key(self) -> Option<KeyId> {
        KeyId::of(match self {
            Self::Scram(_, _, credential) => credential.stored_key.expose(),
            Self::Mirror(_, link) => link.access.security.values().next()?.expose(),
            Self::Setting(_, _, value) => value.as_bytes(),
        })
    }

    /// Returns true if a node with these keys can decrypt it, or need not.
    pub fn is_readable(self, keys: &KeyIds) -> bool {
        self.key().is_none_or(|key| keys.all.contains(&key))
    }

    /// Returns the record that stores it again.
    fn to_record(self) -> MetadataRecord {
        match self {
            Self::Scram(user, hash, credential) => {
                let (user, credential) = (user.to_owned(), Some(credential.clone()));
                MetadataRecord::Security(SecurityChange::Scram { user, hash, credential })
            }
            Self::Mirror(name, link) => {
                MetadataRecord::Mirror(MirrorChange::Link(name.to_owned(), Some(Box::new(link.clone()))))
            }
            Self::Setting(broker, key, value) => MetadataRecord::ConfigChanged {
                resource: ConfigResource::Broker(Some(broker)),
                name: key.to_owned(),
                value: Some(value.to_owned()),
            },
        }
    }
}

/// Returns all credentials in the metadata.
pub fn credentials(image: &ClusterImage) -> impl Iterator<Item = Credential<'_>> {
    let users =
        image.security.scram.iter().map(|((user, hash), credential)| Credential::Scram(user, *hash, credential));
    let links = image.mirrors.links.iter().filter(|(_, link)| !link.access.security.is_empty());
    let of_brokers = image.broker_configs.iter().filter_map(|(broker, settings)| Some(((*broker)?, settings)));
    let settings = of_brokers.flat_map(|(broker, settings)| {
        let secret = settings.iter().filter(|(key, _)| is_credential(key));
        secret.map(move |(key, value)| Credential::Setting(broker, key, value))
    });
    links.map(|(name, link)| Credential::Mirror(name, link)).chain(settings).chain(users)
}

/// Returns the metadata for a backup: without the passwords and private keys that are not encrypted. Whoever can read the bucket
/// could otherwise log in at the source of a mirror. Hashes stay, because nobody could log in to the restored cluster without them.
pub fn without_plain_secrets(image: &ClusterImage) -> ClusterImage {
    let mut kept = image.clone();
    for credential in credentials(image).filter(|credential| credential.key().is_none()) {
        match credential {
            Credential::Mirror(name, link) if link.access.security.keys().any(|key| may_be_secret(key)) => {
                let mut link = link.clone();
                link.access.security.values_mut().for_each(|value| *value = keyring::left_out());
                kept.apply(&Credential::Mirror(name, &link).to_record());
            }
            // A restore drops the settings of single brokers anyway.
            Credential::Setting(broker, key, _) => kept.apply(&MetadataRecord::ConfigChanged {
                resource: ConfigResource::Broker(Some(broker)),
                name: key.to_owned(),
                value: None,
            }),
            Credential::Mirror(..) | Credential::Scram(..) => {}
        }
    }
    kept
}

/// Returns false for the settings of a mirror that are known to hold no secret.
fn may_be_secret(key: &str) -> bool {
    let is_public_tls = key.starts_with("ssl.") && !key.ends_with(".password") && !key.ends_with(".key");
    !is_public_tls && !["security.protocol", "sasl.mechanism"].contains(&key)
}

/// The numbers of credentials by their state, as one node sees them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Census {
    /// Those that are not encrypted.
    pub plain: usize,
    /// Those with the active key.
    pub active_key: usize,
    /// Those with another key that the node has.
    pub old_key: usize,
    /// Those with a key that it lacks.
    pub unreadable: usize,
    /// Those that it could convert to the active key.
    pub due: usize,
}

impl Census {
    /// Counts for a node with these keys.
    pub fn of(image: &ClusterImage, keys: &KeyIds) -> Self {
        let (mut census, active) = (Self::default(), image.encryption.active);
        for key in credentials(image).map(Credential::key) {
            match key {
                None => census.plain += 1,
                // No key would help, and its mirror reports it.
                Some(KeyId::LEFT_OUT) => {}
                Some(key) if !keys.all.contains(&key) => census.unreadable += 1,
                Some(_) if key == active => census.active_key += 1,
                Some(_) => census.old_key += 1,
            }
        }
        census.due = match active {
            Some(_) => census.old_key + census.plain,
            None if keys.wanted.is_none() => census.old_key,
            // The key has returned to this node, and the others have yet to get it.
            None => 0,
        };
        census
    }
}

/// Evaluates [`Command::UpdateEncryption`]. The credentials that are due come back unchanged, for [`convert`].
pub(super) fn update(image: &ClusterImage, node: BrokerId, keys: &KeyIds) -> Vec<MetadataRecord> {
    let (mut records, mut active) = (Vec::new(), image.encryption.active);
    if !image.encryption.knows(node, keys) {
        records.push(MetadataRecord::Encryption(EncryptionChange::Node(node, keys.clone())));
    }
    if active != keys.wanted && dissenters(image, node, keys).is_empty() {
        active = keys.wanted;
        records.push(MetadataRecord::Encryption(EncryptionChange::Active(active)));
    }
    if active.is_some() || keys.wanted.is_none() {
        let due = credentials(image).filter(|credential| credential.key() != active && credential.is_readable(keys));
        records.extend(due.take(CONVERTED_MAX).map(Credential::to_record));
    }
    records
}

/// Gives the credentials in the records of a command the active key, before they are stored. One that the active controller
/// cannot convert stays as it is.
pub fn convert(image: &ClusterImage, records: &mut [MetadataRecord], keys: &Keyring, random: &mut dyn FnMut() -> u64) {
    if keys.ids().all.is_empty() {
        return;
    }
    let mut active = image.encryption.active;
    for record in records {
        let to = active;
        let mut convert = |place: &Place, value: &mut Secret| {
            if (to.is_some() || keys.ids().wanted.is_none())
                && let Ok(converted) = keys.convert(place, value.expose(), to, random)
            {
                *value = converted;
            }
        };
        match record {
            MetadataRecord::Encryption(EncryptionChange::Active(key)) => active = *key,
            MetadataRecord::Security(SecurityChange::Scram { user, hash, credential: Some(credential) }) => {
                let [of_stored, of_server] = Place::of_scram(user, *hash);
                convert(&of_stored, &mut credential.stored_key);
                convert(&of_server, &mut credential.server_key);
            }
            MetadataRecord::Mirror(MirrorChange::Link(_, Some(link))) => {
                let access = &mut link.access;
                for (key, value) in &mut access.security {
                    convert(&Place::of_mirror(&access.bootstrap, key), value);
                }
            }
            MetadataRecord::ConfigChanged {
                resource: ConfigResource::Broker(Some(broker)),
                name,
                value: Some(value),
            } if is_credential(name) => {
                let mut secret = Secret::new(value.as_bytes());
                convert(&Place::of_setting(broker.0, name), &mut secret);
                *value = String::from_utf8_lossy(secret.expose()).into_owned();
            }
            _ => {}
        }
    }
}

/// Returns true if a command brings a new credential. A controller without the active key must refuse it.
pub fn has_credentials(command: &Command) -> bool {
    match command {
        Command::Security(SecurityCommand::AlterScram(all)) => all.iter().any(|one| one.credential.is_some()),
        Command::Mirror(_, MirrorCommand::Create(link) | MirrorCommand::Reverse(link, _)) => {
            !link.access.security.is_empty()
        }
        Command::Mirror(_, MirrorCommand::Alter { access: Some(access), .. }) => !access.security.is_empty(),
        Command::AlterConfigs { changes, .. } => changes
            .iter()
            .flat_map(|change| &change.operations)
            .any(|(key, _, value)| value.is_some() && is_credential(key)),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::mirrors::SourceAccess;
    use crate::controller::records::{decode_records, encode_image};

    const HASH: ScramHash = ScramHash::Sha256;

    #[test]
    fn a_backup_gets_no_plain_secret_of_a_mirror() {
        let table = [
            ("ssl.truststore.location", true),
            ("sasl.jaas.config", false),
            ("ssl.keystore.key", false),
            ("ssl.key.password", false),
            ("sasl.oauthbearer.client.credentials.client.secret", false),
        ];
        for (key, is_kept) in table {
            let security = [(key.to_owned(), Secret::new("hush"))].into();
            let link = Link { access: SourceAccess { bootstrap: "old:9092".to_owned(), security }, ..Link::default() };
            let mut image = ClusterImage::default();
            image.apply(&Credential::Mirror("m", &link).to_record());
            let kept = without_plain_secrets(&image);
            let expected = if is_kept { Secret::new("hush") } else { keyring::left_out() };
            assert_eq!(kept.mirrors.links["m"].access.security[key], expected, "{key}");
            assert_eq!(Census::of(&kept, &KeyIds::default()).unreadable, 0);
        }
    }

    fn password() -> ScramCredential {
        ScramCredential {
            salt: vec![1],
            stored_key: Secret::new("hush"),
            server_key: Secret::new("hush"),
            iterations: 4096,
        }
    }

    /// Returns a cluster of 2 brokers, with a mirror, a setting, and this number of users.
    fn cluster(users: usize) -> ClusterImage {
        let security = BTreeMap::from([("sasl.jaas.config".to_owned(), Secret::new("hush"))]);
        let link = Link { access: SourceAccess { bootstrap: "a:1".to_owned(), security }, ..Link::default() };
        let mut records = vec![
            Credential::Mirror("m", &link).to_record(),
            Credential::Setting(BrokerId(1), "listener.name.a.ssl.key.password", "hush").to_record(),
        ];
        records.extend((0..users).map(|user| Credential::Scram(&user.to_string(), HASH, &password()).to_record()));
        records.extend([1, 2].map(|id| MetadataRecord::BrokerRegistered {
            id: BrokerId(id),
            host: "h".to_owned(),
            port: 1,
            rack: None,
            epoch: 1,
            member: None,
        }));
        ClusterImage::from_records(1, &records)
    }

    /// Carries out the command of a node that is the active controller. Returns the number of its records.
    fn report(image: &mut ClusterImage, node: i32, keys: &Keyring) -> usize {
        let mut records = update(image, BrokerId(node), keys.ids());
        convert(image, &mut records, keys, &mut || 4);
        records.iter().for_each(|record| image.apply(record));
        records.len()
    }

    fn has_plain_secret(image: &ClusterImage) -> bool {
        // The second form is that of JSON.
        ["hush", "104,117,115,104"].iter().any(|form| String::from_utf8_lossy(&encode_image(image)).contains(form))
    }

    #[test]
    fn a_key_is_used_once_all_nodes_want_it() {
        let (mut image, a, b) = (cluster(1), Keyring::of(Some('a'), &[]), Keyring::of(Some('b'), &['a']));
        let plain = image.clone();
        report(&mut image, 1, &a);
        assert!(has_plain_secret(&image) && dissenters(&image, BrokerId(1), a.ids()) == [BrokerId(2)]);
        report(&mut image, 2, &a);
        assert!(!has_plain_secret(&image));
        assert_eq!(ClusterImage::from_records(1, &decode_records(encode_image(&image)).expect("ours")), image);
        report(&mut image, 1, &b);
        assert_eq!(Census::of(&image, a.ids()), Census { active_key: 3, ..Census::default() }, "node 2 has only A");
        report(&mut image, 2, &b);
        assert_eq!(Census::of(&image, a.ids()), Census { unreadable: 3, ..Census::default() });
        assert_eq!(b.decrypt_scram("0", HASH, &image.security.scram[&("0".to_owned(), HASH)]), Ok(password()));
        for keys in [Keyring::of(None, &['b']), Keyring::default()] {
            (1..=2).for_each(|node| assert!(report(&mut image, node, &keys) > 0));
        }
        assert_eq!(image, plain, "encryption can be turned off");
    }

    #[test]
    fn credentials_whose_key_is_lost_stay_until_it_returns() {
        let (mut image, a, none) = (cluster(1), Keyring::of(Some('a'), &[]), Keyring::default());
        (1..=2).for_each(|node| assert!(report(&mut image, node, &a) > 0));
        report(&mut image, 1, &none);
        assert_eq!(forgotten_key(&image, BrokerId(1), none.ids()), a.ids().wanted.zip(Some(BrokerId(2))));
        report(&mut image, 2, &none);
        assert_eq!((image.encryption.active, Census::of(&image, none.ids()).unreadable), (None, 3));
        let new = Keyring::of(Some('b'), &['a']);
        (1..=2).for_each(|node| assert!(report(&mut image, node, &new) > 0));
        assert_eq!(Census::of(&image, new.ids()), Census { active_key: 3, ..Census::default() });
    }

    /// All nodes were started without the key, and now get it back one by one.
    #[test]
    fn a_node_that_wants_encryption_never_decrypts() {
        let (mut image, a) = (cluster(1), Keyring::of(Some('a'), &[]));
        (1..=2).for_each(|node| assert!(report(&mut image, node, &a) > 0));
        (1..=2).for_each(|node| assert!(report(&mut image, node, &Keyring::default()) > 0));
        report(&mut image, 1, &a);
        assert!(!has_plain_secret(&image));
        assert_eq!(Census::of(&image, a.ids()).due, 0);
    }

    #[test]
    fn many_credentials_take_several_commands() {
        let a = Keyring::of(Some('a'), &[]);
        let mut image = cluster(CONVERTED_MAX);
        assert_eq!([1, 2, 2, 2].map(|node| report(&mut image, node, &a)), [1, 2 + CONVERTED_MAX, 2, 0]);
    }
}
