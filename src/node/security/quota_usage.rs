//! What a request uses of its client's quotas. Connections count requests here, and handlers what only they know. The
//! response tells the client how long it must wait, and the connection serves no other request for so long.
//!
//! | quota | what is counted | when it is too much |
//! | --- | --- | --- |
//! | `producer_byte_rate` | bytes of Produce requests | the client waits |
//! | `consumer_byte_rate` | bytes of records in Fetch responses | the response has no records, and the client waits for its turn |
//! | `request_percentage` | time for which a request holds cores | the client waits, at most for a window |
//! | `controller_mutation_rate` | created and deleted partitions | the change is refused, and the client waits |
//!
//! A connection finds the quotas of its client with the first request, and again after they have changed.

use super::quota_ledger::{Ledger, Owner};
use coreline_formats::cold::Gather;
use coreline_formats::protocol::{Api, ApiKey, Request, ResponseFrame, throttle_time};
use coreline_io::{Monotonic, Runtime};
use coreline_security::acl_binding::Operation;
use coreline_security::quota::{ClientLimit, QuotaKey, Quotas};
use coreline_security::time_quota::{TimeAccount, TimeQuota, on_core};
use coreline_security::{Identity, Principal, Resource, Rights};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

/// The first version of AddPartitionsToTxn that only brokers send (KIP-890).
const ADD_PARTITIONS_OF_BROKERS: i16 = 4;
/// Clients are told milliseconds. What is owed for a shorter wait is added to the next one.
const WAIT_MIN: Duration = Duration::from_millis(1);

/// Returns true for the requests of other nodes, which have no quotas. Anybody can send such a request: as in Kafka, one
/// that will be refused counts like any other.
fn is_of_nodes(request: &Request, rights: &Rights) -> bool {
    let may = |operation| rights.sees(operation, Resource::Cluster);
    match request.api.key {
        ApiKey::NodeCall
        | ApiKey::ReplicaFetch
        | ApiKey::Forward
        | ApiKey::ShareCall
        | ApiKey::BackupCall
        | ApiKey::PaceMoves => may(Operation::ClusterAction),
        ApiKey::WriteTxnMarkers => may(Operation::ClusterAction) || may(Operation::Alter),
        ApiKey::AddPartitionsToTxn => {
            request.header.api_version >= ADD_PARTITIONS_OF_BROKERS && may(Operation::ClusterAction)
        }
        _ => false,
    }
}

/// The first version whose clients know `THROTTLING_QUOTA_EXCEEDED` (KIP-599). Changes of older ones are never refused.
const fn strict_since(key: ApiKey) -> i16 {
    match key {
        ApiKey::CreateTopics => 6,
        ApiKey::DeleteTopics => 5,
        ApiKey::CreatePartitions => 3,
        _ => 0,
    }
}

/// The quotas of a connection's client, once they have been looked up.
#[derive(Debug, Default)]
pub struct KnownQuotas(RefCell<Option<Rc<Known>>>);

/// The quotas of one client.
#[derive(Debug)]
struct Known {
    /// The quotas of the cluster at that time. Newer ones are elsewhere, as long as this exists.
    quotas: Weak<Quotas>,
    principal: Arc<Principal>,
    client_id: Option<Arc<str>>,
    /// The quotas that hold for the client, and who uses them.
    owners: BTreeMap<QuotaKey, Owner>,
    time: TimeQuota,
    ledger: Arc<Ledger>,
    /// When the wait ends for which records were held back. See [`Usage::holds_back`].
    turn: Cell<Option<Monotonic>>,
}

impl Known {
    fn find(ledger: &Arc<Ledger>, quotas: &Arc<Quotas>, identity: &Identity, client_id: Option<&Arc<str>>) -> Self {
        let user = identity.principal.name.as_str();
        let id = client_id.map_or("", |id| &**id);
        let owner = |(key, found): (QuotaKey, ClientLimit)| {
            let name = (found.by_user.then_some(user), found.by_client_id.then_some(id));
            (key, ledger.owner(key, found.limit, name))
        };
        let owners: BTreeMap<QuotaKey, Owner> = quotas.of_client(user, id).into_iter().map(owner).gather();
        let time =
            owners.get(&QuotaKey::RequestPercentage).map(|owner| TimeQuota::new(Account(Arc::clone(ledger), *owner)));
        Self {
            quotas: Arc::downgrade(quotas),
            principal: Arc::clone(&identity.principal),
            client_id: client_id.cloned(),
            owners,
            time: time.unwrap_or_default(),
            ledger: Arc::clone(ledger),
            turn: Cell::default(),
        }
    }

    /// Returns true if these are the quotas of this client.
    fn is_of(&self, quotas: &Arc<Quotas>, identity: &Identity, client_id: Option<&Arc<str>>) -> bool {
        std::ptr::eq(self.quotas.as_ptr(), Arc::as_ptr(quotas))
            && Arc::ptr_eq(&self.principal, &identity.principal)
            && self.client_id.as_deref() == client_id.map(|id| &**id)
    }

    /// Returns true if the client may use only a part of the core's time.
    fn limits_time(&self) -> bool {
        self.time.is_limited()
    }
}

/// The place in the ledger where the time of a client is counted.
#[derive(Debug)]
struct Account(Arc<Ledger>, Owner);

impl TimeAccount for Account {
    /// If it is too much, the client learns it with the next response whose own time is counted.
    fn spend(&self, now: u64, held: u64) {
        let Self(ledger, owner) = self;
        ledger.spend(owner, Monotonic { nanos: now }, held as f64);
    }
}

impl KnownQuotas {
    /// Returns true if the time of the client's requests is limited, as far as the connection knows.
    pub(crate) fn limit_time(&self) -> bool {
        self.0.borrow().as_ref().is_some_and(|known| known.limits_time())
    }

    /// Returns the quotas of the client that sends a request; `None` if it has none.
    fn of(
        &self,
        ledger: &Arc<Ledger>,
        quotas: &Arc<Quotas>,
        identity: &Identity,
        client_id: Option<&Arc<str>>,
    ) -> Option<Rc<Known>> {
        let mut known = self.0.borrow_mut();
        if !known.as_ref().is_some_and(|known| known.is_of(quotas, identity, client_id)) {
            *known = Some(Rc::new(Known::find(ledger, quotas, identity, client_id)));
        }
        known.as_ref().filter(|known| !known.owners.is_empty()).cloned()
    }
}

/// The [turns](Usage::holds_back) of the users of the REST proxy, who have no connection that could remember them.
#[derive(Debug, Default)]
pub struct HttpTurns(Mutex<BTreeMap<String, Monotonic>>);

impl HttpTurns {
    fn all(&self) -> MutexGuard<'_, BTreeMap<String, Monotonic>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Gives a fetch the turn of its user.
    pub fn lend(&self, usage: &Usage) {
        if let Some(Counted { known, .. }) = usage.0.as_deref() {
            known.turn.set(self.all().remove(&known.principal.name));
        }
    }

    /// Keeps the turn that a fetch has got, or has not used.
    pub fn keep(&self, usage: &Usage) {
        if let Some(Counted { known, .. }) = usage.0.as_deref()
            && let Some(turn) = known.turn.get()
        {
            self.all().insert(known.principal.name.clone(), turn);
        }
    }
}

/// A request, and who has sent it.
#[derive(Clone, Copy, Debug)]
pub struct Received<'a> {
    /// The client.
    pub identity: &'a Identity,
    /// What the client may do.
    pub rights: &'a Rights,
    /// API, version and client id.
    pub request: &'a Request,
    /// The size of the request with its header.
    pub bytes: usize,
    /// Nanoseconds for which reading it has held the core, if they were measured.
    pub core_nanos: u64,
}

/// See the [module](self). Clones are of the same request.
#[derive(Clone, Debug, Default)]
pub struct Usage(Option<Rc<Counted>>);

/// The usage of a request whose client has a quota.
#[derive(Debug)]
struct Counted {
    known: Rc<Known>,
    api: &'static Api,
    response_version: i16,
    /// Whether changes may be refused.
    is_strict: bool,
    /// How long the request has held the core, as far as it is not counted yet.
    core_nanos: Cell<u64>,
    /// The longest wait, and the quota because of which the client must wait.
    wait: Cell<Option<(QuotaKey, Duration)>>,
}

impl Counted {
    /// Counts what the request has used, and lets the client wait if that is too much.
    fn spend(&self, key: QuotaKey, now: Monotonic, amount: f64) {
        if let Some(owner) = self.known.owners.get(&key) {
            self.delay(key, self.known.ledger.spend(owner, now, amount));
        }
    }

    /// Counts `amount` if there is room for `needed`. Otherwise returns false and lets the client wait.
    fn try_spend(&self, key: QuotaKey, now: Monotonic, amount: f64, needed: f64) -> bool {
        let Some(owner) = self.known.owners.get(&key) else { return true };
        match self.known.ledger.try_spend(owner, now, amount, needed) {
            Ok(()) => true,
            Err(wait) => {
                // The client must be told that it has to wait, or it would take the response for a complete one.
                self.delay(key, wait.max(WAIT_MIN));
                false
            }
        }
    }

    fn delay(&self, key: QuotaKey, wait: Duration) {
        if wait >= WAIT_MIN && self.wait.get().is_none_or(|(_, longest)| wait > longest) {
            self.wait.set(Some((key, wait)));
        }
    }
}

impl Usage {
    /// Begins to count a request. Without quotas this costs one look.
    pub(super) fn begin(
        clock: &Runtime,
        ledger: &Arc<Ledger>,
        quotas: &Arc<Quotas>,
        known: &KnownQuotas,
        received: Received<'_>,
    ) -> Self {
        let Received { identity, rights, request, bytes, core_nanos } = received;
        if quotas.is_empty() || is_of_nodes(request, rights) {
            return Self::default();
        }
        let Some(known) = known.of(ledger, quotas, identity, request.header.client_id.as_ref()) else {
            return Self::default();
        };
        let counted = Counted {
            known,
            api: request.api,
            response_version: request.response_version(),
            is_strict: request.header.api_version >= strict_since(request.api.key),
            core_nanos: Cell::new(core_nanos),
            wait: Cell::default(),
        };
        if request.api.key == ApiKey::Produce {
            counted.spend(QuotaKey::ProducerByteRate, clock.now(), bytes as f64);
        }
        Self(Some(Rc::new(counted)))
    }

    /// Returns true if the client has a quota.
    pub fn is_counted(&self) -> bool {
        self.0.is_some()
    }

    /// Returns how many bytes of records a Fetch response may have. More would never fit into the client's quota. Never 0:
    /// a fetch that may have nothing would not wait for records, and come again at once.
    pub fn fetch_bytes_max(&self) -> usize {
        let owner = self.0.as_ref().and_then(|counted| counted.known.owners.get(&QuotaKey::ConsumerByteRate));
        owner.map_or(usize::MAX, |owner| (owner.at_once() as usize).max(1))
    }

    /// Counts records that a Fetch response would hold. Returns true if they must not be sent now: the client gets an
    /// empty response, and asks again later.
    ///
    /// A client that has waited as it was told gets its records even if others who share the quota have taken the room meanwhile.
    /// Otherwise, those with smaller responses would always come first. The debt then makes all of them wait.
    pub fn holds_back(&self, bytes: usize, now: Monotonic) -> bool {
        let Some(counted) = self.0.as_ref().filter(|_| bytes > 0) else { return false };
        let Known { owners, ledger, turn, .. } = &*counted.known;
        let Some(owner) = owners.get(&QuotaKey::ConsumerByteRate) else { return false };
        let before = turn.take();
        if before.is_some_and(|turn| turn <= now) {
            ledger.spend(owner, now, bytes as f64);
            return false;
        }
        let Err(wait) = ledger.try_spend(owner, now, bytes as f64, bytes as f64) else { return false };
        let next = before.unwrap_or(now.plus(wait));
        turn.set(Some(next));
        // The client must be told that it has to wait, or it would take the response for a complete one.
        counted.delay(QuotaKey::ConsumerByteRate, wait.min(next.since(now)).max(WAIT_MIN));
        true
    }

    /// Counts records that a ShareFetch response would hold. Returns false if the quota is used up already, and they must not
    /// be sent now. Otherwise they are sent even beyond the quota, and the client waits afterwards. So it waits for one
    /// response at most, however many clients share the quota.
    pub fn may_deliver(&self, bytes: usize, now: Monotonic) -> bool {
        let Some(counted) = self.0.as_ref().filter(|_| bytes > 0) else { return true };
        let may = counted.try_spend(QuotaKey::ConsumerByteRate, now, bytes as f64, 0.0);
        if may {
            // Tells the client of the debt.
            counted.spend(QuotaKey::ConsumerByteRate, now, 0.0);
        }
        may
    }

    /// Counts partitions that the client wants to create or delete. Returns false if it must ask again later
    /// (`THROTTLING_QUOTA_EXCEEDED`).
    pub fn may_change(&self, partitions: usize, now: Monotonic) -> bool {
        let Some(counted) = self.0.as_ref().filter(|_| partitions > 0) else { return true };
        let key = QuotaKey::ControllerMutationRate;
        if counted.is_strict {
            // As in Kafka, a change may take more than is left: otherwise a large topic could never be created.
            return counted.try_spend(key, now, partitions as f64, 0.0);
        }
        counted.spend(key, now, partitions as f64);
        true
    }

    /// Counts partitions of a topic that is created because the client has named it. Returns false if the topic must
    /// wait. As in Kafka, the client does not wait: it may be a producer that has other topics, too.
    pub fn may_create_missing(&self, partitions: usize, now: Monotonic) -> bool {
        let Some(counted) = self.0.as_ref().filter(|_| partitions > 0) else { return true };
        let Some(owner) = counted.known.owners.get(&QuotaKey::ControllerMutationRate) else { return true };
        counted.known.ledger.try_spend(owner, now, partitions as f64, 0.0).is_ok()
    }

    /// Runs a part of the request, and measures how long it holds the core if that is limited.
    pub async fn measure<F: Future>(&self, clock: &Runtime, work: Pin<&mut F>) -> F::Output {
        match self.0.as_ref().filter(|counted| counted.known.limits_time()) {
            None => work.await,
            Some(counted) => {
                let work = pin!(counted.known.time.pass_on(work));
                on_core(|| clock.now().nanos, &counted.core_nanos, work).await
            }
        }
    }

    /// Counts the time that was measured. The client waits if that is too much.
    pub fn count_time(&self, clock: &Runtime) {
        if let Some((counted, nanos)) = self.measured() {
            counted.spend(QuotaKey::RequestPercentage, clock.now(), nanos);
        }
    }

    /// Counts the time that was measured since the client was told how long it must wait.
    pub(crate) fn count_late_time(&self, clock: &Runtime) {
        if let Some((counted, nanos)) = self.measured()
            && let Some(owner) = counted.known.owners.get(&QuotaKey::RequestPercentage)
        {
            counted.known.ledger.spend(owner, clock.now(), nanos);
        }
    }

    fn measured(&self) -> Option<(&Counted, f64)> {
        let counted = self.0.as_deref()?;
        let nanos = counted.core_nanos.take();
        (nanos > 0).then_some((counted, nanos as f64))
    }

    /// Returns how long the client must wait, and because of which quota.
    pub fn wait(&self) -> Option<(QuotaKey, Duration)> {
        self.0.as_ref()?.wait.get()
    }

    /// Writes the time into the finished response (`throttle_time_ms`).
    pub fn settle(&self, response: &mut ResponseFrame) {
        let Some(counted) = &self.0 else { return };
        if let Some((_, wait)) = counted.wait.get() {
            let ms = i32::try_from(wait.as_millis()).unwrap_or(i32::MAX);
            throttle_time::write(response, counted.api, counted.response_version, ms);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::protocol::frame::RequestHeader;
    use coreline_io::sim::{SimOptions, SimWorld};
    use coreline_security::SecurityProtocol;
    use coreline_security::authorizer::AuthorizerRules;
    use coreline_security::quota::{EntityPart, QuotaEntity, QuotaLimit};
    use coreline_security::quota_throttling::{QuotaWindows, Windows};
    use futures_util::FutureExt;

    const SECOND: Duration = Duration::from_secs(1);

    /// A simulated clock, which stands still until a test lets time pass.
    struct TestClock {
        world: SimWorld,
        runtime: Runtime,
    }

    impl Default for TestClock {
        fn default() -> Self {
            let world = SimWorld::new(0, SimOptions { timer_slack: Duration::ZERO, ..SimOptions::default() });
            Self { runtime: world.node("a").runtime(), world }
        }
    }

    /// The connection of a client with the id `app`.
    #[derive(Default)]
    struct Connection {
        clock: TestClock,
        ledger: Arc<Ledger>,
        known: KnownQuotas,
        /// The same for all requests, if that matters.
        identity: Option<Identity>,
        /// Present if there is an authorizer.
        authorizer: Option<Arc<AuthorizerRules>>,
    }

    impl Connection {
        fn begin(&self, quotas: &Arc<Quotas>, (key, api_version): (ApiKey, i16), bytes: usize) -> Usage {
            let client_id = Some(Arc::from("app"));
            let header = RequestHeader { api_key: key as i16, api_version, correlation_id: 1, client_id };
            let request = Request { api: Api::of(key), header, fallback: false };
            let identity = &self.identity.clone().unwrap_or_else(|| Identity::anonymous(SecurityProtocol::Plaintext));
            let limited = |rules| Rights::new(rules, &Arc::default(), identity, &Arc::from("/10.0.0.1"));
            let rights = &self.authorizer.as_ref().map_or_else(Rights::unlimited, limited);
            let received = Received { identity, rights, request: &request, bytes, core_nanos: 0 };
            Usage::begin(&self.clock.runtime, &self.ledger, quotas, &self.known, received)
        }
    }

    /// Returns the quotas of a cluster in which only one client id has some.
    fn quotas(client_id: &str, limits: &[(QuotaKey, f64)]) -> Arc<Quotas> {
        let client_id = Some(EntityPart::Named(client_id.to_owned()));
        let entity = QuotaEntity { client_id, ..QuotaEntity::default() };
        let mut quotas = Quotas::default();
        limits.iter().for_each(|(key, limit)| quotas.set(&entity, *key, QuotaLimit::new(*limit)));
        Arc::new(quotas)
    }

    #[test]
    fn a_client_without_quotas_takes_no_account() {
        let connection = Connection::default();
        for quotas in [Arc::default(), quotas("other", &[(QuotaKey::ProducerByteRate, 1.0)])] {
            let usage = connection.begin(&quotas, (ApiKey::Produce, 9), 1 << 20);
            assert!(!usage.is_counted() && usage.may_change(1000, Monotonic::default()));
            assert!(!usage.holds_back(1 << 30, Monotonic::default()));
            assert_eq!((usage.wait(), usage.fetch_bytes_max()), (None, usize::MAX));
        }
        assert_eq!(connection.ledger.len(), 0);
    }

    #[test]
    fn requests_of_other_nodes_have_no_quotas() {
        let quotas = quotas("app", &[(QuotaKey::ConsumerByteRate, 1.0)]);
        let authorizer = |super_users| Some(Arc::new(AuthorizerRules { super_users, allows_without_acl: false }));
        let open = Connection::default();
        let node = Connection { authorizer: authorizer(vec![Principal::anonymous()]), ..Connection::default() };
        let stranger = Connection { authorizer: authorizer(Vec::new()), ..Connection::default() };
        let table = [
            ((ApiKey::Fetch, 12), true),
            ((ApiKey::AddPartitionsToTxn, 3), true),
            ((ApiKey::AddPartitionsToTxn, 4), false),
            ((ApiKey::WriteTxnMarkers, 1), false),
            ((ApiKey::ReplicaFetch, 0), false),
            ((ApiKey::Forward, 0), false),
            ((ApiKey::NodeCall, 0), false),
        ];
        for (request, is_counted) in table {
            for connection in [&open, &node] {
                assert_eq!(connection.begin(&quotas, request, 10).is_counted(), is_counted, "{request:?}");
            }
            assert!(stranger.begin(&quotas, request, 10).is_counted(), "{request:?} of a client that is no node");
        }
    }

    #[test]
    fn changed_quotas_hold_from_the_next_request_on() {
        let connection = Connection::default();
        let wait = |quotas: &Arc<Quotas>| connection.begin(quotas, (ApiKey::Produce, 9), 11_000).wait();
        let bytes = QuotaKey::ProducerByteRate;
        let slow = quotas("app", &[(bytes, 1000.0)]);
        assert_eq!(wait(&slow), Some((bytes, SECOND)), "ten seconds are paid for in advance");
        assert_eq!(wait(&slow), Some((bytes, 12 * SECOND)));
        assert_eq!(wait(&quotas("app", &[(bytes, 1e6)])), None);
        assert_eq!(wait(&quotas("app", &[])), None);
        assert_eq!(wait(&slow), Some((bytes, 23 * SECOND)), "the account is still there");
    }

    #[test]
    fn records_wait_until_there_is_room() {
        let connection = Connection::default();
        let quotas = quotas("app", &[(QuotaKey::ConsumerByteRate, 1000.0)]);
        let now = connection.clock.runtime.now();
        let fetch = || connection.begin(&quotas, (ApiKey::Fetch, 12), 100);
        assert_eq!(fetch().fetch_bytes_max(), 10_000);
        let usage = fetch();
        assert!(!usage.holds_back(10_000, now) && usage.wait().is_none());
        let usage = fetch();
        assert!(usage.holds_back(3000, now));
        assert_eq!(usage.wait(), Some((QuotaKey::ConsumerByteRate, 3 * SECOND)));
        assert!(!fetch().holds_back(0, now), "there is nothing to hold back");
        assert!(!fetch().holds_back(3000, now.plus(3 * SECOND)));
    }

    #[test]
    fn consumers_that_share_a_quota_all_advance() {
        for is_http in [false, true] {
            let (quotas, ledger) = (quotas("app", &[(QuotaKey::ConsumerByteRate, 1000.0)]), Arc::<Ledger>::default());
            let (identity, turns) = (Identity::anonymous(SecurityProtocol::Plaintext), HttpTurns::default());
            let connect = || Connection {
                ledger: Arc::clone(&ledger),
                identity: Some(identity.clone()),
                ..Connection::default()
            };
            // A connection, the size of its responses, when it asks again, and what it has got.
            let mut consumers = [500, 1000].map(|size| (connect(), size, Monotonic::default(), 0));
            let end = Monotonic::default().plus(100 * SECOND);
            while let Some((connection, size, now, got)) =
                consumers.iter_mut().filter(|one| one.2 < end).min_by_key(|one| one.2)
            {
                let by_http = is_http && *size == 1000;
                if by_http {
                    *connection = connect();
                }
                let usage = connection.begin(&quotas, (ApiKey::Fetch, 12), 100);
                if by_http {
                    turns.lend(&usage);
                }
                *got += if usage.holds_back(*size, *now) { 0 } else { *size };
                if by_http {
                    turns.keep(&usage);
                }
                *now = now.plus(usage.wait().map_or(WAIT_MIN, |(_, wait)| wait));
            }
            let [small, large] = consumers.map(|(.., got)| got);
            assert!(small.min(large) > 25_000 && (100_000..=112_000).contains(&(small + large)), "{small} and {large}");
        }
    }

    #[test]
    fn a_fetch_waits_for_records_although_nothing_is_paid_for_in_advance() {
        let windows = QuotaWindows { clients: Windows { number: 1, seconds: 1 }, ..QuotaWindows::default() };
        let connection = Connection { ledger: Arc::new(Ledger::new(windows)), ..Connection::default() };
        let quotas = quotas("app", &[(QuotaKey::ConsumerByteRate, 1000.0)]);
        assert_eq!(connection.begin(&quotas, (ApiKey::Fetch, 12), 100).fetch_bytes_max(), 1);
    }

    #[test]
    fn only_clients_that_know_the_error_are_refused() {
        let quotas = quotas("app", &[(QuotaKey::ControllerMutationRate, 1.0)]);
        let known = [(ApiKey::CreateTopics, 6), (ApiKey::DeleteTopics, 5), (ApiKey::CreatePartitions, 3)];
        for (key, version) in known {
            for (version, is_refused) in [(version - 1, false), (version, true)] {
                let connection = Connection::default();
                let now = connection.clock.runtime.now();
                // The bucket holds eleven.
                assert!(connection.begin(&quotas, (key, version), 0).may_change(12, now));
                let usage = connection.begin(&quotas, (key, version), 0);
                assert_eq!(usage.may_change(1, now), !is_refused, "{key:?} {version}");
                let expected = if is_refused { SECOND } else { 2 * SECOND };
                assert_eq!(usage.wait(), Some((QuotaKey::ControllerMutationRate, expected)), "{key:?} {version}");
            }
        }
    }

    #[test]
    fn the_time_on_the_core_counts() {
        let connection = Connection::default();
        let quotas = quotas("app", &[(QuotaKey::RequestPercentage, 50.0)]);
        assert!(!connection.known.limit_time());
        let handle = |seconds: u32| {
            let usage = connection.begin(&quotas, (ApiKey::Metadata, 12), 100);
            let TestClock { world, runtime: clock } = &connection.clock;
            let work = async { world.run_for(seconds * SECOND) };
            usage.measure(clock, pin!(work)).now_or_never().expect("the work does not wait");
            usage.count_time(clock);
            usage.wait()
        };
        assert_eq!(handle(5), None, "ten seconds of half a core are paid for in advance");
        assert!(connection.known.limit_time());
        assert_eq!(handle(4), Some((QuotaKey::RequestPercentage, SECOND)), "at most a window");
    }

    #[test]
    fn the_time_on_other_cores_counts() {
        let connection = Connection::default();
        let quotas = quotas("app", &[(QuotaKey::RequestPercentage, 50.0)]);
        let TestClock { world, runtime: clock } = &connection.clock;
        let work = |seconds: u32| async move { world.run_for(seconds * SECOND) };
        let usage = connection.begin(&quotas, (ApiKey::Fetch, 12), 100);
        let asked = usage.measure(clock, pin!(async { TimeQuota::of_request() })).now_or_never();
        let quota = asked.expect("the work does not wait");
        assert!(quota.is_limited() && !TimeQuota::of_request().is_limited());

        quota.measure(|| clock.now().nanos, pin!(work(3))).now_or_never().expect("the work does not wait");
        let begun = clock.now();
        work(2).now_or_never().expect("the work does not wait");
        quota.count_since(begun.nanos, || clock.now().nanos);
        // Without one of the two parts above, there would be room for these four seconds.
        usage.measure(clock, pin!(work(4))).now_or_never().expect("the work does not wait");
        usage.count_time(clock);
        assert_eq!(usage.wait(), Some((QuotaKey::RequestPercentage, SECOND)));
    }
}
