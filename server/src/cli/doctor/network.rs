//! Checks name resolution and ports.

use std::io;
use std::net::SocketAddr;

use conclave_shared::NodeStatus;

use super::directory::DirectoryInfo;
use super::probe::{MemberProbe, ProbeFailure};
use super::{Finding, command, members};
use crate::config::{AddressOrigin, Config, FormationMode, HostPort};

/// Resolves every name of the configuration.
pub(super) async fn names(config: &Config, dir_info: &DirectoryInfo) -> Vec<Finding> {
    let mut findings = Vec::new();
    if let AddressOrigin::Undecided(undecided) = &config.address_origin {
        let finding = if undecided.is_required {
            Finding::fail
        } else {
            Finding::warn
        };
        findings.push(finding("own address", undecided.to_string()));
    }
    let always = [
        ("-haddr", &config.http),
        ("-raddr", &config.raft),
        ("-hlisten", &config.http_listen),
        ("-rlisten", &config.raft_listen),
    ];
    let etcd = ["-etcd-addr", "-etcd-listen"]
        .into_iter()
        .zip(config.etcd_addresses());
    for (flag, address) in always.into_iter().chain(etcd) {
        let mut advertised = [&config.http, &config.raft]
            .into_iter()
            .chain(config.etcd_addresses().take(1));
        if flag.ends_with("listen") && advertised.any(|it| it == address) {
            continue; // the same name again
        }
        let what = format!("name {flag} {address}");
        match address.resolve().await {
            Ok(found) => findings.push(Finding::ok(what, list(&found))),
            Err(error) => findings.push(Finding::fail(
                what,
                format!("cannot be resolved: {error}; a node cannot start with it"),
            )),
        }
    }
    let remedy = loopback_remedy(config, dir_info).await;
    for target in config.listed_nodes() {
        let what = format!("name {} {target}", targets_flag(config));
        findings.push(match (target.resolve().await, remedy) {
            (Err(error), _) => Finding::warn(what, format!("cannot be resolved: {error}")),
            (Ok(found), Some(remedy)) if !is_local(&found) => {
                let (found, raft) = (list(&found), &config.raft);
                let text = format!(
                    "{found}: this is another machine, which cannot reach {raft}; {remedy}"
                );
                Finding::warn(what, text)
            }
            (Ok(found), _) => Finding::ok(what, list(&found)),
        });
    }
    findings
}

fn is_local(found: &[SocketAddr]) -> bool {
    found.iter().all(|one| one.ip().is_loopback())
}

/// Returns what to do if other machines cannot reach the Raft port. They resolve a name by
/// themselves: Debian gives a machine's own name a loopback address only on that machine.
async fn loopback_remedy(config: &Config, dir_info: &DirectoryInfo) -> Option<&'static str> {
    if config.raft.is_loopback() {
        return Some("set -raddr and -haddr to addresses that it can reach");
    }
    // The running node may have an -rlisten that was not passed.
    let port = config.raft_listen.port;
    let mut own = conclave_base::platform::network_addresses().into_iter();
    if dir_info.is_in_use && own.any(|ip| is_in_use(&[SocketAddr::new(ip, port)])) {
        return None;
    }
    let advertised = config.raft.resolve().await.ok()?;
    let bound = config.raft_listen.resolve().await.ok()?;
    (is_local(&advertised) && is_local(&bound))
        .then_some("that name is a loopback address here, so set -rlisten and -hlisten")
}

/// Returns the flag that the listed nodes come from.
pub(super) const fn targets_flag(config: &Config) -> &'static str {
    match config.forming {
        FormationMode::List(_) => "-cluster",
        FormationMode::Alone | FormationMode::Discover { .. } => "-join",
    }
}

fn list(found: &[SocketAddr]) -> String {
    let found: Vec<_> = found.iter().map(|one| one.ip().to_string()).collect();
    found.join(", ")
}

/// Tries to bind all ports. `running` is the node that runs with these settings, and holds them.
pub(super) async fn ports(
    config: &Config,
    running: Option<&NodeStatus>,
    dir_info: &DirectoryInfo,
) -> Vec<Finding> {
    let mut findings = Vec::from_iter(shared_port(config).await);
    let always = [
        ("-haddr", &config.http_listen),
        ("-raddr", &config.raft_listen),
    ];
    let etcd = config.etcd.iter().map(|etcd| ("-etcd-addr", &etcd.listen));
    for (flag, address) in always.into_iter().chain(etcd) {
        let what = format!("port {flag} {address}");
        let Ok(resolved) = address.resolve().await else {
            continue; // already reported by `names`
        };
        findings.push(match (bind(&resolved), running) {
            (Ok(()), _) => Finding::ok(what, "free"),
            (Err(error), Some(node)) if error.kind() == io::ErrorKind::AddrInUse => Finding::ok(
                what,
                format!("held by the running node `{}` itself", node.node),
            ),
            (Err(error), None)
                if error.kind() == io::ErrorKind::AddrInUse && dir_info.is_in_use =>
            {
                Finding::warn(
                    what,
                    "in use, probably by the node that is starting on this data directory",
                )
            }
            (Err(error), None)
                if error.kind() == io::ErrorKind::AddrInUse && is_of_node(address).await =>
            {
                let text = format!(
                    "held by a running node. A second node needs other ports. To examine the \
                     running node, {}",
                    command::advice(address, None).await
                );
                Finding::fail(what, text)
            }
            (Err(error), _) => Finding::fail(
                what,
                format!(
                    "cannot be bound: {error}; {}",
                    conclave_base::platform::bind_advice(&error)
                        .filter(|_| error.kind() != io::ErrorKind::AddrInUse)
                        .unwrap_or("stop the process using it, or choose another port")
                ),
            ),
        });
    }
    findings
}

/// Returns true if a node holds a port that is in use.
async fn is_of_node(address: &HostPort) -> bool {
    if command::of_listener(address).await.is_some() {
        return true;
    }
    let answer = members::status(&MemberProbe::default(), address).await;
    matches!(answer, Ok(_) | Err(ProbeFailure::RaftPort(_)))
}

/// Returns true if a process on this machine listens at the address.
pub(super) async fn is_held(address: &HostPort) -> bool {
    address.resolve().await.is_ok_and(|found| is_in_use(&found))
}

fn is_in_use(addresses: &[SocketAddr]) -> bool {
    bind(addresses).is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
}

/// Reports a conflict between the HTTP and Raft listen addresses. Binding them one at a time would
/// not reveal it.
async fn shared_port(config: &Config) -> Option<Finding> {
    let (http, raft) = (&config.http_listen, &config.raft_listen);
    if http.port != raft.port || http.port == 0 {
        return None;
    }
    // `::` binds the IPv4 addresses too.
    let covers = |a: &SocketAddr, b: &SocketAddr| {
        a == b || (a.ip().is_unspecified() && (a.is_ipv6() || b.is_ipv4()))
    };
    let (first, second) = (http.resolve().await.ok()?, raft.resolve().await.ok()?);
    let overlap = first
        .iter()
        .any(|a| second.iter().any(|b| covers(a, b) || covers(b, a)));
    let text = format!(
        "the HTTP listener ({http}) and the Raft listener ({raft}) use the same port; \
         change -haddr or -raddr, or -hlisten or -rlisten"
    );
    overlap.then(|| Finding::fail(format!("port {}", http.port), text))
}

fn bind(addresses: &[SocketAddr]) -> io::Result<()> {
    let mut bound = Vec::new();
    for address in addresses {
        match conclave_base::platform::bind(*address) {
            Ok(listener) => bound.push(listener),
            // `localhost` may name ::1 on a machine without IPv6.
            Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => {}
            Err(error) => return Err(error),
        }
    }
    match bound.is_empty() {
        true => Err(io::ErrorKind::AddrNotAvailable.into()),
        false => Ok(()),
    }
}
