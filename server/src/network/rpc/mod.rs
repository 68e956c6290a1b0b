//! Requests with one answer each: forwarded calls, joins and cluster formation.

pub(super) mod calls;
pub(super) mod form;
pub(super) mod join;
pub(super) mod reverse;
