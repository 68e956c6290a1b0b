//! The tab's event log: rows, ring buffer, filter and virtual scrolling.

pub mod filter;
pub mod ring;
pub mod row;
pub mod span;
pub mod window;
