//! Pure logic of the Overview screen: activity, backups, layout and texts.

pub mod activity;
pub mod backups;
pub mod spark;
pub mod table;
pub mod words;
