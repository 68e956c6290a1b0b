//! `POST /api/keys/{key}?add=N`: adds to a key whose value is a decimal number.

use axum::body::Body;
use axum::response::Response;
use conclave_core::node::Answer;
use conclave_shared::api::keys::CounterResult;
use conclave_state::{Key, Op, Outcome};
use http::request::Parts;
use http::{Method, StatusCode};

use super::write::check_writable;
use crate::http::error::Failure;
use crate::http::render;
use crate::http::request::extract::{self, WriteFrame};
use crate::http::request::params::Params;
use crate::http::request::{body, conditions};
use crate::serving::Edge;

pub(super) async fn add(
    edge: &Edge,
    key: Key,
    (head, body): (&Parts, Body),
    mut params: Params<'_>,
) -> Result<Response, Failure> {
    // Proxies and HTTP libraries repeat a PUT by themselves.
    if head.method != Method::POST {
        return Err(Failure::invalid("`add` needs the method POST"));
    }
    let by = amount(&params.take("add")?.unwrap_or_default())?;
    let frame = WriteFrame::parse(&head.headers, &mut params)?;
    let ttl_ms = extract::ttl(&head.headers, &mut params)?;
    conditions::refuse(&head.headers, &mut params)?;
    params.finish()?;
    check_writable(edge, "a counter", &key)?;
    if !body::read(edge, &head.headers, body).await?.0.is_empty() {
        return Err(Failure::invalid("a request with `add` takes no body"));
    }
    let op = Op::Increment {
        key: key.clone(),
        by,
        content_type: extract::to_content_type(render::PLAIN)?,
        lifetime: ttl_ms.into(),
    };
    let answer = edge.write(frame.request(op), None).await?;
    let Answer {
        value: outcome,
        meta,
    } = render::applied(&key, answer)?;
    let Outcome::Incremented { value, stamps } = outcome else {
        return Err(render::unexpected(&outcome));
    };
    let created = stamps.version == 1;
    let result = CounterResult {
        key: key.to_string(),
        value,
        revision: stamps.mod_revision,
        create_revision: stamps.create_revision,
        version: stamps.version,
        created,
    };
    let status = if created {
        StatusCode::CREATED
    } else {
        StatusCode::OK
    };
    render::json_with_stamps(status, &result, &meta, stamps)
}

/// A plus sign in a query arrives as a space.
fn amount(text: &str) -> Result<i64, Failure> {
    text.trim_start_matches(' ')
        .parse()
        .map_err(|_not_a_number| {
            Failure::invalid(format!(
                "`add` is `{text:.40}`; expected a whole number of 64 bits, such as 1 or -5"
            ))
        })
}
