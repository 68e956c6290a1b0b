//! Reads one key from one member at one level, including how the read was served.

use conclave_shared::ReadLevel;
use gloo_net::http::Method;
use web_sys::AbortController;

use super::http::{FetchRequest, HttpReply};
use crate::{
    browser::monotonic_ms,
    model::{
        address::escape,
        failure::ApiError,
        lab::{ANSWER_LIMIT_MS, Cell, LabRead, REACH_LIMIT_MS, cell::short},
        nodes::probe::micros,
        value::secret::is_secret,
    },
};

/// The member and key to read.
#[derive(Debug, Clone)]
pub(crate) struct Replica {
    /// The member's HTTP address; `None` for the serving node.
    pub(crate) address: Option<String>,
    pub(crate) key: String,
}

impl Replica {
    fn request(&self, level: ReadLevel) -> FetchRequest {
        let target = format!("/api/keys?key={}&level={level}", escape(&self.key));
        let request = FetchRequest::new(Method::GET, target);
        match &self.address {
            Some(address) => request.at(address),
            None => request,
        }
    }

    /// Reads the member's local state, which needs no leader.
    pub(crate) async fn stale(&self) -> Cell {
        let request = self.request(ReadLevel::Stale).timeout(REACH_LIMIT_MS);
        cell(&self.key, request).await
    }

    /// Reads at `level`, which may block. `reach` aborts the request.
    pub(crate) async fn at(&self, level: ReadLevel, reach: &AbortController) -> Cell {
        let request = self.request(level).timeout(ANSWER_LIMIT_MS).abort(reach);
        cell(&self.key, request).await
    }

    /// Returns the newest value and the revision of its write, 0 when there is no such key.
    ///
    /// # Errors
    ///
    /// If no quorum is reachable.
    pub(crate) async fn newest(&self) -> Result<(Option<String>, u64), ApiError> {
        value_of(&self.request(ReadLevel::Consistent).exchange().await?)
    }
}

fn value_of(answer: &HttpReply) -> Result<(Option<String>, u64), ApiError> {
    match answer.status {
        200..=299 => {
            let revision = answer.revision()?;
            Ok((
                Some(String::from_utf8_lossy(&answer.body).into_owned()),
                revision,
            ))
        }
        404 => Ok((None, 0)),
        _ => Err(answer.refusal()),
    }
}

async fn cell(key: &str, request: FetchRequest) -> Cell {
    let begun = monotonic_ms();
    let answer = request.exchange().await;
    let took_us = micros(monotonic_ms() - begun);
    match answer {
        Ok(answer) if matches!(answer.status, 200..=299 | 404) => {
            Cell::Read(Box::new(read(key, &answer, took_us)))
        }
        Ok(answer) => {
            let failure = answer.refusal();
            Cell::Refused {
                code: failure.code(),
                reason: failure.message(),
            }
        }
        Err(ApiError::TimedOut(ms)) => Cell::OutOfReach {
            reason: format!("No response within {} s.", ms / 1_000),
        },
        Err(_) => Cell::OutOfReach {
            reason: "The connection failed.".to_owned(),
        },
    }
}

fn read(key: &str, answer: &HttpReply, took_us: u64) -> LabRead {
    let is_there = answer.status != 404;
    LabRead {
        value: is_there.then(|| {
            if is_secret(key, &answer.body) {
                "(hidden)".to_owned()
            } else {
                short(&answer.body)
            }
        }),
        created: answer.number("conclave-create-revision"),
        revision: answer.revision().ok().filter(|_| is_there),
        version: answer.number("conclave-version").filter(|_| is_there),
        state: answer.number("conclave-revision").unwrap_or_default(),
        served_by: answer.header("conclave-served-by").unwrap_or_default(),
        leader: answer.header("conclave-leader"),
        forwarded: answer.header("conclave-forwarded").is_some(),
        timing: answer.header("server-timing").unwrap_or_default(),
        last_contact_ms: answer.number("conclave-last-contact"),
        took_us,
    }
}
