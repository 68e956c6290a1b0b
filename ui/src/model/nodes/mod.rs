//! Pure logic of the Nodes screen.
//!
//! Each row shows two views of a member: the serving node's, and the result of a direct probe from this browser.
//! Neither is authoritative; a note explains any difference.

pub mod change;
pub mod position;
pub mod probe;
pub mod row;
pub mod story;

pub use change::Action;
pub use position::Position;
pub use probe::{Probe, Word};
pub use row::{Evidence, Row, rows};
pub use story::{Change, Story};
