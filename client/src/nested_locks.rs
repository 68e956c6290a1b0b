//! Writes under several locks.
//!
//! A request carries one guard, that of the innermost lock. The outer locks become conditions of a
//! transaction. A write that no transaction can express checks them just before it is sent.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use conclave_shared::api::txn::TransactionResult;
use conclave_shared::limits;
use http::StatusCode;
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::binary_key::decode_key;
use crate::{Conclave, Error, ErrorKind, Request, Response, Result};

/// A transaction whose parts only the node checks. The shared types have no `key_base64`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct UncheckedTransaction {
    #[serde(rename = "if", default)]
    conditions: Vec<Value>,
    #[serde(default)]
    then: Vec<Value>,
    #[serde(rename = "else", default, skip_serializing_if = "Option::is_none")]
    or_else: Option<Vec<Value>>,
}

/// Returns the lock's name and the fencing token of a guard.
pub(crate) fn parse_guard(guard: &str) -> Option<(String, u64)> {
    let (name, token) = guard.rsplit_once(";token=")?;
    Some((unescape(name.trim()), token.trim().parse().ok()?))
}

/// Returns the guards of the `conclave lock` commands around this process, the outermost first.
pub(crate) fn surrounding_guards(variable: impl Fn(&str) -> Option<String>) -> Result<Vec<String>> {
    let Some(innermost) = variable("CONCLAVE_LOCK_GUARD").filter(|it| !it.is_empty()) else {
        return Ok(Vec::new());
    };
    let outer = variable("CONCLAVE_OUTER_LOCK_GUARDS").unwrap_or_default();
    let guards = outer.split_whitespace().chain([innermost.trim()]);
    let checked = guards.map(|guard| {
        parse_guard(guard).map(|_| guard.to_owned()).ok_or_else(|| {
            let text = format!(
                "the guard `{guard}` of a surrounding lock is not NAME;token=NUMBER; unset CONCLAVE_LOCK_GUARD"
            );
            Error::new(ErrorKind::Invalid, text)
        })
    });
    checked.collect()
}

fn unescape(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// Sends a write whose handle has more than one guard.
pub(crate) async fn send(request: Request, id: Option<String>) -> Result<Response> {
    let cluster = request.cluster.clone();
    let outer = &cluster.guards[..cluster.guards.len() - 1];
    let write = KeyWrite::of(&request);
    let transaction = match &write {
        Some(write) => write.transaction(&request),
        None => serde_json::from_slice(&request.body).ok(),
    };
    let fenced = transaction.and_then(|transaction| with_locks(transaction, outer));
    let fenced = match fenced {
        Some(fenced) if fenced.conditions.len() <= limits::TXN_OPERATIONS => fenced,
        _ => {
            check(&cluster, outer).await?;
            return request.send_once(id).await;
        }
    };
    let mut request = request
        .header("content-type", "application/json")
        .body(json!(fenced).to_string());
    if write.is_some() {
        (request.method, request.target) = ("POST".to_owned(), "/api/txn".to_owned());
    }
    let mut response = match request.send_once(id).await {
        Err(error) if error.code() == Some("condition_failed") => {
            // A lost lock never comes back. If all are still held, another condition has failed.
            check(&cluster, outer).await?;
            return Err(write.map_or(error, |write| write.refusal()));
        }
        sent => sent?,
    };
    // The caller reports a response that cannot be read.
    if let Ok(result) = response.json::<TransactionResult>() {
        if !result.succeeded {
            check(&cluster, outer).await?;
        }
        if let Some(write) = write {
            response.body = write.result(&result).to_string().into();
        }
    }
    Ok(response)
}

/// Adds the locks' conditions. Returns `None` if a lost lock would cause the writes of `else`.
fn with_locks(
    mut transaction: UncheckedTransaction,
    guards: &[String],
) -> Option<UncheckedTransaction> {
    for guard in guards {
        let (lock, token) = parse_guard(guard)?;
        transaction
            .conditions
            .push(json!({"lock": lock, "token": token}));
    }
    let mut or_else = transaction.or_else.iter().flatten();
    let is_safe = or_else.all(|it| it["op"] == "get");
    is_safe.then_some(transaction)
}

/// Fails with the error of a guarded write, unless all these locks are held.
async fn check(cluster: &Conclave, guards: &[String]) -> Result<()> {
    for guard in guards {
        let mut request = cluster
            .request("POST", "/api/txn?dry_run=true")
            .header("conclave-lock", guard)
            .body("{}");
        request.is_repeatable = true;
        if let Err(mut error) = request.send().await {
            if error.kind == ErrorKind::OutcomeUnknown {
                error.kind = ErrorKind::Unavailable;
            }
            error.message = format!("outer lock `{guard}`: {error}");
            return Err(error);
        }
    }
    Ok(())
}

/// A put or a delete at `/api/keys`.
struct KeyWrite {
    /// Only for display if there is a `key_base64`.
    key: String,
    key_base64: Option<String>,
    parameters: BTreeMap<String, String>,
}

impl KeyWrite {
    fn of(request: &Request) -> Option<Self> {
        // A transaction has no operation that adds to a counter.
        if request.method == "POST" {
            return None;
        }
        let query = request.target.strip_prefix("/api/keys?")?;
        let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
        let mut parameters: BTreeMap<_, _> = pairs
            .map(|(name, value)| (name.to_owned(), unescape(value)))
            .collect();
        let key_base64 = parameters.remove("key_base64");
        let key = match &key_base64 {
            Some(encoded) => decode_key(encoded).ok()?.escape_ascii().to_string(),
            None => parameters.remove("key")?,
        };
        Some(Self {
            key,
            key_base64,
            parameters,
        })
    }

    fn is_of_prefix(&self) -> bool {
        self.parameters.contains_key("recursive")
    }

    /// Returns the transaction that has the same effect, if there is one.
    fn transaction(&self, request: &Request) -> Option<UncheckedTransaction> {
        let (field, key) = match &self.key_base64 {
            Some(encoded) => ("key_base64", encoded),
            None => ("key", &self.key),
        };
        let is_put = request.method == "PUT";
        let (mut operation, mut conditions) = if is_put {
            let (value, kind) = (
                BASE64_STANDARD.encode(&request.body),
                content_type(request)?,
            );
            (
                json!({"op": "put", field: key, "value_base64": value, "content_type": kind}),
                vec![],
            )
        } else if self.is_of_prefix() {
            (json!({"op": "delete_prefix", "prefix": key}), vec![])
        } else {
            (
                json!({"op": "delete", field: key}),
                vec![json!({field: key, "exists": true})],
            )
        };
        for (name, value) in &self.parameters {
            let number = value.trim_end_matches("ms").parse::<u64>().ok();
            match name.as_str() {
                "cas" if !self.is_of_prefix() => {
                    conditions.push(json!({field: key, "revision": number?}))
                }
                "ttl" if is_put => operation["ttl_ms"] = json!(number?),
                "lease" if is_put => operation["lease"] = json!(value),
                "recursive" => {}
                _ => return None,
            }
        }
        serde_json::from_value(json!({"if": conditions, "then": [operation]})).ok()
    }

    /// Returns the error of `/api/keys` for a failed condition on the key.
    fn refusal(&self) -> Error {
        let key = &self.key;
        let detail = match self.parameters.get("cas").map(String::as_str) {
            None => {
                return Error::refused(
                    StatusCode::NOT_FOUND,
                    "key_not_found",
                    &format!("there is no key `{key}`"),
                );
            }
            Some("0") => format!("key `{key}` exists"),
            Some(revision) => format!("key `{key}` is not at revision {revision}"),
        };
        Error::refused(
            StatusCode::PRECONDITION_FAILED,
            "precondition_failed",
            &detail,
        )
    }

    /// Returns the response of `/api/keys`. A repeated transaction tells only its revision.
    fn result(&self, result: &TransactionResult) -> Value {
        let name = if self.is_of_prefix() { "prefix" } else { "key" };
        let (mut body, first) = (
            json!({name: self.key, "revision": result.revision}),
            json!(result.results.first()),
        );
        if let Some(encoded) = &self.key_base64 {
            body["key_base64"] = json!(encoded);
        }
        for field in ["key", "create_revision", "version", "created", "count"] {
            if let Some(value) = first.get(field) {
                body[field] = value.clone();
            }
        }
        body
    }
}

/// Returns the type that a put stores, or `None` for a form, which only `/api/keys` reads.
fn content_type(request: &Request) -> Option<&str> {
    const FORMS: [&str; 2] = ["application/x-www-form-urlencoded", "multipart/form-data"];
    let header = request
        .headers
        .iter()
        .find(|(name, _)| name == "content-type");
    match header
        .map(|(_, kind)| kind.trim())
        .filter(|kind| !kind.is_empty())
    {
        Some(kind)
            if FORMS
                .iter()
                .any(|form| kind.to_lowercase().starts_with(form)) =>
        {
            None
        }
        Some(kind) => Some(kind),
        None if str::from_utf8(&request.body).is_ok() => Some("text/plain"),
        None => Some("application/octet-stream"),
    }
}
