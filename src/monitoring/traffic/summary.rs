//! The heaviest clients and users of one or more cores.

use super::REQUEST_WEIGHT_BYTES;
use coreline_formats::cold::Order;
use coreline_security::Principal;
use std::collections::BTreeMap;
use std::mem::take;
use std::net::IpAddr;
use std::sync::Arc;

/// What distinguishes a client from others. All its connections are counted together.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientKey {
    /// The `client.id`.
    pub id: Arc<str>,
    /// The address that it connects from.
    pub host: IpAddr,
    /// The authenticated user.
    pub principal: Arc<Principal>,
}

/// Traffic per second.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Rates {
    /// Completed requests.
    pub requests: f64,
    /// Bytes of these requests.
    pub received_bytes: f64,
    /// Bytes of their responses.
    pub sent_bytes: f64,
}

impl Rates {
    fn weight(&self) -> f64 {
        self.requests * REQUEST_WEIGHT_BYTES as f64 + self.received_bytes + self.sent_bytes
    }

    fn add(&mut self, other: Self) {
        self.requests += other.requests;
        self.received_bytes += other.received_bytes;
        self.sent_bytes += other.sent_bytes;
    }
}

/// Lists of bounded length, the heaviest first.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Summary {
    /// The heaviest clients.
    pub clients: Vec<(ClientKey, Rates)>,
    /// The heaviest users. Their rates include clients that are too light to be listed.
    pub users: Vec<(Arc<Principal>, Rates)>,
    /// All traffic, listed or not.
    pub total: Rates,
}

impl Summary {
    pub(super) fn of_clients(clients: Vec<(ClientKey, Rates)>, total: Rates, most: usize) -> Self {
        let users = summed(clients.iter().map(|(key, rates)| (Arc::clone(&key.principal), *rates)));
        Self { users: heaviest(users, most), clients: heaviest(clients, most), total }
    }

    /// Adds the summary of another core, and keeps the `most` heaviest of each list.
    pub fn merge(&mut self, other: Self, most: usize) {
        self.clients = heaviest(summed(take(&mut self.clients).into_iter().chain(other.clients)), most);
        self.users = heaviest(summed(take(&mut self.users).into_iter().chain(other.users)), most);
        self.total.add(other.total);
    }
}

fn summed<K: Ord>(rows: impl Iterator<Item = (K, Rates)>) -> Vec<(K, Rates)> {
    let mut sums = BTreeMap::<K, Rates>::new();
    rows.for_each(|(key, rates)| sums.entry(key).or_default().add(rates));
    sums.into_iter().collect()
}

fn heaviest<K>(mut rows: Vec<(K, Rates)>, most: usize) -> Vec<(K, Rates)> {
    rows.order_by(|(_, a), (_, b)| b.weight().total_cmp(&a.weight()));
    rows.truncate(most);
    rows
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    #[test]
    fn a_client_on_several_cores_is_listed_once() {
        let of_core = |clients: &[(&str, f64, f64)]| {
            let client = |(id, requests, sent_bytes): &(&str, f64, f64)| {
                let (principal, host) = (Arc::new(Principal::anonymous()), Ipv4Addr::LOCALHOST.into());
                let rates = Rates { requests: *requests, received_bytes: 0.0, sent_bytes: *sent_bytes };
                (ClientKey { id: (*id).into(), host, principal }, rates)
            };
            Summary::of_clients(clients.iter().map(client).collect(), Rates { requests: 1.0, ..Rates::default() }, 2)
        };
        let mut sum = of_core(&[("spread", 1.0, 3000.0), ("bulk", 1.0, 5000.0), ("light", 1.0, 1.0)]);
        sum.merge(of_core(&[("spread", 1.0, 3000.0), ("chatty", 50.0, 0.0)]), 2);
        let clients: Vec<_> = sum.clients.iter().map(|(key, rates)| (&*key.id, rates.sent_bytes)).collect();
        assert_eq!(clients, [("chatty", 0.0), ("spread", 6000.0)]);
        assert_eq!((sum.users.len(), sum.users[0].1.sent_bytes, sum.total.requests), (1, 11_001.0, 2.0));
    }
}
