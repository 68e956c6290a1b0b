//! Requests at and beyond every limit, on one node. Each gets its documented
//! status and affects no other client.

use std::time::Duration;

use conclave_tests::http::{ClientSocket, assert_problem};
use conclave_tests::{Cluster, Request};

const KEY_BYTES: usize = 1_024;
const VALUE_BYTES: usize = 1 << 20;
const BODY_BYTES: usize = 8 << 20;
/// Timeout for the server to close a connection whose request never arrives.
const CLOSED_WITHIN: Duration = Duration::from_secs(60);

#[tokio::test]
async fn keys_have_1_to_1024_bytes() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    let longest = "k".repeat(KEY_BYTES);
    let too_long = "k".repeat(KEY_BYTES + 1);
    for route in ["/api/keys/", "/api/keys?key=", "/"] {
        let written = node.put(&format!("{route}{longest}"), "1").await;
        assert!(matches!(written.status, 200 | 201), "{written:?}");
        for request in [
            Request::put(&format!("{route}{too_long}"), "1"),
            Request::get(&format!("{route}{}", "k".repeat(4_097))),
        ] {
            assert_problem(&node.send(&request).await, 400, "invalid_argument");
        }
    }
    assert_problem(
        &node.put("/api/keys?key=", "1").await,
        400,
        "invalid_argument",
    );
    let body = |key: &str| format!(r#"{{"{key}": "1"}}"#);
    node.post("/key", &body(&longest)).await.expect_status(200);
    for key in [too_long.as_str(), "", "/a"] {
        assert_problem(
            &node.post("/key", &body(key)).await,
            400,
            "invalid_argument",
        );
    }
    // The limit is in bytes: 342 three-byte characters exceed it.
    let wide = "%E2%82%AC".repeat(342);
    let written = node.put(&format!("/api/keys/{wide}"), "1").await;
    assert_problem(&written, 400, "invalid_argument");
}

#[tokio::test]
async fn keys_are_utf8() {
    let cluster = Cluster::single().await;
    for key in ["%FF", "a%C3", "%ED%A0%80"] {
        for request in [
            Request::get(&format!("/api/keys/{key}")),
            Request::put(&format!("/api/keys/{key}"), "1"),
            Request::delete(&format!("/api/keys/{key}")),
            Request::put(&format!("/api/keys?key={key}"), "1"),
        ] {
            assert_problem(&cluster[0].send(&request).await, 400, "invalid_argument");
        }
    }
    let body = b"{\"a\xFF\": \"1\"}".as_slice();
    let written = cluster[0].send(&Request::post("/key", body)).await;
    assert_problem(&written, 400, "invalid_argument");
}

#[tokio::test]
async fn a_key_in_the_query_may_have_dot_segments() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    for (number, key) in ["..%2F..%2Fetc%2Fpasswd", ".", "..", "a/../b", "a%00b"]
        .iter()
        .enumerate()
    {
        let target = format!("/api/keys?key={key}");
        node.put(&target, &number.to_string())
            .await
            .expect_status(201);
        assert_eq!(
            node.get(&target).await.expect_status(200).text(),
            number.to_string()
        );
    }
    assert_eq!(node.status_number("keys").await, 5);
}

#[tokio::test]
async fn values_have_at_most_a_mebibyte_and_bodies_eight() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    let mut value = vec![b'v'; VALUE_BYTES];
    let written = node
        .send(&Request::put("/api/keys/a", value.as_slice()))
        .await;
    written.expect_status(201);
    value.push(b'v');
    for request in [
        Request::put("/api/keys/a", value.as_slice()),
        Request::put("/a", value.as_slice()),
        Request::post("/key", [b"{\"a\":\"", value.as_slice(), b"\"}"].concat()),
    ] {
        let refused = node.send(&request).await;
        assert_problem(&refused, 413, "too_large");
        assert_eq!(refused.json()["limit"], VALUE_BYTES, "{refused:?}");
    }
    assert_eq!(node.get("/api/keys/a").await.body.len(), VALUE_BYTES);

    // Refused based on `Content-Length`, before the body is sent.
    for target in ["/key", "/api/keys/a"] {
        let mut connection = ClientSocket::open(&node.http_address())
            .await
            .expect("a connection");
        let length = BODY_BYTES + 1;
        let head = format!("POST {target} HTTP/1.1\r\nHost: h\r\nContent-Length: {length}\r\n\r\n");
        connection.send_raw(head.as_bytes()).await.expect("sent");
        let refused = connection.read_response("POST").await.expect("an answer");
        assert_problem(&refused, 413, "too_large");
    }
    assert_eq!(node.get("/api/keys/a").await.body.len(), VALUE_BYTES);
}

#[tokio::test]
async fn a_body_of_chunks_without_end_is_refused_at_the_limit() {
    let cluster = Cluster::single().await;
    let address = cluster[0].http_address();
    let mut connection = ClientSocket::open(&address).await.expect("a connection");
    let head = b"POST /key HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n";
    connection.send_raw(head).await.expect("sent");
    let chunk = [b"10000\r\n".as_slice(), &[b' '; 0x1_0000], b"\r\n"].concat();
    let mut sent = 0;
    while sent < 4 * BODY_BYTES && connection.send_raw(&chunk).await.is_ok() {
        sent += chunk.len();
    }
    // Closing a connection with unread input resets it, which may lose the response.
    if let Ok(refused) = connection.read_response("POST").await {
        assert_problem(&refused, 413, "too_large");
    }
    cluster[0].put("/api/keys/a", "1").await.expect_status(201);
}

#[tokio::test]
async fn more_keys_than_a_transaction_holds_are_refused() {
    let cluster = Cluster::single().await;
    let body = |keys: usize| {
        let fields: Vec<_> = (0..keys).map(|key| format!("\"k{key}\": \"1\"")).collect();
        format!("{{{}}}", fields.join(","))
    };
    cluster[0].post("/key", &body(128)).await.expect_status(200);
    let refused = cluster[0].post("/key", &body(129)).await;
    assert_problem(&refused, 413, "too_large");
    assert_eq!(refused.json()["limit"], 128, "{refused:?}");
    cluster[0].get("/key/k128").await.expect_status(404);
}

#[tokio::test]
async fn a_key_body_that_is_no_object_of_strings_is_refused_whole() {
    let cluster = Cluster::single().await;
    for body in [
        "",
        "{",
        "[]",
        "null",
        "1",
        r#"{"a": 1}"#,
        r#"{"a": null}"#,
        r#"{"a": {}}"#,
    ] {
        let refused = cluster[0].post("/key", body).await;
        assert_problem(&refused, 400, "invalid_argument");
    }
    let half = r#"{"good": "1", "bad": 2}"#;
    assert_problem(
        &cluster[0].post("/key", half).await,
        400,
        "invalid_argument",
    );
    cluster[0].get("/key/good").await.expect_status(404);
    // Deep nesting must not overflow the stack.
    let deep = format!("{{\"a\": {}", "[".repeat(100_000));
    assert_problem(
        &cluster[0].post("/key", &deep).await,
        400,
        "invalid_argument",
    );
}

#[tokio::test]
async fn a_value_that_is_not_text_is_not_acceptable_where_only_text_can_be_shown() {
    let cluster = Cluster::single().await;
    let bytes = [0xFF, 0x00, 0xFE].as_slice();
    cluster[0]
        .send(&Request::put("/api/keys/a", bytes))
        .await
        .expect_status(201);
    assert_problem(&cluster[0].get("/key/a").await, 406, "not_acceptable");
    assert_eq!(cluster[0].get("/api/keys/a").await.body, bytes);
    let envelope = cluster[0].get("/api/keys/a?format=json").await.json();
    assert_eq!(envelope["value_base64"], "/wD+", "{envelope}");
    assert!(envelope["value"].is_null(), "{envelope}");
}

#[tokio::test]
async fn bad_and_contradictory_conditions_are_errors_and_change_nothing() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    node.put("/api/keys/a", "1").await.expect_status(201);
    for query in [
        "cas=abc",
        "cas=-1",
        "cas=18446744073709551616",
        "prevExist=maybe",
        "prevIndex=x",
        "cas=0&prevExist=true",
        "cas=1&prevIndex=2",
        "unknown=1",
    ] {
        let target = format!("/api/keys/a?{query}");
        assert_problem(&node.put(&target, "2").await, 400, "invalid_argument");
        assert_problem(&node.delete(&target).await, 400, "invalid_argument");
    }
    for headers in [
        &[("If-Match", "abc")][..],
        &[("If-Match", "\"1\""), ("If-None-Match", "*")],
    ] {
        let mut request = Request::put("/api/keys/a", "2");
        for (name, value) in headers {
            request = request.header(name, value);
        }
        assert_problem(&node.send(&request).await, 400, "invalid_argument");
    }
    assert_eq!(node.get("/api/keys/a").await.text(), "1");
}

#[tokio::test]
async fn a_wrong_method_names_the_right_ones() {
    let cluster = Cluster::single().await;
    for (method, target, allowed) in [
        ("PATCH", "/api/keys/a", "PUT"),
        ("PATCH", "/api/keys", "GET"),
        ("DELETE", "/api/status", "GET"),
        ("POST", "/api/cluster", "GET"),
        ("PUT", "/key", "POST"),
        ("POST", "/key/a", "GET"),
        ("GET", "/join", "POST"),
        ("POST", "/livez", "GET"),
        ("PUT", "/readyz", "GET"),
        ("PATCH", "/a", "PUT"),
    ] {
        println!("{method} {target}");
        let refused = cluster[0].send(&Request::new(method, target)).await;
        assert_problem(&refused, 405, "method_not_allowed");
        let allow = refused.expect_header("allow");
        assert!(
            allow.split(',').any(|word| word.trim() == allowed),
            "{method} {target}: {allow}"
        );
    }
}

#[tokio::test]
async fn a_lock_lease_or_transaction_without_api_in_its_path_is_refused() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    for path in [
        "/locks/job",
        "/l%6Fcks/other",
        "/leases",
        "/leases/7/renew",
        "/txn",
    ] {
        let as_key = format!("/api/keys{path}");
        node.put(&as_key, "kept").await.expect_status(201);
        for method in ["GET", "PUT", "POST", "DELETE"] {
            let answer = node.send(&Request::new(method, path)).await;
            assert_problem(&answer, 404, "route_not_found");
            assert!(answer.text().contains(&as_key), "{answer:?}");
        }
        assert_eq!(node.get(&as_key).await.text(), "kept");
    }
    for path in ["/lock/job", "/locksmith", "/txns", "/app/locks/job"] {
        node.put(path, "1").await.expect_status(201);
    }
}

#[tokio::test]
async fn reserved_names_are_never_keys() {
    let cluster = Cluster::single().await;
    for target in [
        "/api",
        "/api/nothing",
        "/v1",
        "/v1/kv/a",
        "/cluster",
        "/cluster/nothing",
        "/join/a",
        "/livez/a",
        "/readyz/a",
        "/metrics/a",
        "/favicon.ico/a",
        "/robots.txt/a",
        "/healthz/a",
    ] {
        for method in ["GET", "PUT", "DELETE"] {
            let answer = cluster[0].send(&Request::new(method, target)).await;
            assert_problem(&answer, 404, "route_not_found");
        }
    }
    cluster[0]
        .get("/ui/assets/missing.js")
        .await
        .expect_status(404);
    assert_eq!(cluster[0].status_number("keys").await, 0);
}

#[tokio::test]
async fn the_openapi_document_is_served() {
    let cluster = Cluster::single().await;
    let document = cluster[0].get("/openapi.json").await.json();
    assert_eq!(document["openapi"], "3.1.0");
    assert!(document["paths"]["/api/keys/{key}"]["put"]["responses"]["412"].is_object());
}

#[tokio::test]
async fn writes_of_another_site_are_refused() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    let own = format!("http://{}", node.http_address());
    for (name, value) in [
        ("Sec-Fetch-Site", "cross-site"),
        ("Origin", "http://evil.example"),
        ("Origin", "null"),
        ("Origin", "http://localhost.evil.example:11000"),
    ] {
        for request in [
            Request::put("/api/keys/a", "1"),
            Request::delete("/api/keys/a"),
            Request::post("/key", r#"{"a": "1"}"#),
            Request::delete("/key/a"),
            Request::put("/a", "1"),
            Request::post(
                "/join",
                r#"{"id": "x", "raftAddr": "h:1", "httpAddr": "h:2"}"#,
            ),
        ] {
            let refused = node.send(&request.header(name, value)).await;
            assert_problem(&refused, 403, "cross_site");
        }
        let read = node
            .send(&Request::get("/api/status").header(name, value))
            .await;
        read.expect_status(200);
    }
    assert_eq!(node.status_number("keys").await, 0);
    for (name, value) in [("Sec-Fetch-Site", "same-origin"), ("Origin", own.as_str())] {
        let write = Request::put(&format!("/api/keys/{name}"), "1").header(name, value);
        node.send(&write).await.expect_status(201);
    }
}

#[tokio::test]
async fn a_request_that_is_no_http_is_refused_and_closed() {
    let cluster = Cluster::single().await;
    let address = cluster[0].http_address();
    for bytes in [
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03 a TLS client\r\n\r\n".as_slice(),
        b"GET\r\n\r\n",
        b"GET / HTTP/9.9\r\n\r\n",
        b"GET / HTTP/1.1\r\nHost: h\r\nContent-Length: x\r\n\r\n",
        b"PUT /a HTTP/1.1\r\nHost: h\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nab",
    ] {
        let mut connection = ClientSocket::open(&address).await.expect("a connection");
        connection.send_raw(bytes).await.expect("sent");
        let said = connection
            .closed_within(CLOSED_WITHIN)
            .await
            .expect("closed");
        let said = String::from_utf8_lossy(&said);
        assert!(said.is_empty() || said.starts_with("HTTP/1.1 4"), "{said}");
    }
    // Endless headers are cut off at a size limit.
    let mut connection = ClientSocket::open(&address).await.expect("a connection");
    let mut head = b"GET / HTTP/1.1\r\nHost: h\r\nX: ".to_vec();
    head.extend(vec![b'x'; 1 << 20]);
    if connection.send_raw(&head).await.is_ok() {
        connection
            .closed_within(CLOSED_WITHIN)
            .await
            .expect("closed");
    }
    cluster[0].put("/api/keys/a", "1").await.expect_status(201);
}

#[tokio::test]
async fn a_read_may_name_the_version_that_its_client_has() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    let written = node.put("/api/keys/a", "1").await.expect_status(201);
    let tag = written.expect_header("etag").to_owned();
    for route in ["/api/keys/a", "/api/keys/a?format=json", "/a"] {
        let read = async |name: &str, tag: &str| {
            let request = Request::get(route).header(name, tag);
            node.send(&request).await
        };
        let same = read("If-None-Match", &format!("\"0\", W/{tag}")).await;
        assert_eq!((same.status, same.text().as_str()), (304, ""), "{same:?}");
        assert_eq!(same.expect_header("etag"), tag);
        let newer = read("If-None-Match", "\"1\"").await.expect_status(200);
        assert!(!newer.text().is_empty(), "{newer:?}");
        read("If-Match", &tag).await.expect_status(200);
        assert_problem(&read("If-Match", "\"1\"").await, 412, "precondition_failed");
    }
}

#[tokio::test]
async fn a_part_of_a_value_takes_the_place_of_none() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    node.put("/api/keys/a", "0123456789")
        .await
        .expect_status(201);
    for route in ["/api/keys/a", "/a"] {
        let part = Request::put(route, "56789").header("Content-Range", "bytes 5-9/10");
        assert_problem(&node.send(&part).await, 400, "invalid_argument");
    }
    assert_eq!(node.get("/api/keys/a").await.text(), "0123456789");
}

#[tokio::test]
async fn a_route_in_the_singular_is_a_key_with_a_hint() {
    let cluster = Cluster::single().await;
    for (path, meant) in [
        ("/lock/job", "/api/locks?"),
        ("/lease/7", "/api/leases?"),
        ("/transaction", "/api/txn?"),
    ] {
        let written = cluster[0].put(path, "1").await.expect_status(201);
        let hint = written.expect_header("conclave-hint");
        assert!(hint.ends_with(meant), "{path}: {hint}");
    }
}
