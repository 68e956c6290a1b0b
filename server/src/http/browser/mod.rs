//! What pages in a browser may do: which host names, origins and sites are accepted.

pub(super) mod cors;
pub(super) mod cross_site;
pub(super) mod host_check;
pub(super) mod origin;
