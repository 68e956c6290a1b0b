//! The routes that describe the API: a list as text, and the `OpenAPI` document.

use std::sync::LazyLock;

use axum::response::{IntoResponse as _, Response};
use http::header::{ACCEPT, LOCATION, VARY};
use http::{HeaderMap, HeaderValue, StatusCode};

use super::render;
use super::routes::ROUTER;
use super::routing::openapi;

/// Lists every route with its summary.
fn route_list() -> String {
    let mut text = String::from(
        "Conclave, a distributed key-value and lock store. The dashboard is at /ui/.\n\n",
    );
    for route in ROUTER.routes() {
        text += &format!(
            "  {:<8}{:<37}{}\n",
            route.method.as_str(),
            route.template(),
            route.summary
        );
    }
    text
}

/// `GET /openapi.json`.
pub(crate) async fn openapi() -> Response {
    static DOCUMENT: LazyLock<Vec<u8>> = LazyLock::new(|| {
        let document = openapi::document(ROUTER.routes());
        serde_json::to_vec(&openapi::BinaryFirst(&document)).unwrap_or_default()
    });
    render::json_bytes(DOCUMENT.clone())
}

/// `GET /`: browsers are sent to the dashboard.
pub(crate) async fn index(headers: HeaderMap) -> Response {
    let mut accepts = headers
        .get_all(ACCEPT)
        .iter()
        .filter_map(|accept| accept.to_str().ok());
    let mut response = if accepts.any(|accept| accept.contains("text/html")) {
        let location = [(LOCATION, HeaderValue::from_static("ui/"))];
        (StatusCode::TEMPORARY_REDIRECT, location).into_response()
    } else {
        render::text(StatusCode::OK, route_list())
    };
    response
        .headers_mut()
        .insert(VARY, HeaderValue::from_static("accept"));
    response
}
