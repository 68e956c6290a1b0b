//! Cluster bootstrap: the rules and messages by which nodes with empty data directories form
//! exactly one cluster. This module does no I/O of its own.
//!
//! A node is identified by its data directory's random id, which it persists before it sends any
//! message. Each directory is *pledged* to exactly one directory, initially itself. A pledge is
//! like a vote: only its recipient may count the sender as a founding member. A directory pledged
//! to itself *leads* an attempt to form a cluster and collects pledges for that attempt.
//!
//! A pledge is persisted before it is sent, and is released only when its recipient replies that
//! the attempt is over. So no directory is ever counted in two clusters (see
//! `docs/internals/membership.md`).
//!
//! This module does not find the other nodes. The caller does, from a list or through mDNS.

mod seeker;
#[cfg(test)]
mod tests;

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::raft::{ClusterId, Member, NodeId};

pub use seeker::{PledgeStore, Seeker, SeekerStep};

/// The unique id of a data directory, assigned before it takes part in bootstrap.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct DirectoryId(pub [u8; 16]);

impl DirectoryId {
    /// Generates a random directory id.
    #[must_use]
    pub fn random() -> Self {
        Self(rand::random())
    }
}

impl fmt::Display for DirectoryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

impl fmt::Debug for DirectoryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::str::FromStr for DirectoryId {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match u128::from_str_radix(text, 16) {
            Ok(number) if text.len() == 32 => Ok(Self(number.to_be_bytes())),
            _ => Err(format!(
                "directory id `{text}` is not 32 hexadecimal digits"
            )),
        }
    }
}

/// A promise to become a founding member only in one bootstrap attempt, led by the directory
/// `leader`. A node that leads an attempt is pledged to itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pledge {
    pub leader: DirectoryId,
    /// Distinguishes the attempts of one directory.
    pub attempt: u64,
    /// The name and Raft address of the node that leads the attempt.
    pub name: String,
    pub raft: String,
}

/// The persistent bootstrap state of an empty directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SeekerState {
    pub directory: DirectoryId,
    pub pledge: Pledge,
}

impl SeekerState {
    /// Returns the state of a new directory, pledged to itself.
    #[must_use]
    pub fn begin(me: &Member) -> Self {
        Self::again(DirectoryId::random(), me)
    }

    /// Starts a new attempt under an existing directory id, which releases nodes pledged to its
    /// earlier attempts.
    #[must_use]
    pub fn again(directory: DirectoryId, me: &Member) -> Self {
        Self {
            directory,
            pledge: Self::own(directory, me),
        }
    }

    /// Returns a pledge to a new attempt led by `directory`.
    fn own(directory: DirectoryId, me: &Member) -> Pledge {
        Pledge {
            leader: directory,
            attempt: rand::random(),
            name: me.name.clone(),
            raft: me.raft.clone(),
        }
    }

    /// Returns true while the directory is pledged to itself.
    #[must_use]
    pub fn leads(&self) -> bool {
        self.pledge.leader == self.directory
    }
}

/// The nodes that should form a cluster. Pledges only count between nodes with equal groups.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Group {
    /// All HTTP addresses of the cluster, normalised and sorted.
    List(Vec<String>),
    /// Nodes discovered in an environment; `expect` of them form the cluster.
    Environment { name: String, expect: u64 },
}

impl Group {
    /// Returns whether forming a cluster takes more than one node.
    #[must_use]
    pub const fn needs_others(&self) -> bool {
        match self {
            Self::List(all) => all.len() > 1,
            Self::Environment { expect, .. } => *expect > 1,
        }
    }
}

/// Normalises an address so that equivalent spellings compare equal.
#[must_use]
pub fn normalised(address: &str) -> String {
    let lower = address.to_ascii_lowercase();
    let Some((host, port)) = lower.rsplit_once(':') else {
        return lower;
    };
    let host = host.trim_end_matches('.');
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    match bare.parse::<std::net::IpAddr>() {
        Ok(ip) if ip.is_loopback() => format!("localhost:{port}"),
        _ => format!("{host}:{port}"),
    }
}

/// Compares two addresses. Different loopback addresses can belong to different processes.
#[must_use]
pub fn is_same_address(one: &str, other: &str) -> bool {
    let socket = str::parse::<std::net::SocketAddr>;
    match (socket(one), socket(other)) {
        (Ok(one), Ok(other)) => one == other,
        _ => normalised(one) == normalised(other),
    }
}

/// A founding member: its Raft id and its directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Founder {
    pub id: NodeId,
    pub directory: DirectoryId,
    pub member: Member,
}

/// The record of a cluster's formation, identical on all founders.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Founding {
    pub cluster: ClusterId,
    /// The attempt that formed the cluster.
    pub attempt: u64,
    /// The founding members, starting with the node that led the attempt.
    pub founders: Vec<Founder>,
}

impl Founding {
    /// Returns the founder with this directory id.
    #[must_use]
    pub fn founder(&self, directory: DirectoryId) -> Option<&Founder> {
        self.founders
            .iter()
            .find(|founder| founder.directory == directory)
    }
}

/// A bootstrap request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormRequest {
    /// The sender's directory id; all zeros if the sender only wants to identify the receiver.
    pub from: DirectoryId,
    pub member: Member,
    pub group: Option<Group>,
    /// The sender's persisted pledge: directory and attempt.
    pub pledge: Option<(DirectoryId, u64)>,
}

impl FormRequest {
    /// Returns a request without a pledge, used only to identify the receiver.
    #[must_use]
    pub fn who(member: Member) -> Self {
        Self {
            from: DirectoryId([0; 16]),
            member,
            group: None,
            pledge: None,
        }
    }
}

/// A bootstrap reply: the node's identity and state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reply {
    /// The replying node's directory id; `None` for a member whose cluster was not formed by this
    /// bootstrap protocol.
    pub from: Option<DirectoryId>,
    pub member: Member,
    pub state: FormationState,
}

impl Reply {
    /// Returns the cluster of which the replying node is a member.
    #[must_use]
    pub const fn cluster(&self) -> Option<ClusterId> {
        match self.state {
            FormationState::Member { cluster, .. } => Some(cluster),
            _ => None,
        }
    }
}

/// A node's bootstrap state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum FormationState {
    /// The node is empty and searching for other nodes.
    Seeking {
        group: Group,
        /// The attempt that the node leads, if any.
        leads: Option<u64>,
        /// The name of the node that holds this node's pledge.
        pledged_to: String,
    },
    /// The node belongs to a cluster.
    Member {
        cluster: ClusterId,
        environment: String,
        /// The founding record, if the requester is a founder.
        founding: Option<Founding>,
    },
    /// The node is not taking part in bootstrap, for the given reason.
    Elsewhere(String),
    /// The node is empty, and will only join as a read replica.
    NonVoter,
}
