//! The checked body of `POST /api/rollback`.

use conclave_base::util::units;
use conclave_core::node::read::history::HistoryPoint;
use conclave_shared::api::access::ADMIN_KEYS;
use conclave_shared::api::folders::RollbackRequest;
use conclave_state::{Guard, Key, KeyCondition, TxnCondition};
use xxhash_rust::xxh3::xxh3_64;

use super::points;
use crate::http::error::Failure;
use crate::http::request::{extract, json};

const MAX_LOCKS: usize = 64;

pub(super) enum RollbackTarget {
    Prefix { prefix: String, to: HistoryPoint },
    Revision(u64),
}

pub(super) struct RollbackInput {
    pub(super) target: RollbackTarget,
    /// `to` is an age, so it means another time for each request.
    pub(super) is_relative: bool,
    pub(super) seen: Option<u64>,
    pub(super) is_in_parts: bool,
    pub(super) is_dry_run: bool,
    pub(super) allows_empty: bool,
    /// The last key that the previous part wrote; empty without one.
    pub(super) after: Key,
    /// The transaction's conditions before those on its keys.
    pub(super) conditions: Vec<TxnCondition>,
}

impl RollbackInput {
    pub(super) fn parse(body: &[u8], is_dry_run: bool) -> Result<Self, Failure> {
        let body: RollbackRequest = json::parse_object(body)?;
        let target = target(&body)?;
        let age = body
            .to
            .as_ref()
            .and_then(|to| units::duration(&to.to_string()));
        if age.is_some() && body.parts && !is_dry_run {
            return Err(Failure::invalid(
                "`to` is an age, which would differ for each part; send the revision that a dry run has in `to`",
            ));
        }
        if body.locks.len() > MAX_LOCKS {
            return Err(Failure::too_large(
                "`locks` has too many entries",
                MAX_LOCKS,
            ));
        }
        let mut conditions = vec![mark(&body)];
        for text in &body.locks {
            let Guard { lock, token } = extract::guard(text)?;
            conditions.push(TxnCondition::Lock { lock, token });
        }
        let mut after = Key::LEAST;
        if let Some(text) = &body.cursor {
            if !body.parts {
                return Err(Failure::invalid("`cursor` needs `\"parts\": true`"));
            }
            after = extract::base64_key("cursor", text)?;
        }
        Ok(Self {
            target,
            is_relative: age.is_some(),
            seen: body.seen,
            is_in_parts: body.parts,
            is_dry_run,
            allows_empty: body.allow_empty,
            after,
            conditions,
        })
    }
}

fn target(body: &RollbackRequest) -> Result<RollbackTarget, Failure> {
    match (&body.to, body.revision) {
        (None, Some(revision)) if body.prefix.is_none() => Ok(RollbackTarget::Revision(revision)),
        (Some(to), None) => {
            let prefix = points::checked_prefix(body.prefix.as_deref().map(Into::into))?;
            if prefix.is_empty() && !body.all {
                return Err(Failure::invalid(
                    "`prefix` is empty, which would roll back every key; add `\"all\": true` if that is meant",
                ));
            }
            Ok(RollbackTarget::Prefix {
                prefix,
                to: points::parse("to", &to.to_string())?,
            })
        }
        _ => Err(Failure::invalid(
            "a rollback needs either `prefix` and `to`, or only `revision`",
        )),
    }
}

/// Returns a condition that always holds, and whose key is a digest of the request. It enters the
/// fingerprint that is kept with the request id, which so tells a retry from another rollback.
fn mark(body: &RollbackRequest) -> TxnCondition {
    let to = body.to.as_ref().map(ToString::to_string);
    let target =
        serde_json::json!([body.prefix, to, body.revision, body.parts, body.cursor]).to_string();
    let name = format!("{ADMIN_KEYS}rollback/{:x}", xxh3_64(target.as_bytes()));
    TxnCondition::Key {
        key: Key::bound(name.as_bytes()),
        condition: KeyCondition::default(),
    }
}
