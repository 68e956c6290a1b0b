//! Sends requests and records what clients rely on in each response: status, headers, error code
//! and JSON shape.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use conclave_tests::sse::{Event, EventStream};
use conclave_tests::wait::before_retry;
use conclave_tests::{Request, Response, TestNode, wait_for};
use serde_json::{Map, Value, json};

use crate::recording::RecordedFacts;
use crate::shape::Shape;

/// Connection-level headers, and headers present in every response.
const OF_TRANSPORT: [&str; 4] = ["connection", "content-length", "date", "transfer-encoding"];
/// Timeout for receiving an event that has already occurred.
const TOLD_WITHIN: Duration = Duration::from_secs(20);
/// Timeout for a cluster to stabilise after a change.
const SETTLED_WITHIN: Duration = Duration::from_secs(30);

/// Status fragments which show that some members have had no contact yet.
const UNSETTLED: [&str; 5] = [
    r#""reachable":false"#,
    r#""status":null"#,
    r#""last_ack_ms":null"#,
    r#""leader":null"#,
    r#""disk":null"#,
];

/// A request as (method and target, headers, body). `{name}` is a placeholder for an earlier
/// response's value.
pub(crate) type RequestSpec = (&'static str, &'static str, &'static str);

/// Response shapes, keyed by request.
#[derive(Debug, Default)]
pub(crate) struct Answers {
    facts: RecordedFacts,
    /// Placeholder values: expanded in requests, and turned back into `{name}` in responses.
    names: BTreeMap<String, String>,
}

impl Answers {
    /// Binds the placeholder `{name}` to a value.
    pub(crate) fn keep(&mut self, name: &str, value: &Value) {
        let text = value
            .as_str()
            .map_or_else(|| value.to_string(), str::to_owned);
        self.names.insert(format!("{{{name}}}"), text);
    }

    /// Binds placeholders such as `{node0}` and `{node0-raft}` to a node's HTTP and Raft addresses.
    pub(crate) fn know(&mut self, node: &TestNode) {
        let name = node.name().to_owned();
        self.keep(&name, &node.http_address().into());
        self.keep(&format!("{name}-raft"), &node.raft_address().into());
    }

    fn fill(&self, text: &str) -> String {
        let names = self.names.iter();
        names.fold(text.to_owned(), |text, (name, value)| {
            text.replace(name, value)
        })
    }

    fn request(&self, (line, headers, body): RequestSpec) -> Request {
        let (method, target) = line.split_once(' ').expect("a method and a target");
        let mut request = Request::new(method, &self.fill(target)).body(self.fill(body));
        for header in headers.split('\n').filter(|header| !header.is_empty()) {
            let (name, value) = header.split_once(": ").expect("a name and a value");
            request = request.header(name, &self.fill(value));
        }
        request
    }

    /// Records facts, keyed by request.
    fn add(&mut self, (line, headers, body): RequestSpec, facts: RecordedFacts) {
        let parts = [line, headers, body].into_iter();
        let parts: Vec<_> = parts.filter(|part| !part.is_empty()).collect();
        let at = parts.join(" · ").replace('\n', " · ");
        let earlier = self.facts.insert(at, facts.into());
        assert!(
            earlier.is_none(),
            "{line} is recorded twice: vary its target, headers or body"
        );
    }

    /// Sends a request and records the response's shape.
    pub(crate) async fn ask(&mut self, node: &TestNode, ask: RequestSpec) -> Response {
        let response = node.send(&self.request(ask)).await;
        let mut facts = self.head(&response);
        facts.extend(body(&response));
        self.add(ask, facts);
        response
    }

    /// Retries a request until the response shows a stable cluster, and records its shape. On
    /// timeout, records the last response so that the comparison reports it.
    ///
    /// # Panics
    ///
    /// The node does not answer.
    pub(crate) async fn ask_until(
        &mut self,
        node: &TestNode,
        ask: RequestSpec,
        is_settled: impl Fn(&Response) -> bool,
    ) {
        let request = self.request(ask);
        let end = Instant::now() + SETTLED_WITHIN;
        let response = loop {
            let is_last = Instant::now() > end;
            match node.client().send(&request).await {
                Ok(response) if is_last || is_settled(&response) => break response,
                Err(failure) if is_last => panic!("{request} at {}: {failure}", node.name()),
                _ => before_retry().await,
            }
        };
        let mut facts = self.head(&response);
        facts.extend(body(&response));
        self.add(ask, facts);
    }

    pub(crate) async fn ask_all(&mut self, node: &TestNode, asks: &[RequestSpec]) {
        for ask in asks {
            self.ask(node, *ask).await;
        }
    }

    /// Records the merged shape of several nodes' responses, once all nodes reach each other.
    pub(crate) async fn ask_each(&mut self, nodes: &[TestNode], target: &str) {
        let what = format!("{target} of a settled cluster");
        let bodies = wait_for(&what, SETTLED_WITHIN, async || {
            let mut bodies = Vec::new();
            for node in nodes {
                let response = node.get(target).await.expect_status(200);
                let text = response.text();
                if let Some(unsettled) = UNSETTLED.iter().find(|part| text.contains(*part)) {
                    return Err(format!("{unsettled} in {response:?}"));
                }
                bodies.push(response.json());
            }
            Ok(bodies)
        });
        let shape = Shape::of_all(&bodies.await).to_json();
        self.note(
            &format!("GET {target} of several nodes"),
            json!({"json": shape}),
        );
    }

    /// Sends a read request and records the returned value as well as the shape.
    pub(crate) async fn read(&mut self, node: &TestNode, ask: RequestSpec) {
        let response = node.send(&self.request(ask)).await;
        let mut facts = self.head(&response);
        facts.insert("value".to_owned(), response.text().into());
        self.add(ask, facts);
    }

    /// Opens an event stream and records event shapes until every expected event name has appeared.
    pub(crate) async fn listen(
        &mut self,
        node: &TestNode,
        ask: RequestSpec,
        wanted: &[&str],
    ) -> EventStream {
        let request = self.request(ask);
        let mut stream = EventStream::expect_open(&node.http_address(), &request).await;
        let mut facts = self.head(stream.head());
        let mut missing: BTreeSet<_> = wanted.iter().copied().collect();
        let what = format!("all of {wanted:?} from {request}");
        let events = stream.expect_until(&what, TOLD_WITHIN, |event| {
            missing.remove(event.name.as_str());
            missing.is_empty()
        });
        let mut events = events.await;
        events.retain(|event| wanted.contains(&event.name.as_str()));
        facts.insert("events".to_owned(), shapes(&events));
        self.add(ask, facts);
        stream
    }

    fn head(&self, response: &Response) -> RecordedFacts {
        let mut facts = Map::new();
        facts.insert("status".to_owned(), response.status.into());
        let names = response.headers.iter().map(|(name, _)| name.to_lowercase());
        let names: BTreeSet<_> = names
            .filter(|name| !OF_TRANSPORT.contains(&name.as_str()))
            .collect();
        facts.insert("headers".to_owned(), json!(names));
        let mut put = |name: &str, value: Value| drop(facts.insert(name.to_owned(), value));
        if let Some(kind) = response.header("content-type") {
            put("content-type", kind.into());
        }
        if let Some(tag) = response.header("etag") {
            // A page's tag is a hash, of which clients cannot rely on anything.
            let form = without_digits(tag);
            let is_hash = form.contains(|c: char| c.is_ascii_lowercase() || c == '-');
            put("etag", if is_hash { "opaque" } else { &form }.into());
        }
        if let Some(location) = response.header("location") {
            let addresses = self.names.values().filter(|value| value.contains(':'));
            let location = addresses.fold(location.to_owned(), |text, address| {
                text.replace(address, "{node}")
            });
            put("location", location.into());
        }
        if let Some(allow) = response.header("allow") {
            let methods: BTreeSet<_> = allow.split(',').map(str::trim).collect();
            put("allow", json!(methods));
        }
        facts
    }

    /// Records additional facts under a name.
    pub(crate) fn note(&mut self, at: &str, facts: Value) {
        self.facts.insert(at.to_owned(), facts);
    }

    pub(crate) fn into_facts(self) -> RecordedFacts {
        self.facts
    }
}

/// Replaces each run of digits with `N`, so that `"17"` becomes `"N"`.
pub(crate) fn without_digits(tag: &str) -> String {
    let mut form = String::new();
    for c in tag.chars() {
        match c.is_ascii_digit() {
            true if form.ends_with('N') => {}
            true => form.push('N'),
            false => form.push(c),
        }
    }
    form
}

/// Returns the machine-readable facts of a response body.
fn body(response: &Response) -> RecordedFacts {
    let mut facts = Map::new();
    let kind = response.header("content-type").unwrap_or_default();
    if response.body.is_empty() || !kind.contains("json") {
        return facts;
    }
    if kind.contains("ndjson") {
        let text = response.text();
        let lines = text.lines().map(serde_json::from_str);
        let lines: Result<Vec<Value>, _> = lines.collect();
        let lines = lines.unwrap_or_else(|error| panic!("{error}: {response:?}"));
        facts.insert("json".to_owned(), Shape::of_all(&lines).to_json());
        return facts;
    }
    let body = response.json();
    // Of the OpenAPI document only the operations count: their answers are recorded one by one.
    if let Some(paths) = body.get("openapi").and(body["paths"].as_object()) {
        let operations = paths.iter().flat_map(|(path, methods)| {
            let methods = methods.as_object().into_iter().flat_map(Map::keys);
            methods.map(move |method| format!("{method} {path}"))
        });
        facts.insert("operations".to_owned(), operations.collect());
        return facts;
    }
    if kind.starts_with("application/problem+json") {
        for field in ["type", "code", "applied"] {
            facts.insert(field.to_owned(), body[field].clone());
        }
    }
    facts.insert("json".to_owned(), Shape::of(&body).to_json());
    facts
}

/// Returns the event shapes, keyed by event name.
pub(crate) fn shapes(events: &[Event]) -> Value {
    let mut named: BTreeMap<&str, (bool, Vec<Value>)> = BTreeMap::new();
    for event in events {
        let (has_id, data) = named.entry(&event.name).or_default();
        *has_id |= event.id.is_some();
        data.push(event.json());
    }
    let shapes = named.into_iter().map(|(name, (has_id, data))| {
        let data = Shape::of_all(&data).to_json();
        let event = match has_id {
            true => json!({"id": true, "data": data}),
            false => json!({"data": data}),
        };
        (name.to_owned(), event)
    });
    Value::Object(shapes.collect())
}
