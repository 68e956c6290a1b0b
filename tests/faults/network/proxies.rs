//! A cluster behind real nginx and `HAProxy`, configured as in `docs/proxies.md`. A test is
//! reported as skipped if its proxy is not installed.

use std::fs;
use std::path::Path;

use conclave_tests::cluster::RECOVERED_WITHIN as SOON;
use conclave_tests::http::encodings::{gzip, read_all};
use conclave_tests::report::skipped;
use conclave_tests::sse::EventStream;
use conclave_tests::{Client, Cluster, Ports, Request, Response, wait_for};
use flate2::read::GzDecoder;
use tokio::process::Command;

const KEY: &str = "/api/keys/a";

#[tokio::test]
async fn everything_works_through_nginx() {
    through("nginx", &["-p", ".", "-e", "stderr", "-c"], |site| {
        // Test the harder case: by default, nginx replaces the client's `Host` header.
        let site = site.replace("proxy_set_header Host $http_host;", "");
        let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|kind| format!("{kind}_temp_path tmp;"));
        let paths = paths.concat();
        format!("daemon off; master_process off; pid pid; events {{}} http {{ access_log off; {paths} {site} }}")
    })
    .await;
}

#[tokio::test]
async fn everything_works_through_haproxy() {
    // Without `fall 1` a node whose check fails would stay in use for most of this test.
    through("haproxy", &["-db", "-q", "-n", "100", "-f"], |site| {
        site.replace(" check", " check inter 100 fall 1") + "    timeout check 10s\n"
    })
    .await;
}

async fn through(name: &str, args: &[&str], configure: fn(&str) -> String) {
    let program = Path::new("/usr/sbin").join(name);
    if !program.exists() {
        return skipped(&format!("{name} is not installed"));
    }
    let cluster = Cluster::start().await;
    let port = Ports::reserve().http;
    let mut blocks = include_str!("../../../docs/proxies.md").split("```");
    let site = blocks
        .find_map(|block| block.strip_prefix(name))
        .expect("a configuration");
    let mut site = site
        .replace(":1100", ":node")
        .replace(":8080", &format!(":{port}"));
    for node in cluster.nodes() {
        site = site.replace(
            &format!(":{}", node.name()),
            &format!(":{}", node.ports().http),
        );
    }
    let file = cluster.folder().join("proxy.conf");
    fs::write(&file, configure(&site)).expect("a written file");
    let mut command = Command::new(program);
    command.args(args).arg(file).current_dir(cluster.folder());
    let _proxy = command.kill_on_drop(true).spawn().expect("a proxy");
    let proxy = format!("127.0.0.1:{port}");
    wait_for(name, SOON, async || {
        match Client::new(&proxy).send(&Request::get("/readyz")).await {
            Ok(ready) if ready.status == 200 => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    hold_a_lock(&proxy).await;
    write_read_and_watch(&proxy).await;
    let from_outside = Request::get(KEY).header("X-Forwarded-For", "203.0.113.7");
    send(&proxy, from_outside, 403).await;
}

async fn send(proxy: &str, request: Request, status: u16) -> Response {
    let response = Client::new(proxy).send(&request).await;
    response.expect("an answer").expect_status(status)
}

async fn write_read_and_watch(proxy: &str) {
    let watch = Request::get("/api/events?types=put").header("Accept-Encoding", "gzip");
    let mut events = EventStream::expect_open(proxy, &watch).await;
    events.expect("hello", SOON).await;
    let value = "compressible ".repeat(500);
    send(
        proxy,
        Request::put(KEY, gzip(value.as_bytes())).header("Content-Encoding", "gzip"),
        201,
    )
    .await;
    events
        .expect_until("the put", SOON, |event| event.data.contains(&value))
        .await;

    let read = send(
        proxy,
        Request::get(KEY).header("Accept-Encoding", "gzip"),
        200,
    )
    .await;
    assert_eq!(read_all(GzDecoder::new(&read.body[..])), value.as_bytes());
    let tag = read.expect_header("etag");
    assert!(tag.starts_with("W/"), "{tag}");
    send(proxy, Request::get(KEY).header("If-None-Match", tag), 304).await;
    let save = Request::put(KEY, "new")
        .header("If-Match", tag)
        .header("Origin", &format!("http://{proxy}"))
        .header("Sec-Fetch-Site", "same-origin");
    send(proxy, save.clone(), 200).await;
    send(proxy, save, 412).await;
}

async fn hold_a_lock(proxy: &str) {
    const LOCK: &str = "/api/locks/a";
    let mut holder = EventStream::expect_open(proxy, &Request::get(LOCK)).await;
    holder.expect("granted", SOON).await;
    send(proxy, Request::post(LOCK, ""), 423).await;
    let mut waiter = EventStream::expect_open(proxy, &Request::get(LOCK)).await;
    drop(holder);
    waiter
        .expect_until("the grant", SOON, |event| event.name == "granted")
        .await;
}
