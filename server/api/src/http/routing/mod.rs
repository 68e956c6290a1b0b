//! The row type of the route table, and the router and `OpenAPI` document built from the table.

pub(super) mod openapi;
pub(super) mod parameters;
mod response_headers;
mod router;
mod row;
mod typos;

pub(super) use router::{Router, at_once};
pub(super) use row::{
    Media, Needs, ResponseFuture, RouteRow, delete, get, json, options, post, put,
};
