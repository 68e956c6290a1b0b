//! Pure logic of the Overview screen: cluster state, layout and texts.

pub mod recent;
pub mod ribbon;
pub mod seen;
pub mod spark;
pub mod table;
pub mod words;
