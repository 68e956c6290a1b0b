//! Every call of the etcd API, in its JSON form, which has the same handlers and messages as gRPC.
//!
//! Values and error messages are recorded too, because etcd's clients compare the messages.
//! Keys and values are base64: `YQ==`, `Yg==` and `Yw==` are `a`, `b` and `c`, and `eg==` is `z`.

use conclave_tests::etcd::ServedCluster;
use conclave_tests::secured::secret_at;
use conclave_tests::{Client, Cluster, Request};
use serde_json::{Map, Value, json};

use crate::answers::without_digits;
use crate::etcd_streams::{ask_over_websocket, snapshot};
use crate::metrics;
use crate::recording::RecordedFacts;

/// Endings of the names of fields whose digits differ between runs or versions.
const VARYING: [&str; 15] = [
    ".rev",
    "revision",
    "cluster_id",
    "raft_term",
    "raftTerm",
    "Index",
    "dbSize",
    "dbSizeInUse",
    "dbSizeQuota",
    "storageVersion",
    ".TTL",
    "URLs.0",
    "body.version",
    "etcdserver",
    "etcdcluster",
];

/// Calls as `METHOD PATH BODY`. `{first}` and `{second}` are the revisions of two versions of `a`.
const KEYS: &[&str] = &[
    r#"POST /v3/kv/put {"key":"Yg==","value":"MQ=="}"#,
    r#"POST /v3/kv/put {"key":"Yg==","value":"Mw==","prev_kv":true}"#,
    r#"POST /v3/kv/put {"key":"Yg==","ignore_value":true}"#,
    r#"POST /v3/kv/put {"key":"eg==","ignore_value":true}"#,
    r#"POST /v3/kv/put {"key":"L2E=","value":"AP8="}"#,
    r#"POST /v3/kv/put {"value":"MQ=="}"#,
    "POST /v3/kv/put {",
    r#"POST /v3/kv/range {"key":"YQ=="}"#,
    r#"POST /v3beta/kv/range {"key":"L2E="}"#,
    r#"POST /v3alpha/kv/range {"key":"YQ==","serializable":true}"#,
    r#"POST /v3/kv/range {"key":"eg=="}"#,
    r#"POST /v3/kv/range {"key":"AA==","range_end":"AA==","count_only":true}"#,
    r#"POST /v3/kv/range {"key":"YQ==","range_end":"eg==","limit":1,"keys_only":true}"#,
    r#"POST /v3/kv/range {"key":"YQ==","rangeEnd":"eg==","sort_order":"DESCEND","sort_target":"MOD"}"#,
    r#"POST /v3/kv/range {"key":"YQ==","range_end":"eg==","max_mod_revision":{second}}"#,
    r#"POST /v3/kv/range {"key":"YQ==","range_end":"eg==","min_create_revision":{second}}"#,
    r#"POST /v3/kv/range {"key":"YQ==","revision":{first}}"#,
    r#"POST /v3/kv/range {"key":"YQ==","revision":99999999}"#,
    r#"POST /v3/kv/txn {"compare":[{"key":"YQ==","target":"MOD","mod_revision":{second}}],"success":[{"request_put":{"key":"Yw==","value":"MQ=="}},{"request_range":{"key":"Yw=="}}]}"#,
    r#"POST /v3/kv/txn {"compare":[{"key":"YQ==","target":"VALUE","result":"LESS","value":"MQ=="}],"failure":[{"request_txn":{"success":[{"request_delete_range":{"key":"Yw=="}}]}}]}"#,
    r#"POST /v3/kv/txn {"success":[{"request_put":{"key":"Yw=="}},{"request_put":{"key":"Yw=="}}]}"#,
    r#"POST /v3/kv/deleterange {"key":"Yg==","range_end":"eg==","prev_kv":true}"#,
    r#"POST /v3/kv/deleterange {"key":"eg=="}"#,
];

const LEASES: &[&str] = &[
    r#"POST /v3/lease/grant {"TTL":600,"ID":7}"#,
    r#"POST /v3/lease/grant {"TTL":60,"ID":7}"#,
    r#"POST /v3/lease/grant {"TTL":99999999999}"#,
    r#"POST /v3/kv/put {"key":"Yw==","lease":7}"#,
    r#"POST /v3/kv/put {"key":"Yw==","lease":8}"#,
    r#"POST /v3/kv/put {"key":"Yw==","value":"MQ==","ignore_lease":true}"#,
    r#"POST /v3/kv/range {"key":"Yw=="}"#,
    r#"POST /v3/lease/keepalive {"ID":7}"#,
    r#"POST /v3/lease/keepalive {"ID":8}"#,
    r#"POST /v3/lease/timetolive {"ID":7,"keys":true}"#,
    r#"POST /v3/kv/lease/timetolive {"ID":8}"#,
    "POST /v3/lease/leases {}",
    "POST /v3/kv/lease/leases {}",
    r#"POST /v3/lease/revoke {"ID":7}"#,
    r#"POST /v3/kv/lease/revoke {"ID":7}"#,
];

/// `bA==` is the name `l`, and `bC85` is its key under the lease 9.
const LOCKS: &[&str] = &[
    r#"POST /v3/lease/grant {"TTL":600,"ID":9}"#,
    r#"POST /v3/lock/lock {"name":"bA==","lease":9}"#,
    r#"POST /v3/lock/unlock {"key":"bC85"}"#,
    r#"POST /v3/election/campaign {"name":"bA==","lease":9,"value":"MQ=="}"#,
    r#"POST /v3/election/leader {"name":"bA=="}"#,
    r#"POST /v3/election/leader {"name":"eg=="}"#,
    r#"POST /v3/election/proclaim {"leader":{"name":"bA==","key":"bC85","rev":1,"lease":9}}"#,
    r#"POST /v3/election/resign {"leader":{"name":"bA==","key":"bC85","rev":1,"lease":9}}"#,
];

const MAINTENANCE: &[&str] = &[
    "GET /version",
    "GET /health",
    "POST /v3/cluster/member/list {}",
    "POST /v3/maintenance/status {}",
    "POST /v3/maintenance/alarm {}",
    "POST /v3/maintenance/defragment {}",
    r#"POST /v3/auth/authenticate {"name":"a","password":"b"}"#,
    "POST /v3/auth/status {}",
    r#"POST /v3/maintenance/transfer-leadership {"targetID":99}"#,
    "POST /v3/absent {}",
    r#"POST /v3/kv/compaction {"revision":{second}}"#,
    r#"POST /v3/kv/compaction {"revision":{first}}"#,
    r#"POST /v3/kv/compaction {"revision":99999999}"#,
    r#"POST /v3/kv/range {"key":"Yg==","revision":{first}}"#,
];

/// The requests of watch streams. Each stream has two responses. `{first}` is compacted by then.
const WATCHES: &[&str] = &[
    r#"[{"create_request":{"key":"YQ==","start_revision":{second}}}]"#,
    r#"[{"create_request":{"key":"Yg==","start_revision":{second},"filters":["NOPUT"],"prev_kv":true}}]"#,
    r#"[{"create_request":{"key":"YQ==","start_revision":{first}}}]"#,
    r#"[{"create_request":{"key":"YQ==","watch_id":5}},{"cancel_request":{"watch_id":5}}]"#,
    r#"[{"create_request":{"key":"YQ==","range_end":"eg=="}},{"progress_request":{}}]"#,
];

/// The path and the first request of streams over a WebSocket. The lease 9 exists.
const WEBSOCKETS: [(&str, &str); 2] = [
    ("/v3/watch", r#"{"create_request":{"key":"YQ=="}}"#),
    ("/v3/lease/keepalive", r#"{"ID":9}"#),
];

/// Makes every call on a new node.
pub(crate) async fn facts() -> RecordedFacts {
    let served = ServedCluster::single().await;
    let put = async |value| {
        let written = served.cluster[0].put("/api/keys/a", value).await;
        written.json()["revision"].to_string()
    };
    let (first, second) = (put("1").await, put("2").await);
    let fill = |text: &str| text.replace("{first}", &first).replace("{second}", &second);
    let mut facts = RecordedFacts::new();
    let mut client = Client::new(&served.addresses[0]);
    let mut call_all = async |calls: &[&str], facts: &mut RecordedFacts| {
        for &call in calls {
            let (method, rest) = call.split_once(' ').expect("a method");
            let (path, body) = rest.split_once(' ').unwrap_or((rest, ""));
            let request = Request::new(method, path).body(fill(body));
            let response = client.send(&request).await.expect("a response");
            let mut fields = Map::from_iter([("status".to_owned(), response.status.into())]);
            flatten("body", &response.json(), &mut fields);
            facts.insert(call.to_owned(), fields.into());
        }
    };
    call_all(&[KEYS, LEASES, MAINTENANCE].concat(), &mut facts).await;
    for watch in WATCHES {
        let requests: Vec<Value> = serde_json::from_str(&fill(watch)).expect("JSON");
        let mut stream = served.client(0).stream("watch", &requests).await;
        let responses = json!([stream.next().await, stream.next().await]);
        let mut fields = Map::new();
        flatten("responses", &responses, &mut fields);
        facts.insert(format!("POST /v3/watch {watch}"), fields.into());
    }
    call_all(LOCKS, &mut facts).await;
    for (path, request) in WEBSOCKETS {
        let response = ask_over_websocket(&served.addresses[0], path, request).await;
        let mut fields = Map::new();
        flatten("response", &response, &mut fields);
        facts.insert(format!("WebSocket {path} {request}"), fields.into());
    }
    let call = "POST /v3/maintenance/snapshot {}".to_owned();
    facts.insert(call, snapshot(&served).await);
    facts.insert("login under another name".to_owned(), login().await);
    let metrics = metrics::of(&[&served.cluster[0]]).await;
    facts.insert("metrics with the etcd API".to_owned(), metrics);
    facts
}

/// Logs in to a secured node as `root`, with the token of `app` as the password.
async fn login() -> Value {
    let served = ServedCluster::start(Cluster::builder().nodes(1).secured()).await;
    let secret = secret_at(&served.cluster[0].http_address()).expect("a secret");
    let password = secret.token("create app read:");
    let login = json!({"name": "root", "password": password});
    let response = served.client(0).send("auth/authenticate", &login).await;
    json!({"status": response.status, "returns the token": response.json()["token"] == password})
}

/// Adds one fact for each scalar, and for the length of each array.
fn flatten(path: &str, value: &Value, facts: &mut RecordedFacts) {
    let fact = match value {
        Value::Object(fields) => {
            for (name, field) in fields {
                flatten(&format!("{path}.{name}"), field, facts);
            }
            return;
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                flatten(&format!("{path}.{index}"), item, facts);
            }
            items.len().into()
        }
        Value::String(text) if VARYING.iter().any(|end| path.ends_with(end)) => {
            without_digits(text).into()
        }
        // Clients know only etcd's own messages. The others are for people.
        Value::String(text) if text.contains(' ') && !text.starts_with("etcdserver: ") => {
            "text".into()
        }
        other => other.clone(),
    };
    facts.insert(path.to_owned(), fact);
}
