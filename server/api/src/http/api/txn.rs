//! `POST /api/txn`: parses a transaction and renders its results.

use axum::extract::{Request, State};
use axum::response::Response;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use conclave_base::runtime;
use conclave_core::node::{Answer, AnswerMeta};
use conclave_shared::api::txn::{self, Operation, OperationResult, TransactionResult};
use conclave_shared::limits;
use conclave_state::{
    Key, KeyCondition, Op, Outcome, Put, Rejection, Span, TxnCommand, TxnCondition, TxnOp,
    TxnResult, changed_twice,
};
use http::StatusCode;
use http::request::Parts;

use super::txn_input::{TxnEntry, TxnInput, TxnList};
use crate::gateway::Need;
use crate::http::error::Failure;
use crate::http::render;
use crate::http::render::{BINARY, PLAIN};
use crate::http::request::extract::{self, WriteFrame};
use crate::http::request::params::Params;
use crate::http::request::{body, conditions, json};
use crate::serving::Edge;

/// Results with up to this many bytes of values are serialised on the connection thread. Larger
/// results would delay that thread's other connections.
const MAX_INLINE_BYTES: usize = 256 << 10;
/// Estimated size of one result without its value.
const RESULT_BYTES: usize = 128;

/// `POST /api/txn`.
pub(crate) async fn transact(
    State(edge): State<Edge>,
    request: Request,
) -> Result<Response, Failure> {
    let (Parts { uri, headers, .. }, body) = request.into_parts();
    let mut params = Params::parse(uri.query())?;
    let frame = WriteFrame::parse(&headers, &mut params)?;
    let is_dry_run = params.is_on("dry_run")?;
    conditions::refuse(&headers, &mut params)?;
    extract::no_ttl(&headers)?;
    params.finish()?;
    edge.refuse_early(Need::AnyData)?;
    let (body, share) = body::read(&edge, &headers, body).await?;
    let transaction = checked(body).await?;
    let then = targets(&transaction.then);
    let or_else = transaction.or_else.as_deref().map(targets);
    let request = frame.request(Op::Transaction(transaction));
    let answer = match is_dry_run {
        true => edge.try_out(request).await?,
        false => edge.write(request, None).await?,
    };
    if let Outcome::Rejected(Rejection::TooManyKeys { keys }) = answer.value {
        return Err(too_many_keys(keys).with_meta(answer.meta));
    }
    let Answer { value, meta } = render::applied("", answer)?;
    let Outcome::Transaction {
        succeeded,
        revision,
        results,
    } = value
    else {
        return Err(render::unexpected(&value));
    };
    let bytes: usize = results.iter().map(returned_bytes).sum();
    let render = move || {
        let ops = match (succeeded, &or_else) {
            (false, Some(ops)) => ops,
            (true, _) | (false, None) => &then,
        };
        let results = ops.iter().zip(&results);
        let shown = TransactionResult {
            succeeded,
            revision,
            results: results.map(|(op, it)| show(op, it, &meta)).collect(),
            dry_run: is_dry_run.then_some(true),
        };
        render::json_with_meta(StatusCode::OK, &shown, &meta)
    };
    if bytes <= MAX_INLINE_BYTES {
        return render();
    }
    drop(share);
    // The transaction has been applied, so its result is sent even without a share.
    let share = edge.budget().reserve(bytes).await.unwrap_or_default();
    share.render(render).await
}

/// The limit applies to all prefixes of a transaction together, so the error names none.
fn too_many_keys(keys: u64) -> Failure {
    let most = limits::RECURSIVE_DELETE_KEYS;
    let detail = format!(
        "the transaction's `delete_prefix` operations match {keys} keys, above the limit of {most}"
    );
    Failure::too_large(detail, most).with_count(keys)
}

fn returned_bytes(result: &TxnResult) -> usize {
    let (TxnResult::Got(record)
    | TxnResult::Put {
        previous: record, ..
    }
    | TxnResult::Deleted {
        previous: record, ..
    }) = result;
    RESULT_BYTES + record.as_ref().map_or(0, |record| record.value.len())
}

/// Parses a transaction, a long one off the connection's thread.
async fn checked(body: Bytes) -> Result<TxnCommand, Failure> {
    let is_short = body.len() <= MAX_INLINE_BYTES;
    let parse = move || transaction(&json::parse_operations(&body, limits::TXN_OPERATIONS)?);
    if is_short {
        parse()
    } else {
        runtime::blocking(parse)
            .await
            .map_err(|error| Failure::internal(&error))?
    }
}

fn transaction(input: &TxnInput) -> Result<TxnCommand, Failure> {
    input.check_counts()?;
    let conditions = input.conditions.entries.iter().map(condition);
    Ok(TxnCommand {
        conditions: conditions.collect::<Result<_, _>>()?,
        then: operations(&input.then)?,
        or_else: input.or_else.as_ref().map(operations).transpose()?,
    })
}

fn condition(input: &TxnEntry<txn::Condition>) -> Result<TxnCondition, Failure> {
    let txn::Condition {
        key,
        exists,
        revision,
        value,
        value_base64,
        lock,
        token,
    } = &input.fields;
    let of_key =
        exists.is_some() || revision.is_some() || value.is_some() || value_base64.is_some();
    match (key, lock, token) {
        (Some(key), None, None) if of_key => {
            let (exists, mod_revision) = match (exists, revision) {
                (None | Some(false), Some(0)) => (Some(false), None),
                (Some(true), Some(0)) => return Err(contradiction(key)),
                (exists, revision) => (*exists, *revision),
            };
            let value = bytes(value.as_deref(), value_base64.as_deref())?;
            if exists == Some(false) && (mod_revision.is_some() || value.is_some()) {
                return Err(contradiction(key));
            }
            Ok(TxnCondition::Key {
                key: input.key(key)?,
                condition: KeyCondition {
                    exists,
                    mod_revision,
                    value,
                },
            })
        }
        (None, Some(lock), Some(token)) if !of_key => Ok(TxnCondition::Lock {
            lock: extract::to_lock_name(lock)?,
            token: *token,
        }),
        _ => Err(Failure::invalid(
            "a condition needs a `key` with `exists`, `revision` or `value`, or a `lock` with its \
             `token`",
        )),
    }
}

fn contradiction(key: &str) -> Failure {
    Failure::invalid(format!("the condition on `{key}` can never hold"))
}

fn bytes(text: Option<&str>, base64: Option<&str>) -> Result<Option<Bytes>, Failure> {
    let bytes = match (text, base64) {
        (None, None) => return Ok(None),
        (Some(text), None) => Bytes::copy_from_slice(text.as_bytes()),
        (None, Some(base64)) => match BASE64_STANDARD.decode(base64) {
            Ok(bytes) => bytes.into(),
            Err(error) => {
                return Err(Failure::invalid(format!(
                    "`value_base64` is not base64: {error}"
                )));
            }
        },
        (Some(_), Some(_)) => {
            return Err(Failure::invalid(
                "`value` and `value_base64` contradict each other; give one",
            ));
        }
    };
    if bytes.len() > limits::VALUE_BYTES {
        let failure = Failure::too_large("a value is above the limit", limits::VALUE_BYTES);
        return Err(failure.with_count(bytes.len() as u64));
    }
    Ok(Some(bytes))
}

fn operations(input: &TxnList<Operation>) -> Result<Vec<TxnOp>, Failure> {
    let ops: Vec<TxnOp> = input
        .entries
        .iter()
        .map(operation)
        .collect::<Result<_, _>>()?;
    // Refuse overlapping prefixes. Every prefix is scanned before anything is deleted, so the keys
    // in the overlap would be scanned repeatedly.
    let prefixes = ops.iter().filter_map(|op| match op {
        TxnOp::DeletePrefix { prefix } => Some(prefix.as_str()),
        TxnOp::Get { .. } | TxnOp::Put { .. } | TxnOp::Delete { .. } => None,
    });
    let mut prefixes: Vec<_> = prefixes.collect();
    prefixes.sort_unstable();
    if let Some(pair) = prefixes
        .windows(2)
        .find(|pair| pair[1].starts_with(pair[0]))
    {
        let inner = pair[1];
        return Err(Failure::invalid(format!(
            "`{inner}` is deleted by two `delete_prefix` operations in the same list"
        )));
    }
    // A key may change only once per revision, so no other operation may change the key of a put.
    let (mut puts, mut deletes) = (Vec::new(), Vec::new());
    for (at, op) in ops.iter().enumerate() {
        match op {
            TxnOp::Get { .. } => {}
            TxnOp::Put { put, .. } => puts.push((&put.key, at)),
            TxnOp::Delete { key, .. } => deletes.push((Span::Key(key.to_vec().into()), at)),
            TxnOp::DeletePrefix { prefix } => deletes.push((Span::of_prefix(prefix), at)),
        }
    }
    if let Some(key) = changed_twice(puts, deletes) {
        return Err(Failure::invalid(format!(
            "`{key}` is changed twice in one list of operations"
        )));
    }
    Ok(ops)
}

fn operation(input: &TxnEntry<Operation>) -> Result<TxnOp, Failure> {
    Ok(match &input.fields {
        Operation::Get { key } => TxnOp::Get {
            key: input.key(key)?,
        },
        Operation::Put {
            key,
            value,
            value_base64,
            content_type,
            ttl_ms,
            lease,
            prev,
        } => {
            let Some(value) = bytes(value.as_deref(), value_base64.as_deref())? else {
                return Err(Failure::invalid(format!(
                    "the put of `{key}` has no `value` and no `value_base64`"
                )));
            };
            let by_kind = if value_base64.is_some() {
                BINARY
            } else {
                PLAIN
            };
            let content_type = content_type.as_deref().unwrap_or(by_kind);
            TxnOp::Put {
                put: Put {
                    key: if input.is_base64 {
                        input.key(key)?
                    } else {
                        Key::try_from(key.as_str())?
                    },
                    value,
                    content_type: extract::to_content_type(content_type)?,
                    lifetime: extract::ttl_or_lease(
                        ttl_ms.map(extract::checked_ttl).transpose()?,
                        lease.as_deref(),
                    )?,
                },
                return_previous: *prev,
            }
        }
        Operation::Delete { key, prev } => TxnOp::Delete {
            key: input.key(key)?,
            return_previous: *prev,
        },
        Operation::DeletePrefix { prefix } => TxnOp::DeletePrefix {
            // Validated like a key. That refuses the empty prefix, which would delete everything.
            prefix: extract::to_native_key(prefix)?.to_string(),
        },
    })
}

/// The key or the prefix that an operation's result names.
struct TxnTarget {
    name: Key,
    is_prefix: bool,
}

fn targets(ops: &[TxnOp]) -> Vec<TxnTarget> {
    let target = |op: &TxnOp| TxnTarget {
        name: match op {
            TxnOp::Get { key }
            | TxnOp::Put {
                put: Put { key, .. },
                ..
            }
            | TxnOp::Delete { key, .. } => key.clone(),
            TxnOp::DeletePrefix { prefix } => Key::bound(prefix.as_bytes()),
        },
        is_prefix: op.key().is_none(),
    };
    ops.iter().map(target).collect()
}

fn show(target: &TxnTarget, result: &TxnResult, meta: &AnswerMeta) -> OperationResult {
    let name = &target.name;
    let envelope = |record: &std::sync::Arc<conclave_state::Record>| {
        render::envelope(name, record, meta.log_time_ms)
    };
    match result {
        TxnResult::Got(record) => OperationResult::Get {
            key: name.to_string(),
            record: record.as_ref().map(envelope),
        },
        TxnResult::Put { stamps, previous } => OperationResult::Put {
            key: name.to_string(),
            revision: stamps.mod_revision,
            create_revision: stamps.create_revision,
            version: stamps.version,
            created: stamps.version == 1,
            previous: previous.as_ref().map(envelope),
        },
        TxnResult::Deleted { keys, .. } if target.is_prefix => OperationResult::DeletePrefix {
            prefix: name.to_string(),
            count: *keys,
        },
        TxnResult::Deleted { keys, previous } => OperationResult::Delete {
            key: name.to_string(),
            deleted: *keys > 0,
            previous: previous.as_ref().map(envelope),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(json: &str) -> Result<TxnCommand, Failure> {
        transaction(&json::parse_operations(
            json.as_bytes(),
            limits::TXN_OPERATIONS,
        )?)
    }

    #[test]
    fn a_transaction_has_conditions_and_two_lists() {
        let parsed = parse(
            r#"{"if":[{"key":"a","revision":0},{"key":"b","value":"x"},{"lock":"l","token":7}],
                "then":[{"op":"put","key":"a","value":"1","ttl_ms":5000},{"op":"get","key":"a"}],
                "else":[{"op":"delete","key":"b","prev":true},{"op":"delete_prefix","prefix":"c/"}]}"#,
        )
        .unwrap();
        let absent = KeyCondition {
            exists: Some(false),
            ..KeyCondition::default()
        };
        assert!(
            matches!(&parsed.conditions[0], TxnCondition::Key { condition, .. } if *condition == absent)
        );
        assert!(matches!(
            &parsed.conditions[2],
            TxnCondition::Lock { token: 7, .. }
        ));
        assert!(
            matches!(&parsed.then[0], TxnOp::Put { put, .. } if put.lifetime == Some(5_000).into())
        );
        assert_eq!(parsed.or_else.unwrap().len(), 2);
        assert!(parse("{}").unwrap().then.is_empty());
    }

    #[test]
    fn doubtful_transactions_are_refused() {
        for json in [
            r#"{"if":[{"key":"a"}]}"#,
            r#"{"if":[{"key":"a","lock":"l","token":1}]}"#,
            r#"{"if":[{"lock":"l"}]}"#,
            r#"{"if":[{"key":"a","exists":true,"revision":0}]}"#,
            r#"{"if":[{"key":"a","exists":false,"value":"x"}]}"#,
            r#"{"if":[{"key":"a","version":1}]}"#,
            r#"{"then":[{"op":"put","key":"a"}]}"#,
            r#"{"then":[{"op":"put","key":"a","value":"1","value_base64":"MQ=="}]}"#,
            r#"{"then":[{"op":"put","key":"a","value_base64":"%"}]}"#,
            r#"{"then":[{"op":"put","key":"a","value":"1","ttl_ms":0}]}"#,
            r#"{"then":[{"op":"put","key":"a","value":"1"},{"op":"put","key":"a","value":"2"}]}"#,
            r#"{"then":[{"op":"put","key":"a","value":"1"},{"op":"delete","key":"a"}]}"#,
            r#"{"then":[{"op":"delete_prefix","prefix":"a"},{"op":"put","key":"ab","value":"1"}]}"#,
            r#"{"then":[{"op":"delete_prefix","prefix":""}]}"#,
            r#"{"then":[{"op":"delete_prefix","prefix":"ab"},{"op":"delete_prefix","prefix":"a"}]}"#,
            r#"{"then":[{"op":"get","key":""}]}"#,
            r#"{"then":[{"op":"incr","key":"a"}]}"#,
            r#"{"then":[{"op":"get","key":"a","prev":true}]}"#,
            r#"{"then":[{"op":"get","key":"a","key_base64":"/w=="}]}"#,
            r#"{"then":[{"op":"get","key_base64":"%"}]}"#,
            r#"{"ehlse":[]}"#,
        ] {
            assert!(parse(json).is_err(), "{json}");
        }
    }

    #[test]
    fn at_most_20000_operations_and_conditions() {
        let ops = |count: usize| vec![r#"{"op":"get","key":"a"}"#; count].join(",");
        let both = |then, other| {
            let (then, other) = (ops(then), ops(other));
            parse(&format!(r#"{{"then":[{then}],"else":[{other}]}}"#))
        };
        assert!(both(10_000, 10_000).is_ok());
        let failure = both(10_000, 10_001).unwrap_err();
        assert_eq!(failure.code(), conclave_shared::ErrorCode::TooLarge);
        let conditions = vec![r#"{"key":"a","exists":true}"#; 20_001].join(",");
        assert!(parse(&format!(r#"{{"if":[{conditions}]}}"#)).is_err());
    }
}
