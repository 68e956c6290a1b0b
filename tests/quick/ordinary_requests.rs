//! Requests as tools, proxies and Windows really send them: each works, or its error says what to
//! change.

use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::http::encodings::{gzip, read_all, utf16};
use conclave_tests::http::{ClientSocket, assert_problem};
use conclave_tests::{Client, Cluster, Request, Response, TestNode, wait_for};
use flate2::Compression;
use flate2::read::{DeflateEncoder, ZlibEncoder};

const KEY: &str = "/api/keys/a";
const VALUE_ROUTES: [&str; 3] = [KEY, "/api/multi/keys/a", "/a"];
const HELLO: &[u8] = b"hello hello hello hello";
const HELLO_BROTLI: &[u8] =
    b"\x1f\x16\x00\xf8\x8d\x94\x6e\xde\x44\x55\x86\x96\x6c\x20\x6f\x21\x4f\x1c\xe0\x38";

/// Writes a value and reads it back.
async fn stored(node: &TestNode, write: &Request) -> Response {
    let written = node.send(write).await;
    assert!(written.status < 300, "{write:?}: {written:?}");
    let path = write.target.split('?').next().expect("a path");
    node.get(path).await
}

async fn raw(node: &TestNode, request: &str) -> Response {
    let mut connection = ClientSocket::open(&node.http_address())
        .await
        .expect("a connection");
    connection
        .send_raw(request.as_bytes())
        .await
        .expect("an open connection");
    connection.read_response("GET").await.expect("an answer")
}

#[track_caller]
fn assert_refused(response: &Response, status: u16, advice: &str) {
    assert!(
        response.status == status && response.text().contains(advice),
        "{response:?}"
    );
}

fn multipart(target: &str, fields: &[(&str, &str)]) -> Request {
    let part = |(head, text): &(&str, &str)| {
        format!("--B\r\nContent-Disposition: form-data; name={head}\r\n\r\n{text}\r\n")
    };
    let body = fields.iter().map(part).collect::<String>() + "--B--\r\n";
    Request::put(target, body).header("Content-Type", "multipart/form-data; boundary=\"B\"")
}

#[tokio::test]
async fn a_multipart_form_stores_its_field_value() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    for route in VALUE_ROUTES {
        let plain = multipart(route, &[("\"value\"", "a+b\r\n")]);
        assert_eq!(stored(node, &plain).await.text(), "a+b\r\n");
        let file = multipart(
            route,
            &[("value; filename=a.csv\r\nContent-Type: text/csv", "1,2")],
        );
        assert_eq!(
            stored(node, &file).await.header("content-type"),
            Some("text/csv")
        );
        let other = multipart(route, &[("file", "1")]);
        assert_eq!(stored(node, &other).await.body, other.body);
        let extra = multipart(route, &[("value", "1"), ("colour", "red")]);
        assert_refused(&node.send(&extra).await, 400, "colour");
        let truncated = plain.clone().body(&plain.body[..plain.body.len() - 9]);
        assert_refused(&node.send(&truncated).await, 400, "multipart");
    }
    let with_ttl = multipart(KEY, &[("ttl", "1h"), ("value", "1")]);
    assert!(
        stored(node, &with_ttl)
            .await
            .expect_number("conclave-ttl-ms")
            > 3_000_000
    );
}

#[tokio::test]
async fn compressed_bodies_are_decoded_within_the_limits() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    let put = |route, encoding, body: &[u8]| {
        Request::put(route, body).header("Content-Encoding", encoding)
    };
    for (encoding, body) in [
        ("GZIP", gzip(HELLO)),
        (
            "deflate",
            read_all(ZlibEncoder::new(HELLO, Compression::fast())),
        ),
        (
            "deflate",
            read_all(DeflateEncoder::new(HELLO, Compression::fast())),
        ),
        ("br", HELLO_BROTLI.to_vec()),
        ("br, gzip", gzip(HELLO_BROTLI)),
    ] {
        for route in VALUE_ROUTES {
            assert_eq!(stored(node, &put(route, encoding, &body)).await.body, HELLO);
        }
        for damaged in [&body[..body.len() - 2], &[&body, HELLO].concat()] {
            let refused = node.send(&put(KEY, encoding, damaged)).await;
            assert_eq!(refused.status, 400, "{encoding} {damaged:?}");
        }
    }
    for ignored in ["identity", "UTF-8", "windows-1252"] {
        assert_eq!(stored(node, &put(KEY, ignored, b"x")).await.text(), "x");
    }
    for bytes in [(1 << 20) + 1, 9 << 20] {
        assert_problem(
            &node.send(&put(KEY, "gzip", &gzip(&vec![0; bytes]))).await,
            413,
            "too_large",
        );
    }
    assert_refused(
        &node.send(&put(KEY, "zstd", b"y")).await,
        415,
        "gzip, deflate, br",
    );
    let transfer =
        "PUT /a HTTP/1.1\r\nHost: n\r\nTransfer-Encoding: gzip, chunked\r\n\r\n1\r\ny\r\n0\r\n\r\n";
    assert_refused(&raw(node, transfer).await, 501, "chunked");
    assert_eq!(node.get(KEY).await.text(), "x");
    let json = Request::post("/key", gzip(br#"{"a":"1"}"#)).header("Content-Encoding", "gzip");
    node.send(&json).await.expect_status(200);
}

#[tokio::test]
async fn a_body_that_ends_in_a_line_end_is_no_form() {
    let cluster = Cluster::single().await;
    for (body, value) in [
        ("value=3\nb=4\n", None),
        ("value=a&b=c\r\n", None),
        ("value=a\nb", Some("a\nb")),
        ("value=a%0A", Some("a\n")),
    ] {
        let form =
            Request::put(KEY, body).header("Content-Type", "application/x-www-form-urlencoded");
        assert_eq!(
            stored(&cluster[0], &form).await.text(),
            value.unwrap_or(body)
        );
    }
}

#[tokio::test]
async fn the_revision_in_a_changed_entity_tag_counts() {
    let cluster = Cluster::start().await;
    let node = &cluster[cluster.followers().await[0]];
    let forms = [
        "W/\"#\"",
        "\"#-gzip\"",
        "#-br",
        "W/#",
        "\"1\", \"#\"",
        "W/\"#-gzip\",1",
    ];
    for (number, form) in forms.into_iter().enumerate() {
        let tag = form.replace(
            '#',
            &node.put(KEY, "old").await.json()["revision"].to_string(),
        );
        for route in [KEY, "/key/a", "/a"] {
            node.send(&Request::get(route).header("If-None-Match", &tag))
                .await
                .expect_status(304);
        }
        let unless = Request::put(KEY, "other").header("If-None-Match", &tag);
        node.send(&unless).await.expect_status(412);
        let write = Request::put(KEY, "new").header("If-Match", &tag);
        let once = write
            .clone()
            .header("Idempotency-Key", &format!("tag-{number}"));
        node.send(&once).await.expect_status(200);
        let repeated = node.send(&once).await.expect_status(200);
        assert_eq!(repeated.header("conclave-replayed"), Some("true"));
        for outdated in [
            Request::put(KEY, "x"),
            Request::put("/a", "x"),
            Request::delete(KEY),
            Request::delete("/key/a"),
        ] {
            let refused = node.send(&outdated.header("If-Match", &tag)).await;
            assert_eq!(refused.expect_status(412).json()["current"]["value"], "new");
        }
        node.send(&unless).await.expect_status(200);
    }
}

#[tokio::test]
async fn options_is_a_health_check() {
    let mut cluster = Cluster::builder().nodes(2).start().await;
    for target in ["/", "/livez", "/readyz?level=stale", "*"] {
        let mut connection = ClientSocket::open(&cluster[0].http_address())
            .await
            .unwrap();
        let request = format!("OPTIONS {target} HTTP/1.0\r\n\r\n");
        connection.send_raw(request.as_bytes()).await.unwrap();
        let answer =
            String::from_utf8(connection.closed_within(RECOVERED_WITHIN).await.unwrap()).unwrap();
        assert!(
            answer.starts_with("HTTP/1.0 204") && answer.contains("allow: GET"),
            "{answer}"
        );
    }
    cluster[1].kill();
    wait_for("a failed probe", RECOVERED_WITHIN, async || {
        match cluster[0]
            .send(&Request::new("OPTIONS", "/readyz"))
            .await
            .status
        {
            503 => Ok(()),
            other => Err(other.to_string()),
        }
    })
    .await;
}

#[tokio::test]
async fn browsers_write_through_proxies_and_not_under_foreign_names() {
    let cluster = Cluster::builder()
        .nodes(1)
        .args(&["-hosts", "KV.example,*.test"])
        .start()
        .await;
    let node = &cluster[0];
    let proxied = Request::put(KEY, "1").header("Origin", "https://kv.example");
    assert_refused(&node.send(&proxied).await, 403, "proxy_set_header Host");
    node.send(&proxied.clone().header("Sec-Fetch-Site", "same-site"))
        .await
        .expect_status(403);
    node.send(&proxied.header("Sec-Fetch-Site", "same-origin"))
        .await
        .expect_status(201);
    let get = async |host: &str, agent| {
        let host = host.replace('#', &node.ports().http.to_string());
        raw(
            node,
            &format!("GET {KEY} HTTP/1.1\r\nHost: {host}\r\nUser-Agent: {agent}\r\n\r\n"),
        )
        .await
    };
    for host in [
        "evil.example:#",
        "localhost.evil.example.:#",
        "a.latest:#",
        "proxy.example",
        "proxy.example:8080",
        "a.local.example:#",
        "a.nothome.arpa:#",
    ] {
        assert_refused(&get(host, "Mozilla/5.0").await, 421, "-hosts");
        get(host, "curl/8").await.expect_status(200);
    }
    for host in [
        "kv.example:#",
        "a.test:#",
        "a.localhost:#",
        "[::1]:#",
        "127.0.0.1:#",
        "node0:#",
        "kv.example",
        "localhost:8080",
        "Box.local.:#",
        "host.docker.internal:8080",
        "nas.home.arpa",
    ] {
        get(host, "Mozilla/5.0").await.expect_status(200);
    }
}

/// Reads a path with a `Host` header that has `name` and the node's port.
async fn status_under(node: &TestNode, name: &str, path: &str, headers: &str) -> u16 {
    let port = node.ports().http;
    let request = format!("GET {path} HTTP/1.1\r\nHost: {name}:{port}\r\n{headers}\r\n\r\n");
    raw(node, &request).await.status
}

#[tokio::test]
async fn programs_that_resemble_browsers_may_use_any_name() {
    let cluster = Cluster::single().await;
    let under_alias =
        async |path, headers| status_under(&cluster[0], "kv.example", path, headers).await;
    let powershell = "User-Agent: Mozilla/5.0 (Windows NT; en-US) WindowsPowerShell/5.1";
    let node_js = "User-Agent: node\r\nAccept-Language: *\r\nSec-Fetch-Mode: cors";
    for program in [powershell, node_js] {
        assert_eq!(under_alias("/api/status", program).await, 200, "{program}");
    }
    for page in [
        "User-Agent: Mozilla/5.0 PowerShell/7\r\nAccept-Language: en",
        "User-Agent: node\r\nAccept-Language: *",
        "Sec-Fetch-Mode: cors\r\nSec-Fetch-Site: same-origin",
    ] {
        assert_eq!(under_alias("/api/status", page).await, 421, "{page}");
        assert_eq!(under_alias("/livez", page).await, 200, "{page}");
    }
}

#[tokio::test]
async fn json_from_windows_is_read_or_explained() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    let savers: [fn(&str) -> Vec<u8>; 4] = [
        |json| format!("\u{feff}{json}\r\n").into(),
        |json| format!("'{json}'").into(),
        |json| utf16(&format!("\u{feff}{json}"), u16::to_le_bytes),
        |json| utf16(&format!("\u{feff}{json}"), u16::to_be_bytes),
    ];
    for (number, save) in savers.into_iter().enumerate() {
        let json = format!(r#"{{"owner":"é🗝{number}"}}"#);
        for route in ["/key", "/keys/a", &format!("/api/locks/{number}")] {
            node.send(&Request::post(route, save(&json)))
                .await
                .expect_status(200);
        }
        assert_eq!(node.get("/key/owner").await.text(), json);
        assert!(node.get("/keys/a").await.text().contains(&json));
    }
    let unmarked = Request::post("/key", utf16(r#"{"a":"b"}"#, u16::to_le_bytes));
    assert_refused(
        &node.send(&unmarked).await,
        400,
        "without a byte order mark",
    );
    for route in [
        "/key",
        "/keys/a",
        "/join",
        "/cluster/join",
        "/api/txn",
        "/api/locks/a",
        "/api/locks/a/renew",
        "/api/cluster/members",
        "/api/cluster/transfer",
    ] {
        for body in ["'{a:", "'{a:b}'", "{a: b}"] {
            let advice = format!("begins with `{body}`. JSON needs double quotes");
            assert_refused(&node.post(route, body).await, 400, &advice);
        }
    }
}

#[tokio::test]
async fn durations_are_the_same_in_queries_and_headers() {
    let cluster = Cluster::single().await;
    for ttl in ["1h30m", "1.5h", "5400"] {
        for write in [
            Request::put(&format!("{KEY}?ttl={ttl}"), "1"),
            Request::put(KEY, "1").header("ttl", ttl),
        ] {
            let left = stored(&cluster[0], &write)
                .await
                .expect_number("conclave-ttl-ms");
            assert!((5_300_000..=5_400_000).contains(&left), "{ttl}: {left}");
        }
    }
    assert_refused(&cluster[0].put("/a?ttl=1M", "1").await, 400, "1h30m");
}

#[tokio::test]
async fn routes_ignore_extra_slashes_and_keys_keep_theirs() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    for target in ["//api/status", "/api/status/", "///api/status/?a=b"] {
        assert_eq!(node.get(target).await.json()["node"], "node0");
    }
    for key in ["a//b", "a/", "a"] {
        let written = node.put(&format!("//api/keys/{key}"), key).await;
        assert_eq!(written.expect_status(201).json()["key"], key);
        assert_eq!(node.get(&format!("/{key}")).await.text(), key);
    }
    node.post("/key/", r#"{"b":"1"}"#).await.expect_status(200);
    node.put("/api/keys//a", "1").await.expect_status(400);
}

#[tokio::test]
async fn the_raft_port_names_the_http_port() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    for request in [
        Request::get("/api/status"),
        Request::put(KEY, vec![0; 300_000]),
    ] {
        let answer = Client::new(node.raft_address())
            .send(&request.header("User-Agent", "curl/8"))
            .await;
        assert_refused(&answer.expect("an answer"), 421, &node.http_address());
    }
    wait_for("one log line", RECOVERED_WITHIN, async || {
        match node
            .stderr()
            .matches("HTTP request to the Raft port")
            .count()
        {
            1 => Ok(()),
            _ => Err(node.log_tail()),
        }
    })
    .await;
    // A joining node treats an address that sends no HTTP response as a Raft address. So the Raft
    // port must close a join request's connection without responding.
    let join = Request::post("/api/cluster/members", "{}");
    assert!(Client::new(node.raft_address()).send(&join).await.is_err());
}

#[tokio::test]
async fn a_misspelt_route_is_a_key_with_a_hint() {
    let cluster = Cluster::single().await;
    for (key, has_hint) in [
        ("apii/keys/x", true),
        ("API/keys/x", true),
        ("v2/keys/x", true),
        ("kye/x", true),
        ("users/x", false),
    ] {
        let written = cluster[0]
            .put(&format!("/{key}"), "1")
            .await
            .expect_status(201);
        assert_eq!(written.header("conclave-hint").is_some(), has_hint, "{key}");
        cluster[0]
            .get(&format!("/api/keys/{key}"))
            .await
            .expect_status(200);
    }
}

#[tokio::test]
async fn a_guessed_path_names_the_route_that_works() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    for (path, meant) in [("/health", "/readyz?"), ("/Locks/job", "/api/locks?")] {
        let answer = node.get(path).await;
        let hint = answer.expect_header("conclave-hint");
        assert!(hint.ends_with(meant), "{path}: {hint}");
    }
    for (path, advice) in [
        ("/api/locks/jobs/leader", "%2F"),
        ("/api/locks/jobs/leader/renew", "%2F"),
        ("/healthz", "/readyz"),
    ] {
        let answer = node.post(path, "{}").await;
        assert_problem(&answer, 404, "route_not_found");
        assert!(answer.text().contains(advice), "{answer:?}");
    }
}
