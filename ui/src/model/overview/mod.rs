//! Pure logic of the Overview screen: cluster state, layout and texts.

pub mod ribbon;
pub mod spark;
pub mod table;
pub mod topology;
pub mod words;
