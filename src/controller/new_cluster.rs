//! Begins a new cluster whose first voters are in `controller.quorum.voters`, or were listed by `--initial-controllers`.
//! The one with the lowest node id does it, once all others have said that they are new; they get the metadata from it.
//!
//! - A node that comes back with an empty disk finds the others with their metadata, and joins them.
//! - If most of them have lost their disks, nobody begins anew: the last one still has the metadata.
//!
//! A majority would not do: a node with an empty disk and one that has never run look like a new cluster, although the
//! third has committed changes with the lost disk.
//!
//! The same `--initial-controllers` make the same files each time, so a directory cannot tell whether another disk has
//! voted under its id. It therefore never votes under the number that follows from the id:
//!
//! ```text
//! first start ─▶ a random number in Raft ─┬─ the only voter ─▶ begins alone, unless others have a cluster already
//!                                         ├─ lowest node id ─▶ begins with the numbers that all others tell, or joins
//!                                         └─ any other ──────▶ drops the list, and joins
//! ```

use super::error::ControllerError;
use super::log::{Compacted, MetadataLog, Opened};
use super::{Controller, meta_properties};
use coreline_cluster::controller::features::FeatureLevels;
use coreline_cluster::controller::format::{ListedVoters, METADATA_DIRECTORY, first_snapshot};
use coreline_cluster::controller::meta_properties::MetaProperties;
use coreline_cluster::controller::node_messages::QuorumView;
use coreline_cluster::controller::raft_log::{Replayed, SnapshotFile, encode_group, encode_snapshot, log_name};
use coreline_cluster::controller::raft_node::Durable;
use coreline_cluster::controller::voters::{Voter, Voters, voter_id};
use coreline_config::{BrokerConfig, Endpoint, NamedController};
use coreline_io::{IoErrorKind, Runtime};
use futures_util::future::join_all;
use raft::eraftpb::EntryType;
use std::time::Duration;
use uuid::Uuid;

/// The pause between two rounds of questions.
const ROUND: Duration = Duration::from_millis(200);
/// How often the log says who has not answered.
const REMINDER: Duration = Duration::from_secs(10);

/// Gives an unused directory of a listed voter a number in Raft that no other disk has had. Returns its metadata log. After
/// a crash, the next start does it again.
pub(super) async fn become_new_voter(
    runtime: &Runtime,
    config: &BrokerConfig,
    properties: &mut MetaProperties,
    listed: &ListedVoters,
) -> Result<(MetadataLog, Durable), ControllerError> {
    let id = voter_id(Uuid::from_u64_pair(runtime.next_u64(), runtime.next_u64()));
    properties.voter_id = Some(id);
    meta_properties::write(runtime, &config.data_dir, properties).await?;
    let voters: Vec<&Voter> = listed.voters.values().collect();
    if let [only] = voters[..] {
        let voters = Voters::from([(id, Voter { id, ..only.clone() })]);
        let (snapshot, _) = first_snapshot(&properties.cluster_id, &voters, &listed.levels);
        return replace_list(runtime, config, Some(&snapshot)).await;
    }
    let is_first = voters.iter().all(|voter| voter.node.0 >= config.node_id);
    // Where the settings name the voters, they say who begins.
    if is_first && config.quorum.voters.is_empty() {
        return MetadataLog::load(runtime, config, true).await;
    }
    replace_list(runtime, config, None).await
}

/// Replaces the snapshot of an unused directory, which lists the first voters. Without another one, the directory is left
/// as that of a node that joins. Returns the metadata log.
async fn replace_list(
    runtime: &Runtime,
    config: &BrokerConfig,
    with: Option<&SnapshotFile>,
) -> Result<(MetadataLog, Durable), ControllerError> {
    let directory = config.data_dir.join(METADATA_DIRECTORY);
    let (snapshot, copy) = (directory.join("snapshot"), directory.join("snapshot-copy"));
    match runtime.remove_file(&copy).await {
        Err(error) if error.kind == IoErrorKind::NotFound => {}
        removed => removed?,
    }
    if let Some(other) = with {
        runtime.write_file_atomic(&snapshot, &encode_snapshot(other)).await?;
    } else {
        runtime.write_file_atomic(&directory.join(log_name(0)), &encode_group(1, &[], None)).await?;
        runtime.remove_file(&snapshot).await?;
        // The load removes the log that followed the snapshot.
        runtime.sync_dir(&directory).await?;
    }
    MetadataLog::load(runtime, config, true).await
}

impl Controller {
    /// Writes the first snapshot once all other first voters have answered, and returns true. Returns false if there is
    /// a cluster already, or if another node begins it.
    pub(super) async fn form(&self, opened: &mut Opened) -> Result<bool, ControllerError> {
        let listed = self.node.directory.look(|found| ListedVoters::of_unused(&opened.durable, found)).flatten();
        if let Some(listed) = listed.filter(|listed| listed.voters.len() > 1) {
            return self.form_listed(opened, &listed).await;
        }
        let named = &self.node.config.quorum.voters;
        if !opened.is_new || named.iter().map(|named| named.node).min() != Some(self.node.config.node_id) {
            return Ok(false);
        }
        let Some(voters) = self.find_new_voters(named, "controller.quorum.voters").await else { return Ok(false) };
        let (snapshot, hard_state) =
            first_snapshot(&self.node.directory.cluster_id(), &voters, &FeatureLevels::default());
        opened.log.replace(&Compacted::new(&snapshot, &[], &hard_state)).await?;
        let log = Replayed { hard_state: Some(hard_state), ..Replayed::default() };
        opened.durable = Durable { snapshot: Some(snapshot), log };
        Ok(true)
    }

    /// Does the same on the first of the nodes in `--initial-controllers`.
    async fn form_listed(&self, opened: &mut Opened, listed: &ListedVoters) -> Result<bool, ControllerError> {
        let named = |voter: &Voter| {
            let address = Endpoint { host: voter.host.clone(), port: voter.port };
            NamedController { node: voter.node.0, address }
        };
        let named: Vec<NamedController> = listed.voters.values().map(named).collect();
        let voters = self.find_new_voters(&named, "--initial-controllers").await;
        let snapshot =
            voters.map(|voters| first_snapshot(&self.node.directory.cluster_id(), &voters, &listed.levels).0);
        (opened.log, opened.durable) = replace_list(&self.node.runtime, &self.node.config, snapshot.as_ref()).await?;
        opened.image = None;
        Ok(snapshot.is_some())
    }

    /// Waits until all `named` nodes have said that they are new, and returns them. `None` if one of them, or a bootstrap
    /// server, has metadata, or if this node cannot vote. `source` says where they are named.
    async fn find_new_voters(&self, named: &[NamedController], source: &str) -> Option<Voters> {
        let me = self.node.as_voter()?;
        let others: Vec<_> = named.iter().filter(|other| other.node != me.node.0).collect();
        let mut addresses: Vec<&Endpoint> = others.iter().map(|other| &other.address).collect();
        // The list may be years old, and the cluster on other machines by now.
        let servers = self.node.config.quorum.servers.iter();
        addresses.extend(servers.filter(|server| named.iter().all(|named| named.address != **server)));
        let mut remind_at = self.node.now() + REMINDER / 5;
        loop {
            let views = join_all(addresses.iter().map(|address| self.contacts.find(address))).await;
            if views.iter().flatten().any(|view| !view.voters.is_empty()) {
                // There is a cluster, without this directory: its node had another one before.
                return None;
            }
            let answered: Vec<Option<Voter>> = views.into_iter().map(|view| view?.me).collect();
            let (mut voters, mut missing) = (Voters::from([(me.id, me.clone())]), Vec::new());
            for (NamedController { node, address }, there) in others.iter().zip(&answered) {
                let mut found = there.iter().chain(answered[others.len()..].iter().flatten());
                match (found.find(|voter| voter.node.0 == *node), there) {
                    (Some(voter), _) => drop(voters.insert(voter.id, voter.clone())),
                    (None, Some(voter)) => missing.push(format!("{node} (node {} responds at {address})", voter.node)),
                    (None, None) => missing.push(format!("{node} at {address}")),
                }
            }
            if missing.is_empty() {
                tracing::info!(
                    cluster_id = self.node.directory.cluster_id(),
                    voters = voters.len(),
                    "bootstrapping a new cluster"
                );
                return Some(voters);
            }
            if self.node.now() >= remind_at {
                remind_at = self.node.now() + REMINDER;
                let missing = missing.join(", ");
                tracing::info!(
                    "waiting for all nodes in {source} before bootstrapping a new cluster; missing: {missing}"
                );
            }
            self.node.runtime.sleep(ROUND).await;
        }
    }

    /// Refuses to decide alone if another controller knows of changes that this node lacks: what is committed is on the disk
    /// of an only voter. So that disk was lost, and an empty one formatted with the flags of the first time; or the directory
    /// comes from a time before others got votes. Both clusters would change on their own, and brokers would follow either
    /// of them.
    ///
    /// This does not wait for nodes that do not run yet.
    pub(super) async fn check_is_newest(&self, durable: &Durable) -> Result<(), ControllerError> {
        // Without this, a single node would ask itself at each start.
        let names_others = self.node.config.quorum.names_others;
        let Some(last) = self.last_if_alone(durable).filter(|_| names_others) else { return Ok(()) };
        let others = self.contacts.controllers();
        let views = join_all(others.iter().map(|other| self.contacts.find(other))).await;
        let has_more = |view: &QuorumView| view.has_more_than(last);
        let found = others.iter().zip(views).find(|(_, view)| view.as_ref().is_some_and(has_more));
        let Some((address, _)) = found else { return Ok(()) };
        Err(ControllerError::NotOurs(format!(
            "{directory} was formatted to bootstrap a cluster, or was restored from a backup, but the controller at \
             {address} already has metadata of that cluster. To join it, move meta.properties and \
             __cluster_metadata-0 out of {directory}, and run `coreline storage format --no-initial-controllers` with \
             the same cluster ID. If all its voters are lost, first run `coreline quorum recover` on a node that has \
             the metadata",
            directory = self.node.config.data_dir.display()
        )))
    }

    /// Returns the index of the last entry if this node is the only voter, as far as its disk tells.
    fn last_if_alone(&self, Durable { snapshot, log }: &Durable) -> Option<u64> {
        let has_joined = self.node.directory.has_joined();
        let is_first = snapshot.as_ref().map_or(!has_joined, |snapshot| snapshot.voters == [self.node.id]);
        // An entry of any other kind changes the voters.
        let is_only = is_first && log.entries.iter().all(|entry| entry.entry_type == EntryType::EntryNormal);
        let begun = snapshot.as_ref().map_or(0, |snapshot| snapshot.index);
        is_only.then(|| log.entries.last().map_or(begun, |entry| entry.index))
    }
}
