//! The log of changes: rows, filter and virtual scrolling.

pub mod export;
pub mod filter;
pub mod log;
pub mod pause;
pub mod row;
pub mod short_values;
pub mod window;
