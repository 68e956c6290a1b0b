//! Selects the bootstrap method: `-join`, `-cluster`, `-discover`, or the variables `CLUSTER` and
//! `JOIN`, which exist for compatibility with the consens key-value store.

use super::values::address;
use super::{ConfigError, HostPort};

/// The default port of consens.
const CONSENS_PORT: &str = "3000";

/// How an empty node bootstraps without `-join`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum FormationMode {
    /// As a one-node cluster.
    Alone,
    /// With the nodes at these HTTP addresses. The list need not include this node.
    List(Vec<HostPort>),
    /// With `expect` nodes of the same environment, found through mDNS.
    Discover { expect: u64 },
}

/// Environment variables supported for compatibility with consens.
#[derive(Debug, Clone, Default)]
pub(crate) struct CompatEnvironment {
    /// `PORT`, the HTTP port.
    pub port: Option<String>,
    /// `CLUSTER`, the URLs of the other nodes.
    pub cluster: Option<String>,
    /// `JOIN`: if `true`, the node joins through the first other node in `CLUSTER`.
    pub join: Option<String>,
}

impl CompatEnvironment {
    /// Returns the HTTP port that these variables imply.
    pub(super) fn port(&self) -> Option<String> {
        let given = self.port.clone().filter(|port| !port.is_empty());
        let usual = self.others().next().map(|_| CONSENS_PORT.to_owned());
        given.or(usual)
    }

    /// Returns `-haddr` and `-raddr`, or their defaults under these variables.
    pub(super) fn advertised(
        &self,
        haddr: Option<&str>,
        raddr: Option<&str>,
    ) -> Result<(HostPort, HostPort), ConfigError> {
        let http = match (haddr, self.port()) {
            (Some(text), _) => address("-haddr", text)?,
            (None, Some(port)) => {
                let number = port
                    .parse()
                    .map_err(|_not_a_port| ConfigError::Port(port.to_owned()))?;
                HostPort {
                    host: "localhost".to_owned(),
                    port: number,
                }
            }
            (None, None) => HostPort {
                host: "localhost".to_owned(),
                port: 11_000,
            },
        };
        let raft = match raddr {
            Some(text) => address("-raddr", text)?,
            None if haddr.is_none() && http.port != 11_000 => HostPort {
                host: http.host.clone(),
                port: consens_raft_port(http.port),
            },
            None => HostPort {
                host: "localhost".to_owned(),
                port: 12_000,
            },
        };
        Ok((http, raft))
    }

    fn others(&self) -> impl Iterator<Item = &str> {
        let list = self.cluster.as_deref().unwrap_or_default().split(',');
        list.map(str::trim).filter(|url| !url.is_empty())
    }

    fn joins(&self) -> Result<bool, ConfigError> {
        match self.join.as_deref() {
            Some("true") => Ok(true),
            None | Some("" | "false") => Ok(false),
            Some(other) => Err(ConfigError::Join(other.to_owned())),
        }
    }
}

/// consens configures only one port per node, so the Raft port is derived from it.
const fn consens_raft_port(http: u16) -> u16 {
    match http.checked_add(10_000) {
        Some(port) => port,
        None => http - 10_000,
    }
}

/// The bootstrap flags.
pub(super) struct FormationFlags<'a> {
    pub(super) join: &'a [String],
    pub(super) cluster: &'a [String],
    /// The value of `-expect`; `None` without `-discover`.
    pub(super) expect: Option<u64>,
}

/// Returns the join targets and the bootstrap method. Flags override the variables of consens.
pub(super) fn resolve(
    bootstrap: &FormationFlags<'_>,
    compat_env: &CompatEnvironment,
    own: [&HostPort; 2],
) -> Result<(Vec<HostPort>, FormationMode), ConfigError> {
    let to_join = addresses("-join", bootstrap.join.iter().map(String::as_str))?;
    let list = addresses("-cluster", bootstrap.cluster.iter().map(String::as_str))?;
    match (to_join.is_empty(), list.is_empty(), bootstrap.expect) {
        (false, false, _) => Err(ConfigError::Both("-join", "-cluster")),
        (false, true, Some(_)) => Err(ConfigError::Both("-join", "-discover")),
        (true, false, Some(_)) => Err(ConfigError::Both("-cluster", "-discover")),
        (false, true, None) => Ok((to_join, FormationMode::Alone)),
        (true, false, None) => Ok((Vec::new(), FormationMode::List(list))),
        (true, true, Some(expect)) => Ok((Vec::new(), FormationMode::Discover { expect })),
        (true, true, None) => of_consens(compat_env, own),
    }
}

fn of_consens(
    compat_env: &CompatEnvironment,
    own: [&HostPort; 2],
) -> Result<(Vec<HostPort>, FormationMode), ConfigError> {
    let mut others = addresses("CLUSTER", compat_env.others())?;
    if compat_env.joins()? {
        others.retain(|other| !own.contains(&other));
        others.truncate(1);
        if others.is_empty() {
            return Err(ConfigError::JoinNobody);
        }
        return Ok((others, FormationMode::Alone));
    }
    Ok(match others.is_empty() {
        true => (Vec::new(), FormationMode::Alone),
        false => (Vec::new(), FormationMode::List(others)),
    })
}

fn addresses<'a>(
    flag: &'static str,
    texts: impl Iterator<Item = &'a str>,
) -> Result<Vec<HostPort>, ConfigError> {
    let texts = texts.map(str::trim).filter(|text| !text.is_empty());
    texts.map(|text| address(flag, text)).collect()
}
