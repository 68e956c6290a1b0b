//! Random calls of the etcd API on a few keys, and a client that hides the gaps between revisions.
//!
//! Calls and answers have ranks instead of revisions: the first change has rank 2, the next rank 3.

use conclave_test_support::Random;
use serde_json::{Value, json};

use super::JsonClient;
use super::json::{encode, number};

/// At most twelve, because etcd's sort is stable only up to that length.
const KEYS: [&str; 8] = ["/a", "/a/1", "/a/2", "/b", "a", "a/é", "b", "c"];
/// Further bounds of spans.
const BOUNDS: [&[u8]; 6] = [b"/a/", b"/a0", b"/a/1\0", b"a/\xc3", b"a\xff", b"\x01"];
const VALUES: [&str; 4] = ["", "1", "2", "three"];
const LEASES: usize = 3;
/// The fields that hold a revision.
const REVISIONS: [&str; 7] = [
    "revision",
    "create_revision",
    "mod_revision",
    "min_mod_revision",
    "max_mod_revision",
    "min_create_revision",
    "max_create_revision",
];

/// Makes calls.
#[derive(Debug)]
pub struct RandomCalls {
    random: Random,
    /// The newest rank.
    present: usize,
}

impl RandomCalls {
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self {
            random: Random::new(seed),
            present: 1,
        }
    }

    /// Returns the name and the body of a call on a store whose newest rank is `present`.
    pub fn next(&mut self, present: usize) -> (&'static str, Value) {
        self.present = present;
        let lease = 1 + self.random.below(LEASES);
        match self.random.below(100) {
            0..30 => ("kv/range", self.range(false)),
            30..52 => ("kv/put", self.put(true)),
            52..57 => ("kv/deleterange", self.delete(true)),
            57..82 => ("kv/txn", self.transaction(true, 2)),
            82..92 => ("kv/txn", self.transaction(false, 2)),
            92..96 => ("lease/grant", json!({"ID": lease, "TTL": 10_000})),
            96..99 => ("lease/revoke", json!({"ID": lease})),
            _ => ("kv/compaction", json!({"revision": self.rank(1).max(1)})),
        }
    }

    /// Returns a recent rank, up to `ahead` above the newest.
    fn rank(&mut self, ahead: usize) -> usize {
        (self.present + ahead).saturating_sub(self.random.below(25))
    }

    fn bound(&mut self) -> &'static [u8] {
        match self.random.one_in(3) {
            true => self.random.pick(&BOUNDS),
            false => self.random.pick(&KEYS).as_bytes(),
        }
    }

    /// `is_any` also allows spans that are reversed or have no end.
    fn span(&mut self, is_any: bool) -> Value {
        let (start, end) = (self.bound(), self.bound());
        match self.random.below(4) {
            0 if is_any => json!({"key": encode(start), "range_end": encode(&[0])}),
            1 if is_any => json!({"key": encode(start), "range_end": encode(end)}),
            2 if start != end => {
                json!({"key": encode(start.min(end)), "range_end": encode(start.max(end))})
            }
            _ => json!({"key": encode(start)}),
        }
    }

    fn range(&mut self, is_in_write: bool) -> Value {
        let mut range = self.span(true);
        range["limit"] = self.random.below(4).into();
        if self.random.one_in(2) {
            range["sort_order"] = self.random.pick(&["ASCEND", "DESCEND"]).into();
            range["sort_target"] = self
                .random
                .pick(&["KEY", "VERSION", "CREATE", "MOD", "VALUE"])
                .into();
        }
        for flag in ["keys_only", "count_only", "serializable"] {
            range[flag] = self.random.one_in(6).into();
        }
        for bound in &REVISIONS[3..] {
            if self.random.one_in(8) {
                range[bound] = self.rank(0).into();
            }
        }
        if !is_in_write && self.random.one_in(2) {
            range["revision"] = self.rank(1).into();
        }
        range
    }

    /// With both a missing key and a missing lease, etcd reports the key in a transaction, and the
    /// lease otherwise. Conclave always reports the key, so a put alone has only one of the faults.
    fn put(&mut self, is_alone: bool) -> Value {
        let mut put = json!({"key": encode(self.random.pick(&KEYS).as_bytes()), "prev_kv": self.random.one_in(2)});
        match self.random.one_in(8) {
            true => put["ignore_value"] = true.into(),
            false => put["value"] = encode(self.random.pick(&VALUES).as_bytes()).into(),
        }
        match self.random.below(8) {
            0 => put["ignore_lease"] = true.into(),
            1 | 2 if !(is_alone && put["ignore_value"] == true) => {
                put["lease"] = (1 + self.random.below(LEASES)).into()
            }
            _ => {}
        }
        put
    }

    /// etcd misses a put within a deleted span that has no end, so transactions get none.
    fn delete(&mut self, is_alone: bool) -> Value {
        let mut delete = self.span(is_alone);
        delete["prev_kv"] = self.random.one_in(2).into();
        delete
    }

    fn comparison(&mut self) -> Value {
        let mut compare = self.span(true);
        compare["result"] = self
            .random
            .pick(&["EQUAL", "GREATER", "LESS", "NOT_EQUAL"])
            .into();
        let (target, field, operand) = match self.random.below(5) {
            0 => ("VERSION", "version", self.random.below(4).into()),
            1 => (
                "CREATE",
                "create_revision",
                (self.rank(1) * self.random.below(2)).into(),
            ),
            2 => ("MOD", "mod_revision", self.rank(1).into()),
            3 => ("LEASE", "lease", self.random.below(LEASES).into()),
            _ => (
                "VALUE",
                "value",
                encode(self.random.pick(&VALUES).as_bytes()).into(),
            ),
        };
        compare["target"] = target.into();
        compare[field] = operand;
        compare
    }

    fn transaction(&mut self, may_write: bool, depth: usize) -> Value {
        let compare: Vec<_> = (0..self.random.below(3))
            .map(|_| self.comparison())
            .collect();
        let (success, failure) = (
            self.operations(may_write, depth),
            self.operations(may_write, depth),
        );
        json!({"compare": compare, "success": success, "failure": failure})
    }

    /// At most one is a transaction: etcd misses some clashes between two nested ones.
    fn operations(&mut self, may_write: bool, depth: usize) -> Vec<Value> {
        let mut all = Vec::new();
        for _ in 0..self.random.below(4) {
            all.push(match self.random.below(6) {
                0..3 if may_write => json!({"request_put": self.put(false)}),
                3 if may_write => json!({"request_delete_range": self.delete(false)}),
                _ => json!({"request_range": self.range(may_write)}),
            });
        }
        if depth > 0 && self.random.one_in(4) {
            let nested = json!({"request_txn": self.transaction(may_write, depth - 1)});
            all.insert(self.random.below(all.len() + 1), nested);
        }
        all
    }
}

/// The only client of a store without keys.
#[derive(Debug)]
pub struct RankedClient {
    client: JsonClient,
    /// The revision of each rank.
    revisions: Vec<u64>,
}

impl RankedClient {
    /// # Panics
    ///
    /// The store does not answer.
    pub async fn new(mut client: JsonClient) -> Self {
        let first = client.ok("kv/range", &json!({"key": "AA=="})).await;
        let revisions = vec![0, number(&first["header"]["revision"]).expect("a revision")];
        Self { client, revisions }
    }

    /// Returns the newest rank.
    #[must_use]
    pub const fn present(&self) -> usize {
        self.revisions.len() - 1
    }

    /// Returns the answer to a call, or `{"error":…}`. Of a header only the rank is kept.
    pub async fn call(&mut self, name: &str, body: &Value) -> Value {
        let newest = self.revisions[self.present()];
        let revision = |rank: u64| {
            json!(
                self.revisions
                    .get(rank as usize)
                    .copied()
                    .unwrap_or(newest + 1)
            )
        };
        let answer = self
            .client
            .send(name, &replaced(body, &revision))
            .await
            .json();
        if let Some(message) = answer.get("message") {
            return json!({"error": message});
        }
        self.revisions
            .extend(number(&answer["header"]["revision"]).filter(|it| *it > newest));
        let rank = |revision| match self.revisions.binary_search(&revision) {
            Ok(rank) => json!(rank.to_string()),
            Err(_) => json!(format!("unknown revision {revision}")),
        };
        replaced(&answer, &rank)
    }
}

/// Replaces all revisions, and drops what differs between servers.
fn replaced(value: &Value, by: &dyn Fn(u64) -> Value) -> Value {
    match value {
        Value::Array(items) => items.iter().map(|item| replaced(item, by)).collect(),
        Value::Object(fields) => {
            let kept = fields.iter().filter_map(|(name, value)| {
                let mut value = match (name.as_str(), number(value)) {
                    ("cluster_id" | "member_id" | "raft_term", _) => return None,
                    (name, Some(revision)) if REVISIONS.contains(&name) => by(revision),
                    _ => replaced(value, by),
                };
                if name == "response_txn" {
                    // etcd leaves this header empty.
                    value.as_object_mut()?.remove("header");
                }
                Some((name.clone(), value))
            });
            Value::Object(kept.collect())
        }
        other => other.clone(),
    }
}
