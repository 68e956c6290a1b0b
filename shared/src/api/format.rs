//! The switch to a newer data format, as the status shows it.

use serde::{Deserialize, Serialize};

/// A switch of the data format that has not happened yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct FormatSwitch {
    /// The format that the cluster will switch to.
    pub format: u8,
    /// Names of the members that hold the switch back: they run an older release or `-keep-format`.
    pub held_by: Vec<String>,
    /// Time until the cluster switches by itself, in milliseconds. Null while that is not known.
    pub due_in_ms: Option<u64>,
}
