//! Chooses the host that a node advertises. This file does no I/O.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crate::config::HostPort;

/// An entry of `-join` or `-cluster`, or a stored member.
#[derive(Debug)]
pub(super) struct ResolvedPeer {
    pub(super) address: HostPort,
    /// Empty if the name does not resolve.
    pub(super) ips: Vec<IpAddr>,
    /// The addresses that this machine would reach the peer from.
    pub(super) sources: Vec<IpAddr>,
}

impl ResolvedPeer {
    fn is_on_loopback(&self) -> bool {
        !self.ips.is_empty() && self.ips.iter().all(IpAddr::is_loopback)
    }
}

/// What a starting node knows about its place in the network.
#[derive(Debug, Default)]
pub(super) struct NetworkFacts {
    /// The machine's addresses on which both listeners can be reached.
    pub(super) candidates: Vec<IpAddr>,
    /// The first label of the machine's name.
    pub(super) host_name: String,
    /// The ports of both listeners.
    pub(super) ports: [u16; 2],
    pub(super) listed: Vec<ResolvedPeer>,
    /// The list is that of `-cluster`, which usually has this node too.
    pub(super) is_cluster_list: bool,
    /// This node and another member last ran on loopback.
    pub(super) was_on_loopback: bool,
    pub(super) stored: Vec<ResolvedPeer>,
    /// The address at the last start.
    pub(super) previous: Option<IpAddr>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum HostChoice {
    Advertise(String),
    KeepLocalhost,
    /// No candidate, or several.
    Undecided(Vec<IpAddr>),
}

impl NetworkFacts {
    pub(super) fn choose(&self) -> HostChoice {
        let mut listed_ips = self.listed.iter().flat_map(|it| &it.ips);
        if self.was_on_loopback && listed_ips.all(|ip| self.is_local(ip)) {
            return HostChoice::KeepLocalhost;
        }
        if let Some(own) = self.own_entry() {
            return HostChoice::Advertise(own.address.host.clone());
        }
        if self.listed.iter().any(ResolvedPeer::is_on_loopback) {
            return HostChoice::KeepLocalhost;
        }
        let sources =
            |peers: &[ResolvedPeer]| peers.iter().flat_map(|it| it.sources.clone()).collect();
        let ipv4 = self.candidates.iter().copied().filter(IpAddr::is_ipv4);
        let preferences: [BTreeSet<IpAddr>; 4] = [
            sources(&self.listed),
            sources(&self.stored),
            self.previous.into_iter().collect(),
            ipv4.collect(),
        ];
        let mut left = self.candidates.clone();
        for preferred in preferences {
            if left.iter().any(|ip| preferred.contains(ip)) {
                left.retain(|ip| preferred.contains(ip));
            }
        }
        match left[..] {
            [only] => HostChoice::Advertise(only.to_string()),
            _ => HostChoice::Undecided(left),
        }
    }

    /// Loopback counts, because Debian resolves a machine's own name to it.
    fn is_local(&self, ip: &IpAddr) -> bool {
        ip.is_loopback() || self.candidates.contains(ip)
    }

    /// Returns the entry of the list that names this node. The other nodes expect exactly that name.
    fn own_entry(&self) -> Option<&ResolvedPeer> {
        // A single name to join may be a service that has only this node so far.
        if self.listed.len() == 1 && !self.is_cluster_list {
            return None;
        }
        let with_own_port = || {
            self.listed
                .iter()
                .filter(|it| self.ports.contains(&it.address.port))
        };
        // A name of several machines is no node's own entry.
        let resolves_here = |it: &&ResolvedPeer| {
            let has_ipv4 = it.ips.iter().any(IpAddr::is_ipv4);
            let mut of_one_family = it.ips.iter().filter(|ip| ip.is_ipv4() == has_ipv4);
            !it.ips.is_empty() && of_one_family.all(|ip| self.is_local(ip))
        };
        // The name of a new pod resolves to nothing yet, or to its old address.
        let mut namesakes = with_own_port().filter(|it| {
            let label = it.address.host.split('.').next().unwrap_or_default();
            label.eq_ignore_ascii_case(&self.host_name)
        });
        let by_name = namesakes
            .next()
            .filter(|it| (it.ips.is_empty() || self.is_cluster_list) && namesakes.next().is_none());
        with_own_port().find(resolves_here).or(by_name)
    }
}

#[cfg(test)]
mod tests {
    use super::HostChoice::{Advertise, KeepLocalhost, Undecided};
    use super::*;

    fn ips(text: &str) -> Vec<IpAddr> {
        text.split_whitespace()
            .map(|ip| ip.parse().unwrap())
            .collect()
    }

    fn peer(address: &str, resolved: &str, sources: &str) -> ResolvedPeer {
        ResolvedPeer {
            address: address.parse().unwrap(),
            ips: ips(resolved),
            sources: ips(sources),
        }
    }

    fn machine(candidates: &str) -> NetworkFacts {
        NetworkFacts {
            candidates: ips(candidates),
            host_name: "aa".to_owned(),
            ports: [11_000, 12_000],
            ..NetworkFacts::default()
        }
    }

    #[test]
    fn the_only_address_is_chosen_and_ipv4_comes_first() {
        for (candidates, expected) in [
            ("10.0.0.1", Advertise("10.0.0.1".into())),
            ("10.0.0.1 fd00::1", Advertise("10.0.0.1".into())),
            ("fd00::1", Advertise("fd00::1".into())),
            (
                "10.0.0.1 10.1.0.1 fd00::1",
                Undecided(ips("10.0.0.1 10.1.0.1")),
            ),
            ("", Undecided(Vec::new())),
        ] {
            assert_eq!(machine(candidates).choose(), expected);
        }
    }

    #[test]
    fn the_list_decides_before_the_stored_members_and_the_last_start() {
        let mut facts = machine("10.0.0.1 10.1.0.1 10.2.0.1");
        facts.previous = ips("10.1.0.1").pop();
        assert_eq!(facts.choose(), Advertise("10.1.0.1".into()));
        facts.stored = vec![peer("b:12000", "10.0.0.2", "10.0.0.1")];
        assert_eq!(facts.choose(), Advertise("10.0.0.1".into()));
        facts.was_on_loopback = true;
        assert_eq!(facts.choose(), KeepLocalhost);
        facts.listed = vec![peer("b:11000", "10.2.0.2", "10.2.0.1")];
        assert_eq!(facts.choose(), Advertise("10.2.0.1".into()));
    }

    #[test]
    fn a_service_is_not_the_own_entry_but_an_outdated_name_is() {
        let mut facts = machine("fd00::1");
        facts.listed = vec![peer("service:11000", "fd00::1", "")];
        assert_eq!(facts.choose(), Advertise("fd00::1".into()));
        facts.is_cluster_list = true;
        facts.listed = vec![
            peer("service:11000", "fd00::1 fd00::2", ""),
            peer("aa.peers:11000", "fd00::9", ""),
        ];
        assert_eq!(facts.choose(), Advertise("aa.peers".into()));
    }

    #[test]
    fn only_the_own_entry_of_a_list_is_advertised_by_name() {
        for (entry, resolved, expected) in [
            ("x:11000", "10.0.0.1", Advertise("x".into())),
            ("aa:11000", "127.0.1.1", Advertise("aa".into())),
            ("aa.peers:11000", "", Advertise("aa.peers".into())),
            (
                "aa.elsewhere:11000",
                "10.5.0.1",
                Advertise("10.0.0.1".into()),
            ),
            (
                "service:11000",
                "10.0.0.1 10.0.0.2",
                Advertise("10.0.0.1".into()),
            ),
            ("x:11001", "10.0.0.1", Advertise("10.0.0.1".into())),
            ("x:11001", "127.0.0.1", KeepLocalhost),
        ] {
            let mut facts = machine("10.0.0.1");
            facts.listed = vec![peer("bb:11000", "", ""), peer(entry, resolved, "")];
            assert_eq!(facts.choose(), expected, "{entry} at {resolved}");
        }
    }
}
