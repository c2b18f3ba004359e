//! The host of an ACL: `*`, an address or a range, and which clients it includes.

use crate::acl_binding::WILDCARD;
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use coreline_formats::{Error, failure};

/// Reads an address as Java or Rust print it. Both may write the same IPv6 address in different ways.
pub fn address(text: &str) -> Option<IpAddr> {
    let without_scope = text.split_once('%').map_or(text, |(address, _)| address);
    without_scope.parse().ok().map(|address: IpAddr| address.to_canonical())
}

/// Checks the host of a new ACL, as Kafka 4.4 does. A malformed range would be stored and match no client, so a DENY with
/// a typo in it would keep nobody out.
///
/// # Errors
/// The host is empty, or has a slash and is no range. The message begins like Kafka's.
pub fn check_host(host: &str) -> Result<(), Error> {
    if host.is_empty() {
        return Err("Host pattern cannot be null or empty".into());
    }
    if host.contains('/') && !matches!(Hosts::parse(host), Hosts::Range(..)) {
        let expected = "an IP address and a prefix length of at most 32 (IPv4) or 128 (IPv6), such as 10.0.0.0/8";
        return Err(failure!(
            "Invalid CIDR notation '{}': expected {expected}",
            host.chars().take(100).collect::<String>()
        ));
    }
    Ok(())
}

/// From where the clients of an ACL connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hosts {
    /// From anywhere.
    All,
    /// `None` if the text of the ACL is no address: no client has it.
    One(Option<IpAddr>),
    /// All addresses that begin with as many bits of this one.
    Range(IpAddr, u32),
}

impl Hosts {
    /// Reads the host of an ACL: `*`, an address, or a range such as `10.0.0.0/8`.
    pub fn parse(host: &str) -> Self {
        if host == WILDCARD {
            return Self::All;
        }
        let range = host.split_once('/').and_then(|(first, bits)| {
            let (first, bits) = (address(first)?, bits.parse::<u32>().ok()?);
            let most = if first.is_ipv4() { Ipv4Addr::BITS } else { Ipv6Addr::BITS };
            (bits <= most).then_some(Self::Range(first, bits))
        });
        range.unwrap_or_else(|| Self::One(address(host)))
    }

    /// Returns true if a client with this address is one of them.
    pub fn includes(self, client: Option<IpAddr>) -> bool {
        match self {
            Self::All => true,
            Self::One(address) => address.is_some() && address == client,
            Self::Range(first, bits) => client.is_some_and(|client| begin_alike(first, client, bits)),
        }
    }
}

/// Returns true if the first `bits` bits of two addresses are the same.
fn begin_alike(one: IpAddr, other: IpAddr, bits: u32) -> bool {
    match (one, other) {
        (IpAddr::V4(one), IpAddr::V4(other)) => (one.to_bits() ^ other.to_bits()).leading_zeros() >= bits,
        (IpAddr::V6(one), IpAddr::V6(other)) => (one.to_bits() ^ other.to_bits()).leading_zeros() >= bits,
        _ => false,
    }
}
