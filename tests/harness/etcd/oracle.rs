//! A model of etcd that keeps every version of the store. It answers the calls of `random_calls`.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::json::{bytes, encode, number};

const COMPACTED: &str = "mvcc: required revision has been compacted";
const FUTURE: &str = "mvcc: required revision is a future revision";
const NO_LEASE: &str = "requested lease not found";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct ModelRecord {
    value: Vec<u8>,
    created: u64,
    modified: u64,
    version: u64,
    lease: u64,
}

type ModelKeys = BTreeMap<Vec<u8>, ModelRecord>;
type ModelAnswer = Result<Value, &'static str>;

/// The store at each revision.
#[derive(Debug)]
pub struct EtcdOracle {
    versions: Vec<ModelKeys>,
    leases: BTreeSet<u64>,
    compacted: u64,
}

impl Default for EtcdOracle {
    fn default() -> Self {
        Self {
            versions: vec![ModelKeys::new(); 2],
            leases: BTreeSet::new(),
            compacted: 0,
        }
    }
}

fn count(value: &Value) -> u64 {
    number(value).unwrap_or(0)
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn is_in(span: &Value, key: &[u8]) -> bool {
    let start = bytes(&span["key"]);
    match &bytes(&span["range_end"])[..] {
        [] => key == start,
        [0] => key >= &start[..],
        end => key >= &start[..] && key < end,
    }
}

/// Leaves out the fields with default values, and writes numbers as strings.
fn message(fields: &Value) -> Value {
    let all = fields.as_object().into_iter().flatten();
    let is_default =
        |value: &Value| [json!(0), json!(false), json!(""), json!([]), Value::Null].contains(value);
    let written = |value: &Value| {
        value
            .as_u64()
            .map_or_else(|| value.clone(), |it| it.to_string().into())
    };
    all.filter(|(_, value)| !is_default(value))
        .map(|(name, value)| (name.clone(), written(value)))
        .collect()
}

fn pair(key: &[u8], record: &ModelRecord) -> Value {
    message(&json!({
        "key": encode(key), "value": encode(&record.value), "create_revision": record.created,
        "mod_revision": record.modified, "version": record.version, "lease": record.lease,
    }))
}

/// Returns every sequence of puts and deletes that a list of operations can run.
fn paths(operations: &[Value]) -> Vec<Vec<&Value>> {
    operations.iter().fold(vec![Vec::new()], |before, op| {
        let own = match op.get("request_txn") {
            Some(txn) => [paths(list(&txn["success"])), paths(list(&txn["failure"]))].concat(),
            None => vec![vec![op]],
        };
        before
            .iter()
            .flat_map(|start| own.iter().map(|end| [&start[..], end].concat()))
            .collect()
    })
}

fn changes_a_key_twice(path: &[&Value]) -> bool {
    path.iter()
        .filter_map(|op| op.get("request_put"))
        .any(|put| {
            let writes = path.iter().filter_map(|op| {
                op.get("request_put")
                    .or_else(|| op.get("request_delete_range"))
            });
            writes
                .filter(|span| is_in(span, &bytes(&put["key"])))
                .count()
                > 1
        })
}

impl EtcdOracle {
    /// Returns the answer to a call, or `{"error":…}`.
    pub fn call(&mut self, name: &str, body: &Value) -> Value {
        let mut keys = self.present().clone();
        let answer = match name {
            "kv/range" => self.range(&keys, body),
            "kv/put" => self.put(&mut keys, body),
            "kv/deleterange" => Ok(Self::delete(&mut keys, body)),
            "kv/txn"
                if paths(&[json!({"request_txn": body})])
                    .iter()
                    .any(|it| changes_a_key_twice(it)) =>
            {
                Err("duplicate key given in txn request")
            }
            "kv/txn" => self.transaction(&mut keys, body),
            "kv/compaction" => self.compact(count(&body["revision"])),
            "lease/grant" if self.leases.insert(count(&body["ID"])) => Ok(message(body)),
            "lease/grant" => Err("lease already exists"),
            "lease/revoke" if self.leases.remove(&count(&body["ID"])) => {
                keys.retain(|_, record| record.lease != count(&body["ID"]));
                Ok(json!({}))
            }
            _ => Err(NO_LEASE),
        };
        match answer {
            Ok(answer) => {
                let answer = self.with_header(&keys, answer);
                self.versions
                    .extend((keys != *self.present()).then_some(keys));
                answer
            }
            Err(text) => json!({"error": format!("etcdserver: {text}")}),
        }
    }

    const fn revision(&self) -> u64 {
        self.versions.len() as u64 - 1
    }

    fn present(&self) -> &ModelKeys {
        &self.versions[self.versions.len() - 1]
    }

    fn with_header(&self, keys: &ModelKeys, mut answer: Value) -> Value {
        let revision = self.revision() + u64::from(keys != self.present());
        answer["header"] = json!({"revision": revision.to_string()});
        answer
    }

    fn compact(&mut self, revision: u64) -> ModelAnswer {
        match revision {
            _ if revision > self.revision() => return Err(FUTURE),
            _ if revision <= self.compacted => return Err(COMPACTED),
            _ => self.compacted = revision,
        }
        Ok(json!({}))
    }

    fn range(&self, keys: &ModelKeys, range: &Value) -> ModelAnswer {
        let keys = match count(&range["revision"]) {
            0 => keys,
            revision if revision < self.compacted => return Err(COMPACTED),
            revision => self.versions.get(revision as usize).ok_or(FUTURE)?,
        };
        let mut found: Vec<_> = keys.iter().filter(|(key, _)| is_in(range, key)).collect();
        let all = found.len();
        let is_within = |field: &str, revision: u64| {
            let [least, most] =
                ["min", "max"].map(|end| count(&range[format!("{end}_{field}_revision")]));
            revision >= least && (most == 0 || revision <= most)
        };
        found.retain(|(_, it)| {
            is_within("mod", it.modified)
                && is_within("create", it.created)
                && range["count_only"] != true
        });
        let sort_key =
            |(key, record): &(&Vec<u8>, &ModelRecord)| match range["sort_target"].as_str() {
                Some("VERSION") => (record.version, Vec::new()),
                Some("CREATE") => (record.created, Vec::new()),
                Some("MOD") => (record.modified, Vec::new()),
                Some("VALUE") => (0, record.value.clone()),
                _ => (0, (*key).clone()),
            };
        match range["sort_order"] == "DESCEND" {
            true => found.sort_by_key(|it| std::cmp::Reverse(sort_key(it))),
            false => found.sort_by_key(sort_key),
        }
        let limit = Some(count(&range["limit"]) as usize)
            .filter(|it| *it > 0)
            .unwrap_or(all);
        let shown =
            found
                .iter()
                .take(limit)
                .map(|(key, record)| match range["keys_only"] == true {
                    true => pair(
                        key,
                        &ModelRecord {
                            value: Vec::new(),
                            ..(*record).clone()
                        },
                    ),
                    false => pair(key, record),
                });
        Ok(message(
            &json!({"kvs": shown.collect::<Vec<_>>(), "more": found.len() > limit, "count": all}),
        ))
    }

    fn put(&self, keys: &mut ModelKeys, put: &Value) -> ModelAnswer {
        let (key, revision) = (bytes(&put["key"]), self.revision() + 1);
        let previous = keys.get(&key).cloned();
        let (keeps_value, keeps_lease) = (put["ignore_value"] == true, put["ignore_lease"] == true);
        if (keeps_value || keeps_lease) && previous.is_none() {
            return Err("key not found");
        }
        let old = previous.clone().unwrap_or(ModelRecord {
            created: revision,
            ..ModelRecord::default()
        });
        let record = ModelRecord {
            value: if keeps_value {
                old.value
            } else {
                bytes(&put["value"])
            },
            created: old.created,
            modified: revision,
            version: old.version + 1,
            lease: if keeps_lease {
                old.lease
            } else {
                count(&put["lease"])
            },
        };
        if record.lease != 0 && !self.leases.contains(&record.lease) {
            return Err(NO_LEASE);
        }
        let shown = previous
            .filter(|_| put["prev_kv"] == true)
            .map(|it| pair(&key, &it));
        keys.insert(key, record);
        Ok(message(&json!({"prev_kv": shown})))
    }

    fn delete(keys: &mut ModelKeys, delete: &Value) -> Value {
        let deleted = keys.extract_if(.., |key, _| is_in(delete, key));
        let deleted: Vec<_> = deleted.map(|(key, record)| pair(&key, &record)).collect();
        let shown = (delete["prev_kv"] == true).then_some(&deleted);
        message(&json!({"deleted": deleted.len(), "prev_kvs": shown}))
    }

    fn holds(&self, compare: &Value) -> bool {
        let found = self.present().iter().filter(|(key, _)| is_in(compare, key));
        let mut records: Vec<_> = found.map(|(_, record)| record.clone()).collect();
        if records.is_empty() {
            if compare["target"] == "VALUE" {
                return false;
            }
            records.push(ModelRecord::default());
        }
        records.iter().all(|record| {
            let order = match compare["target"].as_str() {
                Some("VERSION") => record.version.cmp(&count(&compare["version"])),
                Some("CREATE") => record.created.cmp(&count(&compare["create_revision"])),
                Some("MOD") => record.modified.cmp(&count(&compare["mod_revision"])),
                Some("LEASE") => record.lease.cmp(&count(&compare["lease"])),
                _ => record.value.cmp(&bytes(&compare["value"])),
            };
            match compare["result"].as_str() {
                Some("EQUAL") => order.is_eq(),
                Some("GREATER") => order.is_gt(),
                Some("LESS") => order.is_lt(),
                _ => order.is_ne(),
            }
        })
    }

    fn transaction(&self, keys: &mut ModelKeys, txn: &Value) -> ModelAnswer {
        let succeeded = list(&txn["compare"])
            .iter()
            .all(|compare| self.holds(compare));
        let mut responses = Vec::new();
        for op in list(&txn[if succeeded { "success" } else { "failure" }]) {
            let (kind, request) = op
                .as_object()
                .and_then(|it| it.iter().next())
                .ok_or("empty operation")?;
            let answer = match kind.as_str() {
                "request_range" => self.range(keys, request)?,
                "request_put" => self.put(keys, request)?,
                "request_delete_range" => Self::delete(keys, request),
                _ => {
                    responses.push(json!({"response_txn": self.transaction(keys, request)?}));
                    continue;
                }
            };
            responses
                .push(json!({kind.replace("request", "response"): self.with_header(keys, answer)}));
        }
        Ok(message(
            &json!({"succeeded": succeeded, "responses": responses}),
        ))
    }
}
