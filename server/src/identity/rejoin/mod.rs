//! A running node takes a new identity: in another cluster, or again in its own.

pub(crate) mod moving;
pub(crate) mod recheck;
