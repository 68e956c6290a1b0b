//! Search logic of the command palette.

pub mod fuzzy;
