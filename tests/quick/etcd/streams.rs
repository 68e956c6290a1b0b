//! Watches and keep-alives.

use conclave_tests::etcd::json::{number, text};
use conclave_tests::etcd::{JsonStream, ServedCluster};
use serde_json::{Value, json};

use super::{base64, below, pair, put, revision, with};

fn create(span: &Value, more: &Value) -> Value {
    json!({"create_request": with(span, more)})
}

fn watch_id(message: &Value) -> &str {
    message["watch_id"].as_str().unwrap_or("0")
}

/// Reads up to the answer to a progress request. Returns its revision, and for each event before it
/// `WATCH:KEY=VALUE`, or `WATCH:KEY` for a deletion.
async fn until_progress(stream: &mut JsonStream) -> (u64, Vec<String>) {
    let mut events = Vec::new();
    loop {
        let message = stream.next().await;
        if watch_id(&message) == "-1" && message["created"] != true {
            return (revision(&message), events);
        }
        for event in message["events"].as_array().into_iter().flatten() {
            let [key, value] = ["key", "value"].map(|it| text(&event["kv"][it]).expect("base64"));
            let value = if event["type"] == "DELETE" {
                String::new()
            } else {
                format!("={value}")
            };
            events.push(format!("{}:{key}{value}", watch_id(&message)));
        }
    }
}

#[tokio::test]
async fn progress_follows_every_event_up_to_its_revision() {
    let served = ServedCluster::single().await;
    let mut client = served.client(0);
    let first = put(&mut client, "a/k", "0").await;
    for number in 1..200 {
        put(&mut client, "a/k", &number.to_string()).await;
    }
    let last = put(&mut client, "elsewhere", "").await;
    let requests = [
        create(&below("a/"), &json!({})),
        create(&below("a/"), &json!({"start_revision": first})),
        json!({"progress_request": {}}),
    ];
    let (reported, events) = until_progress(&mut client.stream("watch", &requests).await).await;
    assert_eq!(
        events,
        Vec::from_iter((0..200).map(|it| format!("1:a/k={it}"))),
        "early progress"
    );
    assert_eq!(reported, last);
}

#[tokio::test]
async fn a_future_watch_waits_and_holds_progress_back() {
    let served = ServedCluster::single().await;
    let mut client = served.client(0);
    let now = put(&mut client, "a/k", "before").await;
    let requests = [
        create(&below("a/"), &json!({"start_revision": now + 3})),
        json!({"progress_request": {}}),
    ];
    let mut stream = client.stream("watch", &requests).await;
    assert_eq!(revision(&stream.next().await), now);
    for value in ["1", "2"] {
        put(&mut client, "a/k", value).await;
    }
    assert_eq!(until_progress(&mut stream).await, (now + 2, vec![]));
    put(&mut client, "a/k", "3").await;
    assert_eq!(stream.next().await["events"][0]["kv"]["value"], base64("3"));
}

#[tokio::test]
async fn each_watch_of_a_stream_has_its_own_id_span_and_filters() {
    let served = ServedCluster::single().await;
    let mut client = served.client(0);
    let start = json!({"start_revision": put(&mut client, "a/1", "x").await});
    put(&mut client, "a/2", "y").await;
    client.ok("kv/deleterange", &below("a/")).await;
    let (all, one) = (
        with(&below("a/"), &start),
        with(&json!({"key": base64("a/2")}), &start),
    );
    let requests = [
        create(&all, &json!({"filters": ["NOPUT"], "watch_id": 1})),
        create(&all, &json!({"filters": [1]})),
        create(&one, &json!({})),
        create(&all, &json!({"watch_id": 1})),
        create(
            &json!({"key": base64("b"), "range_end": base64("a")}),
            &json!({}),
        ),
        create(&all, &json!({})),
        json!({"cancel_request": {"watch_id": 3}}),
        json!({"progress_request": {}}),
    ];
    let mut stream = client.stream("watch", &requests).await;
    let mut answers = Vec::new();
    for _ in 0..7 {
        let message = stream.next().await;
        answers.push(format!(
            "{} {}",
            watch_id(&message),
            message["canceled"] == true
        ));
    }
    assert_eq!(
        answers,
        [
            "1 false", "0 false", "2 false", "-1 true", "-1 true", "3 false", "3 true"
        ]
    );
    let (_, events) = until_progress(&mut stream).await;
    assert_eq!(
        events,
        ["0:a/1=x", "0:a/2=y", "1:a/1", "1:a/2", "2:a/2=y", "2:a/2"]
    );
}

#[tokio::test]
async fn a_watch_below_the_compaction_is_created_and_then_canceled() {
    let served = ServedCluster::single().await;
    let mut client = served.client(0);
    let old = put(&mut client, "a/k", "1").await;
    let kept = put(&mut client, "a/k", "2").await;
    client.ok("kv/compaction", &json!({"revision": kept})).await;
    let from = |start: u64| [create(&below("a/"), &json!({"start_revision": start}))];
    let mut stream = client.stream("watch", &from(old)).await;
    assert_eq!(stream.next().await["canceled"], Value::Null);
    let ended = stream.next().await;
    assert_eq!(
        (&ended["canceled"], number(&ended["compact_revision"])),
        (&json!(true), Some(kept))
    );
    let mut stream = client.stream("watch", &from(kept)).await;
    stream.next().await;
    assert_eq!(stream.next().await["events"][0]["kv"]["value"], base64("2"));
    let history = served.cluster[0]
        .get(&format!("/api/keys/a/k?revision={old}"))
        .await;
    assert_eq!(history.text(), "1", "native history ignores a compaction");
}

#[tokio::test]
async fn an_expired_lease_deletes_its_keys_in_one_message() {
    let served = ServedCluster::single().await;
    let mut client = served.client(0);
    let lease = client.ok("lease/grant", &json!({"TTL": 1, "ID": -5})).await;
    assert_eq!((&lease["ID"], &lease["TTL"]), (&json!("-5"), &json!("2")));
    let puts = ["a/2", "a/1"]
        .map(|key| json!({"request_put": with(&pair(key, "v"), &json!({"lease": -5}))}));
    let written = revision(&client.ok("kv/txn", &json!({"success": puts})).await);
    let mut renewals = client
        .stream("lease/keepalive", &[json!({"ID": -5}), json!({"ID": 6})])
        .await;
    assert_eq!(renewals.next().await["TTL"], "2");
    let unknown = renewals.next().await;
    assert_eq!(
        (&unknown["ID"], &unknown["TTL"]),
        (&json!("6"), &Value::Null)
    );
    assert_eq!(
        renewals.next().await,
        Value::Null,
        "the stream ends with its requests"
    );
    let request = create(
        &below("a/"),
        &json!({"prev_kv": true, "start_revision": written + 1}),
    );
    let mut stream = client.stream("watch", &[request]).await;
    stream.next().await;
    let message = stream.next().await;
    let deleted = |key| json!({"key": base64(key), "mod_revision": revision(&message).to_string()});
    let events = message["events"].as_array().unwrap();
    assert_eq!(
        Vec::from_iter(events.iter().map(|it| it["kv"].clone())),
        ["a/1", "a/2"].map(deleted)
    );
    assert_eq!(events[0]["prev_kv"]["lease"], "-5");
    assert_eq!(
        client.ok("lease/timetolive", &json!({"ID": -5})).await["TTL"],
        "-1"
    );
}

#[tokio::test]
async fn a_node_that_stops_ends_its_streams_as_unavailable() {
    let mut served = ServedCluster::single().await;
    let mut stream = served
        .client(0)
        .stream("watch", &[create(&below("a/"), &json!({}))])
        .await;
    stream.next().await;
    assert!(served.cluster[0].stop().await.success());
    assert_eq!(stream.next().await["error"]["grpc_code"], 14);
}
