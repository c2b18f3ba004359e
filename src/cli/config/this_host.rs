//! The name of this machine, and the address at which others reach it.

use coreline_config::ThisHost;
use std::fs::read_to_string;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::Path;

/// Returns what the system tells about this machine. Asks no name server: the answer would depend on the network.
pub(super) fn this_host() -> ThisHost {
    read(Path::new("/proc"))
}

fn read(proc: &Path) -> ThisHost {
    let text = |name: &str| read_to_string(proc.join(name)).unwrap_or_default();
    let name = text("sys/kernel/hostname").trim().to_owned();
    let addresses = local_addresses(&text("net/fib_trie"));
    let v4 = routed_address(&text("net/route"), &addresses).or_else(|| addresses.first().copied());
    let address = v4.map(IpAddr::V4).or_else(|| global_ipv6(&text("net/if_inet6")).map(IpAddr::V6));
    ThisHost { name: Some(name).filter(|name| !name.is_empty()), address: address.map(|a| a.to_string()) }
}

/// Returns the IPv4 addresses of this machine, without those that only this machine reaches. In the table, the line after
/// an address tells what it is.
fn local_addresses(table: &str) -> Vec<Ipv4Addr> {
    let mut found = Vec::new();
    let mut last = None;
    for line in table.lines().map(str::trim) {
        if let Some(address) = line.strip_prefix("|-- ") {
            last = address.parse().ok();
        } else if line == "/32 host LOCAL" {
            let address = last.filter(|a: &Ipv4Addr| !a.is_loopback() && !a.is_link_local() && !found.contains(a));
            found.extend(address);
        }
    }
    found
}

/// Returns the address in the network of the default route: the one that most other machines see.
fn routed_address(routes: &str, addresses: &[Ipv4Addr]) -> Option<Ipv4Addr> {
    // Interface, destination, gateway, flags, references, uses, metric, mask, … The addresses are in hexadecimal, as the bytes
    // stand in memory.
    let rows: Vec<(&str, u32, u32)> = routes
        .lines()
        .filter_map(|line| {
            let columns: Vec<&str> = line.split_whitespace().collect();
            let number = |column: usize| u32::from_str_radix(columns.get(column)?, 16).ok();
            Some((*columns.first()?, number(1)?, number(7)?))
        })
        .collect();
    let (interface, ..) = rows.iter().find(|(_, destination, mask)| (*destination, *mask) == (0, 0))?;
    let networks: Vec<&(&str, u32, u32)> = rows.iter().filter(|(i, _, mask)| i == interface && *mask != 0).collect();
    let within = |a: &&Ipv4Addr| {
        let bits = u32::from_ne_bytes(a.octets());
        networks.iter().any(|(_, destination, mask)| bits & mask == *destination)
    };
    addresses.iter().find(within).copied()
}

/// Returns the first IPv6 address with global scope. A line has address, interface number, prefix length, scope, flags and
/// interface.
fn global_ipv6(table: &str) -> Option<Ipv6Addr> {
    table.lines().find_map(|line| {
        let columns: Vec<&str> = line.split_whitespace().collect();
        let bits = u128::from_str_radix(columns.first()?, 16).ok()?;
        (*columns.get(3)? == "00").then(|| Ipv6Addr::from_bits(bits))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const TRIE: &str = "Main:
  +-- 0.0.0.0/0 3 0 5
     |-- 0.0.0.0
        /0 universe UNICAST
     |-- 127.0.0.1
        /32 host LOCAL
     |-- 172.17.0.0
        /16 link UNICAST
     |-- 172.17.0.1
        /32 host LOCAL
     |-- 192.168.1.20
        /32 host LOCAL
     |-- 192.168.1.255
        /32 link BROADCAST
Local:
     |-- 172.17.0.1
        /32 host LOCAL
";
    const ROUTES: &str = "Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT
docker0 000011AC 00000000 0001 0 0 0 0000FFFF 0 0 0
eth0 00000000 0101A8C0 0003 0 0 100 00000000 0 0 0
eth0 0001A8C0 00000000 0001 0 0 100 00FFFFFF 0 0 0
";

    #[test]
    fn the_address_is_that_of_the_default_route() {
        let addresses = local_addresses(TRIE);
        assert_eq!(addresses, [Ipv4Addr::new(172, 17, 0, 1), Ipv4Addr::new(192, 168, 1, 20)]);
        if cfg!(target_endian = "little") {
            assert_eq!(routed_address(ROUTES, &addresses), Some(Ipv4Addr::new(192, 168, 1, 20)));
        }
        assert_eq!(routed_address("Iface Destination\n", &addresses), None);
        assert!(local_addresses("").is_empty());
    }

    #[test]
    fn a_machine_without_ipv4_has_its_ipv6_address() {
        let table = "00000000000000000000000000000001 01 80 10 80 lo\nfe800000000000000000000000000001 02 40 20 80 eth0\n\
                     20010db8000000000000000000000005 02 40 00 80 eth0\n";
        assert_eq!(global_ipv6(table).map(|a| a.to_string()).as_deref(), Some("2001:db8::5"));
        let dir = tempfile::tempdir().expect("a directory");
        assert_eq!(read(dir.path()), ThisHost::default());
        for (file, text) in [("sys/kernel/hostname", "kafka-1\n"), ("net/if_inet6", table)] {
            let path = dir.path().join(file);
            std::fs::create_dir_all(path.parent().expect("it has one")).expect("a directory");
            std::fs::write(path, text).expect("written");
        }
        let found = ThisHost { name: Some("kafka-1".to_owned()), address: Some("2001:db8::5".to_owned()) };
        assert_eq!(read(dir.path()), found);
    }

    proptest! {
        #[test]
        fn arbitrary_tables_do_not_panic(text in "([0-9A-Fa-f.|/ \\n-]|eth0|/32 host LOCAL\n){0,80}") {
            let _ = (routed_address(&text, &local_addresses(&text)), global_ipv6(&text));
        }
    }
}
