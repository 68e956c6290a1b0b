//! The folder pane of the Keys screen: its rows, its time line, comparisons and imports.

pub mod compare;
pub mod import;
pub mod names;
pub mod rows;
pub mod timeline;

#[cfg(test)]
mod tests;
