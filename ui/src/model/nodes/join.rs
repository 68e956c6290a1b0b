//! The command that starts one more node.

use conclave_shared::{MemberAddress, NodeStatus, api::access::SecurityMode};

use crate::model::access::is_loopback;

/// Returns a command for a node that joins through the node with this status. A cluster on
/// loopback addresses gets the next ports; any other gets `HOST` for the new machine's name.
#[must_use]
pub fn command(status: &NodeStatus) -> String {
    let members = &status.members;
    let is_free = |name: &String| members.iter().all(|member| member.node != *name);
    let mut names = (members.len()..).map(|number| format!("node{number}"));
    let name = names.find(is_free).unwrap_or_default();
    let Some(own) = members.iter().find(|member| member.node == status.node) else {
        return String::new();
    };
    let port = |address: &str| address.rsplit_once(':')?.1.parse::<u32>().ok();
    let address = |of: fn(&MemberAddress) -> &str| {
        if !is_loopback(of(own)) {
            return format!("HOST:{}", port(of(own)).unwrap_or_default());
        }
        let is_used = |it| {
            members
                .iter()
                .any(|m| [port(&m.http), port(&m.raft)].contains(&Some(it)))
        };
        let next = (port(of(own)).unwrap_or_default()..).find(|it| !is_used(*it));
        format!("localhost:{}", next.unwrap_or_default())
    };
    let secret = match status.security {
        Some(SecurityMode::Secured) => " -secret FILE",
        _ => "",
    };
    let (http, raft) = (address(|it| &it.http), address(|it| &it.raft));
    let join = quoted(&own.http);
    format!("conclave -id {name} -haddr {http} -raddr {raft} -join {join}{secret} {name}")
}

/// Quotes a text for a POSIX shell, unless it is a plain word.
#[must_use]
pub fn quoted(text: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._:/%".contains(&byte);
    match text.bytes().all(is_plain) {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    use conclave_shared::Role;

    use super::*;
    use crate::model::seats::tests::status;

    #[test]
    fn the_command_has_a_free_name_and_addresses_that_fit_the_cluster() {
        let mut status = status(Role::Leader, 2);
        assert_eq!(
            command(&status),
            "conclave -id node2 -haddr localhost:11002 -raddr localhost:12002 \
             -join localhost:11000 node2"
        );
        status.security = Some(SecurityMode::Secured);
        status.members[0].node = "node2".to_owned();
        (status.members[1].http, status.members[1].raft) = ("[fd::1]:80".into(), "a:81".into());
        assert_eq!(
            command(&status),
            "conclave -id node3 -haddr HOST:80 -raddr HOST:81 -join '[fd::1]:80' -secret FILE node3"
        );
    }
}
