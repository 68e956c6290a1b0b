//! The compatibility API of consens: any path is a key.
//!
//! In consens, `PUT /{key}` stores the raw body and returns 201 with the text `created`.
//! `GET /{key}` returns the stored body.
//!
//! Differences from consens:
//!
//! - A path whose first segment belongs to another route, or is `leases`, `locks` or `txn`, is not a
//!   key. Use `/api/keys/{key}` for such keys.
//! - Without a majority the status is 503, not 410.
//!
//! Unlike the native API, this API has no `?key=`, because the path is always the key.

use axum::extract::{Request, State};
use axum::response::Response;
use conclave_state::{Key, Op, Outcome, Put};
use http::request::Parts;
use http::{StatusCode, Uri};

use crate::gateway::{Need, ReadNeed};
use crate::http::error::Failure;
use crate::http::request::extract::{self, WriteFrame};
use crate::http::request::params::{Params, decode_path};
use crate::http::request::{body, conditions, form};
use crate::http::{headers, render};
use crate::serving::Edge;

/// Returns the key that a path names.
fn key(uri: &Uri) -> Result<Key, Failure> {
    let path = uri.path();
    extract::to_key(&decode_path(path.strip_prefix('/').unwrap_or(path))?).map(Key::from)
}

/// `GET /{key}`.
pub(crate) async fn read(State(edge): State<Edge>, request: Request) -> Result<Response, Failure> {
    let (key, headers) = (&key(request.uri())?, request.headers());
    let options = extract::read_options(&mut Params::parse(request.uri().query())?)?;
    let answer = edge
        .reader(ReadNeed::Keys(key.leading_text()), &options)
        .await?
        .get(&options, key)
        .await?;
    match answer.value {
        Some(record) => render::unmet(headers, key, &record, &answer.meta)
            .unwrap_or_else(|| Ok(render::raw_value(&record, &answer.meta))),
        None => Err(render::key_not_found(key, answer.meta)),
    }
}

/// `PUT /{key}`.
pub(crate) async fn write(State(edge): State<Edge>, request: Request) -> Result<Response, Failure> {
    let key = key(request.uri())?;
    let (Parts { uri, headers, .. }, body) = request.into_parts();
    let mut params = Params::parse(uri.query())?;
    let frame = WriteFrame::parse(&headers, &mut params)?;
    edge.refuse_early(Need::Write(key.leading_text()))?;
    let (body, _share) = body::read(&edge, &headers, body).await?;
    let form::SubmittedValue {
        value,
        content_type,
    } = form::raw(&headers, body, &mut params)?;
    let ttl_ms = extract::ttl(&headers, &mut params)?;
    let (condition, revisions) = conditions::of_write(&headers, &mut params)?;
    params.finish()?;
    let put = Put {
        key: key.clone(),
        value,
        content_type,
        lifetime: ttl_ms.into(),
    };
    let request = frame.request(Op::Put {
        put,
        condition,
        return_previous: false,
    });
    let written = async {
        let answer = edge.write(request, revisions).await?;
        let answer = render::applied(&key, answer)?;
        let Outcome::Put { stamps, .. } = &answer.value else {
            return Err(render::unexpected(&answer.value));
        };
        let mut response = render::text(StatusCode::CREATED, "created\n");
        headers::put_with_stamps(response.headers_mut(), &answer.meta, *stamps);
        Ok(response)
    };
    written.await
}
