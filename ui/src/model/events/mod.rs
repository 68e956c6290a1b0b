//! The log of changes: rows, filter, undo and virtual scrolling.

pub mod export;
pub mod filter;
pub mod log;
pub mod row;
pub mod undo;
pub mod window;
