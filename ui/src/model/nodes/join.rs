//! The command that starts one more node.

use conclave_shared::{
    ClusterStatus, NodeStatus,
    api::{access::SecurityMode, events::MemberChange},
};

use crate::model::access::is_loopback;

const DEFAULT_ROUND_TRIP_MS: u64 = 50;

/// Returns a command for a node that joins through the node with this status, and has its settings.
/// A cluster on loopback addresses gets the next ports; any other gets `HOST` for the new machine.
///
/// It avoids the names and ports in `earlier`: a removed member may still run, and its directory,
/// which has its name, cannot join again.
#[must_use]
pub fn command(
    status: &NodeStatus,
    cluster: Option<&ClusterStatus>,
    earlier: &[&MemberChange],
) -> String {
    let members = &status.members;
    let known = || {
        members
            .iter()
            .chain(earlier.iter().flat_map(|it| &it.members))
    };
    let is_free = |name: &String| {
        let mut updates = earlier.iter().flat_map(|it| &it.changes);
        known().all(|it| it.node != *name) && updates.all(|it| it.node != *name)
    };
    let mut names = (members.len()..).map(|number| format!("node{number}"));
    let name = names.find(is_free).unwrap_or_default();
    let Some(own) = members.iter().find(|member| member.node == status.node) else {
        return String::new();
    };
    let (mut etcd, mut used) = (status.etcd.as_deref(), Vec::new());
    for member in known() {
        used.extend([port(&member.http), port(&member.raft)]);
    }
    for member in cluster.map_or(&[][..], |it| &it.members) {
        let theirs = member.status.as_ref().and_then(|it| it.etcd.as_deref());
        used.push(theirs.map_or(0, port));
        etcd = etcd.or(theirs);
    }
    used.push(etcd.map_or(0, port));
    let mut address = |like: &str| {
        let mut port = port(like);
        while is_loopback(&own.raft) && used.contains(&port) {
            port += 1;
        }
        used.push(port);
        let host = if is_loopback(like) {
            "localhost"
        } else {
            "HOST"
        };
        format!("{host}:{port}")
    };
    let (http, raft, join) = (address(&own.http), address(&own.raft), quoted(&own.http));
    let mut command = format!("conclave -id {name} -haddr {http} -raddr {raft} -join {join}");
    if let Some(etcd) = etcd {
        command += &format!(" -etcd-addr {}", address(etcd));
    }
    if !status.env.is_empty() {
        command += &format!(" -env {}", quoted(&status.env));
    }
    // A distant read replica has a longer round trip than the voters.
    if status.round_trip_ms > DEFAULT_ROUND_TRIP_MS && !status.is_read_replica() {
        command += &format!(" -round-trip {}ms", status.round_trip_ms);
    }
    command += match status.security {
        SecurityMode::Secured => " -secret FILE",
        SecurityMode::Securing => " -secret FILE -securing",
        SecurityMode::Open => "",
    };
    format!("{command} {name}")
}

fn port(address: &str) -> u32 {
    let port = address.rsplit_once(':').and_then(|it| it.1.parse().ok());
    port.unwrap_or_default()
}

/// Quotes a text for a POSIX shell, unless it is a plain word.
#[must_use]
pub fn quoted(text: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._:/%".contains(&byte);
    if !text.is_empty() && text.bytes().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use conclave_shared::Role;

    use super::*;
    use crate::model::{seats::tests::status, topology::tests::cluster};

    #[test]
    fn the_command_has_the_settings_of_the_cluster() {
        let mut status = status(Role::Leader, 2);
        (status.env, status.round_trip_ms) = ("eu prod".to_owned(), 200);
        status.etcd = Some("localhost:2380".to_owned());
        let others = cluster(&status);
        status.etcd = Some("localhost:2379".to_owned());
        let end = "-etcd-addr localhost:2381 -env 'eu prod' -round-trip 200ms node2";
        assert!(command(&status, Some(&others), &[]).ends_with(end));
        status.etcd = None;
        assert!(command(&status, Some(&others), &[]).ends_with(end));
    }

    #[test]
    fn the_command_has_a_free_name_and_addresses_that_fit_the_cluster() {
        let mut status = status(Role::Leader, 2);
        status.env.clear();
        assert_eq!(
            command(&status, None, &[]),
            "conclave -id node2 -haddr localhost:11002 -raddr localhost:12002 \
             -join localhost:11000 node2"
        );
        status.security = SecurityMode::Secured;
        status.members[0].node = "node2".to_owned();
        (status.members[1].http, status.members[1].raft) = ("[fd::1]:80".into(), "a:81".into());
        assert_eq!(
            command(&status, None, &[]),
            "conclave -id node3 -haddr HOST:80 -raddr HOST:81 -join '[fd::1]:80' -secret FILE node3"
        );
    }

    #[test]
    fn the_name_and_the_ports_of_a_removed_member_are_not_offered_again() {
        let change = |members, change| {
            let change = serde_json::json!({
                "revision": 1, "wall_time_ms": 0, "members": members,
                "changes": [{"node": "node2", "id": 3, "change": change}],
            });
            serde_json::from_value::<MemberChange>(change).unwrap()
        };
        let [before, now] = [3, 2].map(|voters| status(Role::Leader, voters));
        let (added, removed) = (
            change(&before.members, "added"),
            change(&now.members, "removed"),
        );
        assert!(command(&now, None, &[&removed]).ends_with(" node3"));
        let start = "conclave -id node3 -haddr localhost:11003 -raddr localhost:12003";
        assert!(command(&now, None, &[&added, &removed]).starts_with(start));
    }
}
