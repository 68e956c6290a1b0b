//! The openraft type configuration, and the type aliases that the other modules use.
//!
//! openraft's own types stay in `raft`, `storage`, `network` and `node::consensus`; they are never
//! sent to clients. Files and peers get their [`encoded`] forms.

pub mod encoded;
mod encoded_messages;
mod options;
pub mod timeouts;

use std::fmt;
use std::sync::Arc;

use conclave_state::{Command, Outcome};
use serde::{Deserialize, Serialize};

pub(crate) use options::CAUGHT_UP_ENTRIES;
pub use options::RaftOptions;
pub(crate) use options::openraft_config;

/// Raft id: one per data directory, allocated by the log, never reused (invariant 10).
pub type NodeId = u64;

/// A member's name and addresses, kept in the membership itself and nowhere else (invariant 11).
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Member {
    pub name: String,
    /// Address of the client API, `host:port`.
    pub http: String,
    /// Address of the peer protocol, `host:port`.
    pub raft: String,
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (http {}, raft {})", self.name, self.http, self.raft)
    }
}

openraft::declare_raft_types!(
    /// The openraft types. Each term has at most one leader, so a log id is (term, index) as in the
    /// Raft paper.
    pub TypeConfig:
        // An `Arc`, because the log cache, replication and the state machine all share each entry.
        D = Arc<Command>,
        R = Outcome,
        NodeId = NodeId,
        Node = Member,
        LeaderId = openraft::impls::leader_id_std::LeaderId<Self::Term, Self::NodeId>,
        AsyncRuntime = conclave_base::runtime::Runtime,
);

pub type LogId = openraft::alias::LogIdOf<TypeConfig>;
pub type Vote = openraft::alias::VoteOf<TypeConfig>;
pub type Entry = openraft::alias::EntryOf<TypeConfig>;
pub type Payload = openraft::alias::EntryPayloadOf<TypeConfig>;
pub type Membership = openraft::alias::StoredMembershipOf<TypeConfig>;
pub type SnapshotMeta = openraft::alias::SnapshotMetaOf<TypeConfig>;
pub(crate) type RaftBuildError = openraft::errors::RaftError<TypeConfig, openraft::ConfigError>;

/// The index and term that identify a log entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryId {
    pub index: u64,
    pub term: u64,
}

impl From<LogId> for EntryId {
    fn from(id: LogId) -> Self {
        Self {
            index: id.index(),
            term: id.leader_id.term,
        }
    }
}

/// Returns why Raft cannot start. Of a failed disk operation, that is the I/O error alone, without
/// openraft's internal names.
#[must_use]
pub(crate) fn fatal_reason(error: &RaftBuildError) -> String {
    let text = error.to_string();
    let io_type = format!("{}: ", std::any::type_name::<std::io::Error>());
    text.rsplit(&io_type).next().unwrap_or(&text).to_owned()
}

/// Identity of a cluster: 16 random bytes, made once by the node that formed it.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ClusterId(pub [u8; 16]);

impl ClusterId {
    /// Generates a random cluster id.
    #[must_use]
    pub fn random() -> Self {
        Self(rand::random())
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

impl fmt::Debug for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::str::FromStr for ClusterId {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match u128::from_str_radix(text, 16) {
            Ok(number) if text.len() == 32 => Ok(Self(number.to_be_bytes())),
            _ => Err(format!("cluster id `{text}` is not 32 hexadecimal digits")),
        }
    }
}
