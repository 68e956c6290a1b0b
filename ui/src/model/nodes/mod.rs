//! Pure logic of the Nodes screen.
//!
//! Each row shows two views of a member: the serving node's, and the result of a direct probe from
//! this browser. Neither is authoritative; a note explains any difference.

pub mod change;
pub mod cross_check;
pub mod join;
pub mod position;
pub mod probe;
pub mod story;

pub use change::MemberCommand;
pub use cross_check::{CrossCheck, Evidence};
pub use position::LogBar;
pub use probe::{Probe, ProbeResult};
pub use story::{ClusterHistory, RoleChange};
