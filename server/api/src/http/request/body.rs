//! Reads whole request bodies, with a size limit and an idle timeout.

use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use conclave_base::runtime;
use conclave_core::metrics::SlowClient;
use conclave_shared::{ErrorCode, limits};
use http::HeaderMap;
use http_body::Body as _;
use http_body_util::BodyExt as _;
use serde::de::DeserializeOwned;
use tokio::sync::Semaphore;

use super::{content_encoding, json};
use crate::http::error::Failure;
use crate::serving::{BudgetShare, Edge, SMALL_BYTES, TransferPace};

/// Limits concurrent decompression. A small body can expand to megabytes.
static DECODER_PERMITS: Semaphore = Semaphore::const_new(8);

/// Reads a whole body, and decompresses it according to its headers. The caller keeps the share of
/// the request budget for as long as it holds the body or anything made from it.
///
/// # Errors
///
/// As [`receive`], [`content_encoding::of`] and [`content_encoding::decode`].
pub(crate) async fn read(
    edge: &Edge,
    headers: &HeaderMap,
    body: Body,
) -> Result<(Bytes, BudgetShare), Failure> {
    let layers = content_encoding::of(headers)?;
    let (idle, budget) = (edge.options().body_idle_timeout, edge.budget());
    let (bytes, share) = receive(body, idle, edge, !layers.is_empty()).await?;
    if layers.is_empty() || bytes.is_empty() {
        return Ok((bytes, share.unwrap_or_default()));
    }
    let mut share = match share {
        Some(share) => share,
        None => budget.reserve(limits::BODY_BYTES).await?,
    };
    let turn = DECODER_PERMITS.acquire().await;
    let decoded = runtime::blocking(move || {
        let _turn = turn;
        let decoded = content_encoding::decode(&layers, bytes)?;
        share.shrink_to(decoded.len());
        Ok((decoded, share))
    });
    decoded.await.map_err(|error| Failure::internal(&error))?
}

/// Reads a body as a JSON object, regardless of its content type. For routes that keep only small
/// parts of it.
///
/// # Errors
///
/// As [`read`] and [`json::parse_object`].
pub(crate) async fn read_json<T: DeserializeOwned>(
    edge: &Edge,
    headers: &HeaderMap,
    body: Body,
) -> Result<T, Failure> {
    json::parse_object(&read(edge, headers, body).await?.0)
}

/// As [`read_json`], but an empty body yields `T::default()`.
pub(crate) async fn read_optional_json<T: DeserializeOwned + Default>(
    edge: &Edge,
    headers: &HeaderMap,
    body: Body,
) -> Result<T, Failure> {
    match read(edge, headers, body).await? {
        (bytes, _) if bytes.is_empty() => Ok(T::default()),
        (bytes, _share) => json::parse_object(&bytes),
    }
}

/// Reads a whole body of at most [`limits::BODY_BYTES`]. Memory is reserved once the body proves
/// large, so a client that only announces a size reserves nothing.
///
/// If `Content-Length` exceeds the limit, the body is refused without being read. The connection
/// then cannot be reused.
///
/// # Errors
///
/// 413 above the limit, 408 when the body arrives too slowly, 400 when the body is truncated, 429
/// when the budget stays used up.
async fn receive(
    mut body: Body,
    idle: Duration,
    edge: &Edge,
    is_compressed: bool,
) -> Result<(Bytes, Option<BudgetShare>), Failure> {
    let most = limits::BODY_BYTES;
    if body.size_hint().lower() > most as u64 {
        return Err(too_large());
    }
    let announced = body.size_hint().exact().map(|length| length as usize);
    let (mut whole, mut share) = (Vec::new(), None);
    let (budget, mut pace) = (edge.budget(), TransferPace::REQUEST);
    loop {
        let next = next_chunk(&mut body, idle);
        let next = if share.is_some() {
            Box::pin(pace.wait(budget, next)).await
        } else {
            Some(next.await)
        };
        let Some(chunk) = next.ok_or_else(|| too_slow(edge))?? else {
            break;
        };
        pace.moved(chunk.len());
        let length = whole.len() + chunk.len();
        if length > most {
            return Err(too_large());
        }
        if length > SMALL_BYTES && share.is_none() {
            let decoded = announced.filter(|_| !is_compressed);
            share = Some(Box::pin(budget.reserve(decoded.unwrap_or(most))).await?);
            whole.reserve_exact(announced.unwrap_or(0).saturating_sub(whole.len()));
        }
        // Copy, because the chunk is a slice of the connection's read buffer. A stored value would
        // keep the whole buffer alive.
        match whole.capacity() {
            0 => whole = chunk.to_vec(),
            _ => whole.extend_from_slice(&chunk),
        }
        if body.is_end_stream() {
            break;
        }
    }
    if let Some(share) = share.as_mut().filter(|_| !is_compressed) {
        share.shrink_to(whole.len());
    }
    Ok((without_spare_capacity(whole), share))
}

/// Returns bytes that retain no more memory than their length. `shrink_to_fit` would not do: the
/// allocator keeps a block that is at least half used.
pub(super) fn without_spare_capacity(bytes: Vec<u8>) -> Bytes {
    match bytes.len() == bytes.capacity() {
        true => bytes.into(),
        false => Bytes::copy_from_slice(&bytes),
    }
}

async fn next_chunk(body: &mut Body, idle: Duration) -> Result<Option<Bytes>, Failure> {
    loop {
        let Ok(frame) = tokio::time::timeout(idle, body.frame()).await else {
            let detail = format!("no byte of the body arrived for {} ms", idle.as_millis());
            return Err(Failure::new(ErrorCode::BodyTimeout, detail));
        };
        match frame {
            None => return Ok(None),
            Some(Err(error)) => {
                return Err(Failure::invalid(format!(
                    "the request body is incomplete: {error}"
                )));
            }
            // Skip trailers and empty chunks.
            Some(Ok(frame)) => match frame.into_data() {
                Ok(data) if !data.is_empty() => return Ok(Some(data)),
                Ok(_) | Err(_) => {}
            },
        }
    }
}

fn too_slow(edge: &Edge) -> Failure {
    edge.report_slow_client(SlowClient::NotSending, None);
    Failure::new(
        ErrorCode::BodyTimeout,
        "the body arrives too slowly, and other requests wait for its memory",
    )
}

fn too_large() -> Failure {
    Failure::too_large("the request body is too large", limits::BODY_BYTES)
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use futures::stream;

    use super::*;

    const IDLE: Duration = Duration::from_millis(20);

    async fn receive(body: Body, idle: Duration) -> Result<Bytes, Failure> {
        let edge = Edge::new(Default::default(), "");
        Ok(super::receive(body, idle, &edge, false).await?.0)
    }

    fn chunks(chunks: Vec<Bytes>) -> Body {
        Body::from_stream(stream::iter(chunks.into_iter().map(Ok::<_, Infallible>)))
    }

    #[tokio::test]
    async fn chunks_are_joined_up_to_the_limit() {
        assert_eq!(receive(Body::empty(), IDLE).await.unwrap(), "");
        assert_eq!(receive(Body::from("whole"), IDLE).await.unwrap(), "whole");
        let parts = ["a", "", "b"].map(Bytes::from).to_vec();
        assert_eq!(receive(chunks(parts), IDLE).await.unwrap(), "ab");
        let megabyte = Bytes::from(vec![0; 1 << 20]);
        assert_eq!(
            receive(chunks(vec![megabyte.clone(); 8]), IDLE)
                .await
                .unwrap()
                .len(),
            8 << 20
        );
        let above = [vec![megabyte; 8], vec![Bytes::from_static(b"x")]].concat();
        assert_eq!(
            receive(chunks(above), IDLE).await.unwrap_err().code(),
            ErrorCode::TooLarge
        );
        let announced = Body::from(vec![0; (8 << 20) + 1]);
        assert_eq!(
            receive(announced, IDLE).await.unwrap_err().code(),
            ErrorCode::TooLarge
        );
    }

    #[tokio::test]
    async fn a_body_that_stops_is_given_up() {
        let stuck = Body::from_stream(stream::pending::<Result<Bytes, Infallible>>());
        assert_eq!(
            receive(stuck, IDLE).await.unwrap_err().code(),
            ErrorCode::BodyTimeout
        );
    }
}
