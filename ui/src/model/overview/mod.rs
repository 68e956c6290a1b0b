//! Pure logic of the Overview screen: activity, backups, recent changes, layout and texts.

pub mod activity;
pub mod backups;
pub mod names;
pub mod recent;
pub mod spark;
pub mod table;
pub mod words;
