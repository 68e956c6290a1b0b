//! One row of the route table: a method and a path with their handler and their description.

use std::convert::Infallible;

use axum::extract::Request;
use axum::handler::Handler;
use axum::response::Response;
use conclave_core::metrics::Route;
use conclave_shared::ErrorScope;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::Method;
use schemars::{JsonSchema, Schema, SchemaGenerator};

use super::parameters::Parameter;
use crate::serving::Edge;

pub(crate) type ResponseFuture = BoxFuture<'static, Result<Response, Infallible>>;
type MakeSchema = fn(&mut SchemaGenerator) -> Schema;

/// The kind of a request or response body.
#[derive(Clone, Copy)]
pub(crate) enum Media {
    Empty,
    Json(MakeSchema),
    /// A JSON request body that may be left out.
    OptionalJson(MakeSchema),
    /// One JSON object per line.
    Lines(MakeSchema),
    /// Server-sent events. The schema describes their `data`.
    Events(MakeSchema),
    /// A key's value, of any content type.
    Stored,
    Other(&'static str),
}

pub(crate) const fn json<T: JsonSchema>() -> Media {
    Media::Json(SchemaGenerator::subschema_for::<T>)
}

impl Media {
    pub(crate) const fn optional_json<T: JsonSchema>() -> Self {
        Self::OptionalJson(SchemaGenerator::subschema_for::<T>)
    }

    pub(crate) const fn lines<T: JsonSchema>() -> Self {
        Self::Lines(SchemaGenerator::subschema_for::<T>)
    }

    pub(crate) const fn events<T: JsonSchema>() -> Self {
        Self::Events(SchemaGenerator::subschema_for::<T>)
    }
}

/// The kind of permission that a route needs on a secured node. The handler checks the prefix.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Needs {
    /// No token.
    Nothing,
    Status,
    Read,
    /// `read:` for all keys.
    ReadAll,
    Write,
    Lock,
    /// The permissions depend on the request's parameters or body.
    Varying,
    Admin,
}

/// One method of one path.
pub(crate) struct RouteRow {
    pub(crate) method: Method,
    /// `{name}` matches one segment, `{*name}` the rest of the path.
    pub(super) path: &'static str,
    pub(crate) summary: &'static str,
    pub(super) handler: Box<dyn Fn(Edge, Request) -> ResponseFuture + Send + Sync>,
    /// The label `route` in `/metrics`.
    pub(super) class: Route,
    pub(super) needs: Needs,
    pub(super) allows_cors: bool,
    /// A second path that takes the key or name in the query, as in `/api/keys?key=a`.
    pub(super) query_path: Option<&'static str>,
    pub(super) parameters: Vec<&'static Parameter>,
    pub(super) body: Option<Media>,
    pub(super) responses: Vec<(u16, Media)>,
    pub(super) scopes: Vec<ErrorScope>,
    /// An error body of a compatibility API, beside `application/problem+json`.
    pub(super) error_body: Option<Media>,
}

macro_rules! methods {
    ($($name:ident: $method:ident),+) => {$(
        pub(crate) fn $name<T: 'static>(path: &'static str, handler: impl Handler<T, Edge>) -> RouteRow {
            RouteRow::new(Method::$method, path, handler)
        }
    )+};
}

methods!(get: GET, put: PUT, post: POST, delete: DELETE, options: OPTIONS);

impl RouteRow {
    fn new<T: 'static>(method: Method, path: &'static str, handler: impl Handler<T, Edge>) -> Self {
        Self {
            method,
            path,
            summary: "",
            handler: Box::new(move |edge, request| {
                handler.clone().call(request, edge).map(Ok).boxed()
            }),
            class: Route::Other,
            needs: Needs::Admin,
            allows_cors: false,
            query_path: None,
            parameters: Vec::new(),
            body: None,
            responses: Vec::new(),
            scopes: vec![ErrorScope::Any],
            error_body: None,
        }
    }

    /// Sets the `route` metric label, the permission and the one-line description.
    pub(crate) fn about(mut self, class: Route, needs: Needs, summary: &'static str) -> Self {
        (self.class, self.needs, self.summary) = (class, needs, summary);
        self.scopes
            .extend((needs != Needs::Nothing).then_some(ErrorScope::Token));
        self
    }

    /// Allows cross-origin reads from other members' dashboards. Must not be set on a route that
    /// changes state.
    pub(crate) const fn cors(mut self) -> Self {
        self.allows_cors = true;
        self
    }

    /// Also serves the path without its last segment, with that parameter in the query:
    /// `/api/keys?key=a`.
    pub(crate) fn or_by_query(mut self) -> Self {
        self.query_path = self.path.rsplit_once('/').map(|(parent, _)| parent);
        self
    }

    pub(crate) fn takes(mut self, groups: &[&'static [Parameter]]) -> Self {
        self.parameters.extend(groups.iter().copied().flatten());
        self
    }

    pub(crate) fn body(mut self, media: Media) -> Self {
        self.body = Some(media);
        self.errors(&[ErrorScope::Body])
    }

    pub(crate) fn returns(mut self, status: u16, media: Media) -> Self {
        self.responses.push((status, media));
        self
    }

    pub(crate) fn errors(mut self, scopes: &[ErrorScope]) -> Self {
        self.scopes.extend(scopes);
        self
    }

    pub(crate) const fn error_body(mut self, media: Media) -> Self {
        self.error_body = Some(media);
        self
    }

    /// Returns the path in `OpenAPI` syntax: `{*key}` becomes `{key}`.
    pub(crate) fn template(&self) -> String {
        self.path.replace("{*", "{")
    }
}
