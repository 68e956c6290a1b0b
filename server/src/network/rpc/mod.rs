//! Requests with one answer each: forwarded calls, joins and cluster formation.

mod call_log;
pub(super) mod call_server;
pub(super) mod calls;
pub(super) mod form;
pub(super) mod join;
pub(super) mod reverse;
pub(super) mod status;
