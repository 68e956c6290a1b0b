//! `POST /api/history/erase`: hides all earlier changes. Each member then deletes its older files.

use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use conclave_core::node::{Answer, ApplyWait, WriteRequest};
use conclave_shared::api::history::HistoryErased;
use conclave_state::{Op, Outcome};
use http::{HeaderMap, StatusCode, Uri};

use crate::http::error::Failure;
use crate::http::render;
use crate::http::request::body;
use crate::http::request::extract::WriteFrame;
use crate::http::request::params::Params;
use crate::serving::Edge;

pub(crate) async fn erase(
    State(edge): State<Edge>,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Failure> {
    let mut params = Params::parse(uri.query())?;
    let frame = WriteFrame::parse(&headers, &mut params)?;
    params.finish()?;

    // A client that names a key in the body does not expect everybody's history to go.
    if !body::read(&edge, &headers, body).await?.0.is_empty() {
        return Err(Failure::invalid(
            "this request takes no body: it erases the history of all keys",
        ));
    }
    let request = WriteRequest {
        // A read of the history through this node must not find the erased changes.
        apply_wait: ApplyWait::WhileCurrent { deadline: None },
        ..frame.request(Op::EraseHistory)
    };
    let Answer { value, meta } = render::applied("", edge.write(request, None).await?)?;
    let Outcome::HistoryErased { floor } = value else {
        return Err(render::unexpected(&value));
    };
    render::json_with_meta(StatusCode::OK, &HistoryErased { floor }, &meta)
}
