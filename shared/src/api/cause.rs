//! The causes that a program can act on. The text beside a cause is for people, and may change.

use serde::{Deserialize, Serialize};

/// The text for [`Cause::Healing`].
pub const HEALING: &str = "it has lost data, and is rejoining as a new member";

/// Why a member gave no status, or why a request was refused.
// The peer protocol sends a variant's position, so a new cause goes just before `Unknown`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// The node's machine responds, but its Raft port is closed.
    PortClosed,
    /// Nothing came back from the node's machine, or there is no route to it.
    NoResponse,
    /// The two nodes have different secrets, or only one of them has a secret.
    OtherSecret,
    /// A node of another cluster has the address.
    OtherCluster,
    /// The node has lost data, and is rejoining as a new member.
    Healing,
    /// The node has no data, and waits to join or form a cluster.
    Joining,
    /// A running member has the name.
    NameOfRunningMember,
    /// Only unreachable members have the name, but the joining node has another Raft address.
    NameAtOtherAddress,
    /// The node runs a release that is too old to be a member beside the asking node.
    TooOld,
    /// A cause of a later version.
    #[serde(other)]
    Unknown,
}
