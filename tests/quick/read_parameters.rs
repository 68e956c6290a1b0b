//! The level of a read, and parameters that are wrong or unknown.

use conclave_tests::Cluster;
use conclave_tests::http::assert_problem;

#[tokio::test]
async fn an_unknown_level_is_an_error_in_every_dialect() {
    let cluster = Cluster::single().await;
    cluster[0].put("/api/keys/a", "1").await.expect_status(201);
    for word in ["consistant", "", "STALE", "strong", "default,stale"] {
        for route in ["/api/keys/a", "/key/a", "/a", "/api/keys"] {
            let read = cluster[0].get(&format!("{route}?level={word}")).await;
            assert_problem(&read, 400, "invalid_argument");
        }
    }
}

#[tokio::test]
async fn other_bad_read_parameters_are_errors() {
    let cluster = Cluster::single().await;
    cluster[0].put("/api/keys/a", "1").await.expect_status(201);
    for query in [
        "level=stale&max_stale=soon",
        "level=stale&max_stale=-1ms",
        "min_revision=-1",
        "min_revision=abc",
        "min_revision=18446744073709551616",
        "min_revision=1&wait=forever",
        "redirect=perhaps",
        "format=xml",
    ] {
        let read = cluster[0].get(&format!("/api/keys/a?{query}")).await;
        assert_problem(&read, 400, "invalid_argument");
    }
}

/// Native reads of the key `a` or of a listing, each ready for a further parameter.
const READS: [&str; 13] = [
    "/api/keys/a?",
    "/api/keys?key=a&format=json&",
    "/api/keys/a?children=true&",
    "/api/keys/a?history=true&",
    "/api/keys/a?at=2200-01-01T00:00:00Z&",
    "/api/keys?",
    "/api/keys?format=json&contains=a&",
    "/api/keys?at=2200-01-01T00:00:00Z&",
    "/api/history?",
    "/api/usage?",
    "/api/locks?",
    "/api/locks/a?show=true&",
    "/api/leases?",
];

#[tokio::test]
async fn a_read_without_a_level_is_consistent() {
    let cluster = Cluster::single().await;
    cluster[0].put("/api/keys/a", "1").await.expect_status(201);
    for target in READS.into_iter().chain(["/key/a?", "/a?"]) {
        for (query, level) in [("", "consistent"), ("level=default", "default")] {
            let read = cluster[0].get(&format!("{target}{query}")).await;
            let read = read.expect_status(200);
            assert_eq!(read.header("conclave-consistency"), Some(level), "{target}");
        }
    }
}

#[tokio::test]
async fn a_mistyped_parameter_of_a_native_read_is_refused() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    for key in ["/api/keys/a", "/api/multi/keys/a"] {
        node.put(key, "1").await.expect_status(201);
    }
    let multi_master = ["/api/multi/keys?", "/api/multi/keys/a?"];
    for target in READS.into_iter().chain(multi_master) {
        node.get(&format!("{target}_=17")).await.expect_status(200);
        for name in ["rev", "prefx", "levle"] {
            let read = node.get(&format!("{target}_=17&{name}=1")).await;
            assert_problem(&read, 400, "invalid_argument");
            assert!(read.text().contains(&format!("`{name}`")), "{read:?}");
        }
    }
    // These exist, but not for this kind of read.
    for target in [
        "/api/keys?prefix=a&stream=true",
        "/api/keys?prefix=a&history=true",
        "/api/keys?format=raw",
        "/api/keys/a?prefix=b",
    ] {
        assert_problem(&node.get(target).await, 400, "invalid_argument");
    }
    // The projects of the compatibility APIs ignore unknown parameters.
    for target in ["/key/a?other=1", "/a?other=1", "/keys/a?other=1"] {
        node.get(target).await.expect_status(200);
    }
}
