//! A running node takes a new identity: in another cluster, or again in its own.

pub(super) mod moving;
pub(super) mod recheck;
