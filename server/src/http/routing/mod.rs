//! What a row of the route table holds, and what is built from the table: the router and the `OpenAPI` document.

pub(super) mod openapi;
pub(super) mod parameters;
mod router;
mod row;
mod typos;

pub(super) use router::{Router, at_once};
pub(super) use row::{
    Media, Needs, ResponseFuture, RouteRow, delete, get, json, options, post, put,
};
