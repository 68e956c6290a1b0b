//! The switch to a newer data format: who holds it back, and when it is due. The leader decides by the
//! same function that the status shows.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::cluster::MemberStatus;

/// A switch of the data format that has not happened yet. A node's status has only that node's part:
/// the cluster switches once no member holds it back, and the longest time is over.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct FormatSwitch {
    /// The format that the cluster will switch to.
    pub format: u8,
    pub held_by: Vec<FormatHold>,
    /// Time until the cluster switches by itself, in milliseconds. Null while it is held back.
    pub due_in_ms: Option<u64>,
}

/// A member that holds a switch back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct FormatHold {
    pub node: String,
    pub cause: HoldCause,
}

/// Why a member holds a switch back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum HoldCause {
    KeepFormat,
    OlderRelease,
    /// The member may have either of the other causes.
    Unreachable,
}

impl FormatSwitch {
    /// Joins the parts of all members. Returns `None` if a member has switched, or none can.
    #[must_use]
    pub fn of(members: &[MemberStatus]) -> Option<Self> {
        let statuses = || members.iter().filter_map(|member| member.status.as_ref());
        let parts = || statuses().filter_map(|status| status.format_switch.as_ref());
        let format = parts().map(|part| part.format).min()?;
        if statuses().any(|status| status.format >= Some(format)) {
            return None;
        }
        let hold = |member: &MemberStatus| {
            let cause = match &member.status {
                None => HoldCause::Unreachable,
                Some(status) if status.highest_format < Some(format) => HoldCause::OlderRelease,
                Some(status) if status.keep_format => HoldCause::KeepFormat,
                Some(_) => return None,
            };
            let node = member.address.node.clone();
            Some(FormatHold { node, cause })
        };
        let held_by: Vec<_> = members.iter().filter_map(hold).collect();
        let longest = parts().filter_map(|part| part.due_in_ms).max();
        Some(Self {
            format,
            due_in_ms: longest.filter(|_| held_by.is_empty()),
            held_by,
        })
    }

    /// Lists the members that hold the switch back, each with its cause.
    #[must_use]
    pub fn holders(&self) -> String {
        Vec::from_iter(self.held_by.iter().map(FormatHold::to_string)).join(", ")
    }
}

impl fmt::Display for FormatHold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cause = match self.cause {
            HoldCause::KeepFormat => "runs with -keep-format",
            HoldCause::OlderRelease => "runs an older release",
            HoldCause::Unreachable => "is unreachable",
        };
        write!(f, "`{}` ({cause})", self.node)
    }
}

impl fmt::Display for FormatSwitch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the switch to data format {} ", self.format)?;
        let Some(minutes) = self.due_in_ms.map(|ms| ms.div_ceil(60_000).max(1)) else {
            return write!(f, "is held back by {}", self.holders());
        };
        write!(
            f,
            "comes in {} h {} min, or with the first request that needs it. It ends the way back to \
             the previous release; -keep-format on any member holds it back",
            minutes / 60,
            minutes % 60
        )
    }
}
