//! Turns the parts of a request into validated values, before the node is called.

pub(super) mod body;
pub(super) mod conditions;
mod content_encoding;
pub(super) mod extract;
pub(super) mod form;
pub(super) mod json;
mod multipart;
pub(super) mod params;
