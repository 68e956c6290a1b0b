//! Pure logic of the Nodes screen.

pub mod change;
pub mod join;
pub mod notes;
pub mod probe;
pub mod timeline;

pub use change::MemberCommand;
pub use probe::Probe;
