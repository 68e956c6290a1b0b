//! Reads one key from one member at one level, including how the read was served.

use conclave_shared::ReadLevel;
use gloo_net::http::Method;
use web_sys::AbortController;

use super::http::{FetchRequest, HttpReply};
use crate::model::{
    address::escape,
    failure::ApiError,
    lab::{ANSWER_TIMEOUT_MS, Cell, LabRead, REACH_TIMEOUT_MS},
    value::secret::is_secret,
};

/// A value above this size is read again only if it has changed, bytes.
const LARGE_VALUE_BYTES: usize = 4 << 10;
const NOT_MODIFIED: u16 = 304;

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

    /// Reads at `level`, which may block unless it is `stale`. `reach` aborts the request.
    pub(crate) async fn at(&self, level: ReadLevel, reach: &AbortController, last: &Cell) -> Cell {
        let mut request = match level {
            ReadLevel::Stale => self.request(level).timeout(REACH_TIMEOUT_MS),
            _ => self.request(level).timeout(ANSWER_TIMEOUT_MS).abort(reach),
        };
        let known = last.read().filter(|it| it.bytes > LARGE_VALUE_BYTES);
        if let Some(revision) = known.and_then(|it| it.revision) {
            request = request.header("if-none-match", format!("\"{revision}\""));
        }
        cell(&self.key, request.exchange().await, known)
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

fn cell(key: &str, answer: Result<HttpReply, ApiError>, known: Option<&LabRead>) -> Cell {
    match answer {
        Ok(answer) if answer.status == NOT_MODIFIED => Cell::Read(Box::new(served(
            &answer,
            known.cloned().unwrap_or_default(),
        ))),
        Ok(answer) if matches!(answer.status, 200..=299 | 404) => {
            Cell::Read(Box::new(served(&answer, value(key, &answer))))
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

fn value(key: &str, answer: &HttpReply) -> LabRead {
    let is_there = answer.status != 404;
    LabRead {
        value: is_there.then(|| {
            if is_secret(key, &answer.body) {
                "(hidden)".into()
            } else {
                String::from_utf8_lossy(&answer.body).into()
            }
        }),
        created: answer.number("conclave-create-revision"),
        revision: answer.revision().ok().filter(|_| is_there),
        version: answer.number("conclave-version").filter(|_| is_there),
        bytes: answer.body.len(),
        ..LabRead::default()
    }
}

/// Adds how the read was served to its value.
fn served(answer: &HttpReply, value: LabRead) -> LabRead {
    LabRead {
        state: answer.number("conclave-revision").unwrap_or_default(),
        served_by: answer.header("conclave-served-by").unwrap_or_default(),
        leader: answer.header("conclave-leader"),
        forwarded: answer.header("conclave-forwarded").is_some(),
        timing: answer.header("server-timing").unwrap_or_default(),
        last_contact_ms: answer.number("conclave-last-contact"),
        ..value
    }
}
