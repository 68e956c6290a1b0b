//! Finds a request's row in the route table, and answers `HEAD`, `OPTIONS`, 404 and 405 from the
//! table.
//!
//! It uses axum's path matcher directly. axum's `Router` cannot be queried for a path, and boxes
//! the handler again for each request.

use std::collections::BTreeMap;
use std::future::ready;

use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use conclave_core::metrics::Route;
use conclave_shared::ErrorCode;
use futures::{FutureExt as _, TryFutureExt as _};
use http::header::{ALLOW, CONTENT_LENGTH};
use http::{HeaderValue, Method, StatusCode, Uri};
use http_body::Body as _;

use super::row::{Needs, ResponseFuture, RouteRow};
use super::typos;
use crate::gateway::Need;
use crate::http::error::Failure;
use crate::http::request::params::decode_path;
use crate::serving::Edge;

/// The route of the consens API. It matches every path whose first segment is not reserved.
const FALLBACK: &str = "/{*key}";

/// The route table with its indexes.
pub(crate) struct Router {
    rows: Vec<RouteRow>,
    /// Maps each path to its indexes in `rows`.
    paths: matchit::Router<Vec<usize>>,
    fallback: Vec<usize>,
    /// First path segments that the consens API never treats as keys.
    pub(crate) reserved: Vec<&'static str>,
    /// The `route` metric label for each path [`section`].
    classes: Vec<(&'static str, Route)>,
}

impl Router {
    /// Indexes the table. `also_reserved` lists first path segments to reserve although they have
    /// no route.
    ///
    /// # Panics
    ///
    /// Two paths of the table conflict.
    pub(crate) fn new(rows: Vec<RouteRow>, also_reserved: &[(&'static str, Route)]) -> Self {
        let mut by_path = BTreeMap::<_, Vec<_>>::new();
        for (number, row) in rows.iter().enumerate() {
            for path in row.query_path.into_iter().chain([row.path]) {
                by_path.entry(path).or_default().push(number);
            }
        }
        let fallback = by_path.remove(FALLBACK).unwrap_or_default();
        let mut paths = matchit::Router::new();
        for (path, numbers) in by_path {
            paths
                .insert(path, numbers)
                .expect("paths without conflicts");
        }
        let named = rows.iter().filter(|row| row.path != FALLBACK);
        let mut classes: Vec<_> = named.map(|row| (section(row.path), row.class)).collect();
        classes.extend(also_reserved);
        classes.dedup();
        let mut reserved: Vec<_> = classes
            .iter()
            .map(|(section, _)| first_segment(section))
            .collect();
        reserved.retain(|segment| !segment.is_empty());
        reserved.sort_unstable();
        reserved.dedup();
        Self {
            rows,
            paths,
            fallback,
            reserved,
            classes,
        }
    }

    pub(crate) fn routes(&self) -> &[RouteRow] {
        &self.rows
    }

    /// Returns the `route` metric label of a path, even if no route matches the path.
    pub(crate) fn class_of(&self, path: &str) -> Route {
        let section = section(path);
        match self.classes.iter().find(|(known, _)| *known == section) {
            Some((_, class)) => *class,
            None if self.reserved.contains(&first_segment(section)) => Route::Other,
            None => Route::Consens,
        }
    }

    /// Returns true when dashboards of other members may read a path.
    pub(crate) fn allows_cors(&self, path: &str) -> bool {
        let found = self.paths.at(path);
        found.is_ok_and(|found| {
            found
                .value
                .iter()
                .any(|number| self.rows[*number].allows_cors)
        })
    }

    /// Returns true when a request needs no token. `OPTIONS *` is a health check.
    pub(crate) fn is_public(&self, request: &Request) -> bool {
        let path = request.uri().path();
        let is_public = |number: &usize| self.rows[*number].needs == Needs::Nothing;
        (path == "*" && request.method() == Method::OPTIONS)
            || self
                .paths
                .at(path)
                .is_ok_and(|found| found.value.iter().all(is_public))
    }

    /// Turns `//api/status` and `/api/status/` into `/api/status`. Keys and names keep all their
    /// slashes.
    pub(crate) fn remove_extra_slashes(&self, uri: &mut Uri) {
        let original = uri.path();
        if !original.starts_with("//") && !original.ends_with('/') {
            return;
        }
        let slashes = original.len() - original.trim_start_matches('/').len();
        let path = &original[slashes.saturating_sub(1)..];
        let ends_in_fixed_text = |path: &&str| {
            let row = self
                .paths
                .at(path)
                .ok()
                .map(|found| (found.params.is_empty(), &self.rows[found.value[0]]));
            row.is_some_and(|(is_fixed, row)| is_fixed || !row.path.ends_with('}'))
        };
        let route = match self.paths.at(path) {
            Ok(_) => Some(path),
            Err(_) => path.strip_suffix('/').filter(ends_in_fixed_text),
        };
        let Some(route) = route else { return };
        let query = uri
            .query()
            .map(|query| format!("?{query}"))
            .unwrap_or_default();
        if let Ok(cleaned) = format!("{route}{query}").parse() {
            *uri = cleaned;
        }
    }

    /// Calls the handler of a request.
    pub(crate) fn dispatch(&self, edge: Edge, request: Request) -> ResponseFuture {
        let is_head = request.method() == Method::HEAD;
        let numbers = self.paths.at(request.uri().path()).map(|found| found.value);
        let called = match numbers {
            Ok(numbers) => self.call(numbers, edge, request),
            Err(_) => self.call_fallback(edge, request),
        };
        let response = called.unwrap_or_else(at_once);
        match is_head {
            true => response.map_ok(without_body).boxed(),
            false => response,
        }
    }

    fn call(
        &self,
        numbers: &[usize],
        edge: Edge,
        request: Request,
    ) -> Result<ResponseFuture, Failure> {
        let rows = || numbers.iter().map(|number| &self.rows[*number]);
        let method = match request.method() {
            &Method::HEAD => &Method::GET,
            other => other,
        };
        let Some(row) = rows().find(|row| row.method == method) else {
            let allow = allow(rows());
            let methods = allow.to_str().unwrap_or_default();
            let detail =
                format!("this path does not take the method `{method}`; it takes {methods}");
            return Err(Failure::new(ErrorCode::MethodNotAllowed, detail).with_allow(allow));
        };
        if row.needs == Needs::Admin {
            edge.authorize(Need::Admin)?;
        }
        let response = (row.handler)(edge, request);
        if row.method != Method::OPTIONS {
            return Ok(response);
        }
        // Load balancers use `OPTIONS` as a health check, so a failed probe stays a failure.
        let allow = allow(rows());
        let probed = response.map_ok(|probe| match probe.status().is_success() {
            true => allowing(allow),
            false => probe,
        });
        Ok(probed.boxed())
    }

    fn call_fallback(&self, edge: Edge, request: Request) -> Result<ResponseFuture, Failure> {
        let path = request.uri().path();
        if path == "*" && request.method() == Method::OPTIONS {
            return Ok(at_once(allowing(allow(self.rows.iter()))));
        }
        let decoded = decode_path(path.strip_prefix('/').unwrap_or(path))?;
        let first = first_segment(&decoded);
        if self.reserved.contains(&first) {
            return Err(no_route(path, typos::advice(path)));
        }
        if typos::BELOW_API.contains(&first) {
            return Err(no_route(path, &typos::missing_api(first, path)));
        }
        let hint = typos::hint(first, &self.reserved);
        let response = self.call(&self.fallback, edge, request)?;
        Ok(match hint {
            Some(hint) => response
                .map_ok(|response| ([(typos::HINT, hint)], response).into_response())
                .boxed(),
            None => response,
        })
    }
}

fn no_route(path: &str, advice: &str) -> Failure {
    let detail = format!("there is no route `{path}`; {advice}");
    Failure::new(ErrorCode::RouteNotFound, detail)
}

fn first_segment(path: &str) -> &str {
    path.split_once('/').map_or(path, |(first, _)| first)
}

/// Returns the part of a path that decides its `route` metric label: the first segment, or the
/// first two below `/api`.
fn section(path: &str) -> &str {
    const API: &str = "api/";
    let path = path.trim_start_matches('/');
    match path.strip_prefix(API) {
        Some(rest) => &path[..API.len() + first_segment(rest).len()],
        None => first_segment(path),
    }
}

fn allow<'a>(rows: impl Iterator<Item = &'a RouteRow>) -> HeaderValue {
    let mut methods = Vec::new();
    for row in rows {
        let names = if row.method == Method::GET {
            "GET,HEAD"
        } else {
            row.method.as_str()
        };
        if !methods.contains(&names) {
            methods.push(names);
        }
    }
    HeaderValue::try_from(methods.join(",")).expect("method names are ASCII")
}

fn allowing(methods: HeaderValue) -> Response {
    (StatusCode::NO_CONTENT, [(ALLOW, methods)]).into_response()
}

pub(crate) fn at_once(response: impl IntoResponse) -> ResponseFuture {
    ready(Ok(response.into_response())).boxed()
}

fn without_body(mut response: Response) -> Response {
    if let Some(length) = response.body().size_hint().exact() {
        response
            .headers_mut()
            .entry(CONTENT_LENGTH)
            .or_insert(length.into());
    }
    response.map(|_| Body::empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::routes::ROUTER;

    #[test]
    fn paths_fall_into_few_classes() {
        for (path, class) in [
            ("/api/keys", Route::Keys),
            ("/api/keys/a/b", Route::Keys),
            ("/api/keysandmore", Route::Other),
            ("/api/locks/a", Route::Locks),
            ("/api/metrics/series", Route::Probes),
            ("/api/cluster/members", Route::Cluster),
            ("/api", Route::Other),
            ("/key/api", Route::Raftdb),
            ("/metrics", Route::Probes),
            ("/", Route::Dashboard),
            ("/ui/x.js", Route::Dashboard),
            ("/hello", Route::Consens),
            ("/hello/api/keys", Route::Consens),
            ("*", Route::Consens),
        ] {
            assert_eq!(ROUTER.class_of(path), class, "{path}");
        }
        for first in &ROUTER.reserved {
            assert_ne!(
                ROUTER.class_of(&format!("/{first}/a")),
                Route::Consens,
                "{first}"
            );
        }
    }

    #[test]
    fn every_row_is_complete_and_unique() {
        let mut seen = std::collections::HashSet::new();
        for row in ROUTER.routes() {
            assert!(
                !row.summary.is_empty() && !row.responses.is_empty(),
                "{}",
                row.path
            );
            assert_eq!(ROUTER.class_of(row.path), row.class, "{}", row.path);
            for path in row.query_path.into_iter().chain([row.path]) {
                assert!(seen.insert((&row.method, path)), "{} {path}", row.method);
            }
        }
    }

    /// Reserving another segment would hide keys that users stored under it through the consens
    /// API.
    #[test]
    fn the_reserved_segments_are_the_released_ones() {
        let released = "api cluster favicon.ico healthz join key keys livez metrics openapi.json readyz robots.txt ui v1";
        assert_eq!(ROUTER.reserved.join(" "), released);
    }
}
