//! Earlier versions: reading them, key history, restoring and compaction.

use std::fs;

use conclave_tests::api::key_history::{history, put, value_at};
use conclave_tests::cluster::RECOVERED_WITHIN;
use conclave_tests::http::assert_problem;
use conclave_tests::tools::run;
use conclave_tests::{Cluster, Request, TestNode, wait_for};

#[tokio::test]
async fn a_value_is_read_as_it_was_and_written_back_as_a_new_revision() {
    let cluster = Cluster::start().await;
    let before = put(&cluster[0], "other", "x").await;
    let first = put(&cluster[0], "k", "one").await;
    let second = put(&cluster[1], "k", "two").await;
    let deleted = cluster[2].delete("/api/keys/k").await.expect_status(200);
    let deleted = deleted.json()["revision"].as_u64().unwrap();
    let third = put(&cluster[1], "k", "three").await;
    for node in cluster.nodes() {
        assert_eq!(value_at(node, "k", before).await, None);
        assert_eq!(value_at(node, "k", first).await.as_deref(), Some("one"));
        assert_eq!(value_at(node, "k", second).await.as_deref(), Some("two"));
        assert_eq!(value_at(node, "k", deleted).await, None);
        assert_eq!(value_at(node, "k", third).await.as_deref(), Some("three"));
        let shown = node
            .get(&format!("/api/keys/k?revision={second}&format=json"))
            .await;
        let shown = shown.expect_status(200).json();
        assert_eq!(
            (&shown["value"], &shown["version"]),
            (&"two".into(), &2.into())
        );
    }
    let all = history(&cluster[2], "k").await;
    let found: Vec<_> = all["versions"]
        .as_array()
        .unwrap()
        .iter()
        .map(|v| {
            (
                v["revision"].as_u64().unwrap(),
                v["change"].as_str().unwrap(),
            )
        })
        .collect();
    let wanted = [
        (third, "put"),
        (deleted, "delete"),
        (second, "put"),
        (first, "put"),
    ];
    assert_eq!(found, wanted);
    assert_eq!(all["complete"], true, "{all}");
    let page = cluster[0]
        .get("/api/keys/k?history=true&limit=1")
        .await
        .json();
    assert_eq!(
        (&page["more"], page["versions"].as_array().unwrap().len()),
        (&true.into(), 1)
    );
    let next = cluster[0]
        .get(&format!("/api/keys/k?history=true&before={third}&limit=1"))
        .await
        .json();
    assert_eq!(next["versions"][0]["revision"], deleted, "{next}");

    // A restore creates a new revision and honours preconditions.
    let stale = Request::post(&format!("/api/keys/k?restore={first}&cas={second}"), "");
    assert_problem(&cluster[1].send(&stale).await, 412, "precondition_failed");
    let restore = Request::post(&format!("/api/keys/k?restore={first}&cas={third}"), "");
    let restored = cluster[1].send(&restore).await.expect_status(200).json();
    assert!(restored["revision"].as_u64() > Some(third), "{restored}");
    assert_eq!(cluster[2].get("/api/keys/k?consistent").await.text(), "one");
    let gone = Request::post(&format!("/api/keys/k?restore={deleted}"), "");
    assert_problem(&cluster[0].send(&gone).await, 404, "key_not_found");
}

#[tokio::test]
async fn a_value_is_read_as_it_was_at_a_time() {
    let cluster = Cluster::start().await;
    put(&cluster[0], "k", "one").await;
    let after_one = wall_time(&cluster[0], "k").await;
    // The next write must be at a later millisecond.
    wait_for(
        "the clock to advance",
        std::time::Duration::from_secs(5),
        async || {
            let now = cluster[0].status_number("now_ms").await;
            (now > after_one + 20).then_some(()).ok_or(now.to_string())
        },
    )
    .await;
    put(&cluster[0], "k", "two").await;
    let after_two = wall_time(&cluster[0], "k").await;
    for node in cluster.nodes() {
        let at = async |ms: u64| {
            let answer = node
                .get(&format!("/api/keys/k?at={}&consistent", rfc3339(ms)))
                .await;
            (answer.status == 200).then(|| answer.text())
        };
        assert_eq!(at(after_one - 5_000).await, None);
        assert_eq!(at(after_one).await.as_deref(), Some("one"));
        assert_eq!(at(after_two - 1).await.as_deref(), Some("one"));
        assert_eq!(at(after_two).await.as_deref(), Some("two"));
        assert_eq!(at(after_two + 3_600_000).await.as_deref(), Some("two"));
    }
}

#[tokio::test]
async fn a_value_is_read_as_it_was_at_an_age() {
    let cluster = Cluster::single().await;
    let (node, address) = (&cluster[0], cluster[0].http_address());
    put(node, "k", "one").await;
    // The cluster's first entry is younger than an hour.
    for (age, value) in [("0s", "one"), ("1h", "absent")] {
        let words = ["get", "k", "--at", age, "--or", "absent", "-a", &address];
        assert_eq!(run(cluster.folder(), &words, 0).await.stdout, value);
    }
    let listing = node.get("/api/keys?at=0s").await.expect_status(200);
    assert_eq!(listing.json()["keys"][0]["value"], "one");
    let words = ["get", "k", "--at", "soon", "-a", &address];
    let refused = run(cluster.folder(), &words, 64).await;
    assert!(refused.stderr.contains("an age such as"), "{refused:?}");
}

async fn wall_time(node: &TestNode, key: &str) -> u64 {
    history(node, key).await["versions"][0]["wall_time_ms"]
        .as_u64()
        .expect("a number")
}

/// Formats Unix milliseconds as RFC 3339.
fn rfc3339(ms: u64) -> String {
    let time = jiff::Timestamp::from_millisecond(ms.try_into().expect("a time"));
    time.expect("a time").to_string()
}

#[tokio::test]
async fn history_survives_a_restart_and_a_kill() {
    let mut cluster = Cluster::single().await;
    let mut revisions = Vec::new();
    for i in 0..50 {
        revisions.push(put(&cluster[0], "k", &i.to_string()).await);
    }
    cluster[0].kill();
    cluster[0].start().await;
    revisions.push(put(&cluster[0], "k", "50").await);
    assert!(cluster[0].stop().await.success());
    cluster[0].start().await;
    for (i, revision) in revisions.iter().enumerate() {
        assert_eq!(
            value_at(&cluster[0], "k", *revision).await,
            Some(i.to_string())
        );
    }
    let all = history(&cluster[0], "k").await;
    assert_eq!(all["versions"].as_array().unwrap().len(), 51);
}

#[tokio::test]
async fn a_damaged_history_is_set_aside_and_the_node_serves() {
    let mut cluster = Cluster::single().await;
    for i in 0..200 {
        put(&cluster[0], "k", &format!("{i}{}", "x".repeat(2_000))).await;
    }
    let snapshot = cluster[0].post("/api/cluster/snapshot", "").await;
    snapshot.expect_status(200);
    assert!(cluster[0].stop().await.success());
    let folder = cluster[0].data_dir().join("history");
    let db = folder.join("db");
    let length = fs::metadata(&db).unwrap().len();
    let mut bytes = fs::read(&db).unwrap();
    for at in (0..bytes.len()).step_by(97) {
        bytes[at] ^= 0x5a;
    }
    fs::write(&db, &bytes).unwrap();
    assert!(length > 0);
    cluster[0].start().await;
    let node = &cluster[0];
    let log = node.stderr();
    let lines: Vec<_> = log
        .lines()
        .filter(|line| line.contains("history cannot be used and was moved to"))
        .collect();
    assert_eq!(lines.len(), 1, "{log}");
    let value = node.get("/api/keys/k?consistent").await.text();
    assert!(value.starts_with("199x"), "the newest value was lost");
    let revision = put(node, "k", "after").await;
    assert_eq!(
        value_at(node, "k", revision).await.as_deref(),
        Some("after")
    );
    let oldest = node.status_number("oldest_revision").await;
    let all = history(node, "k").await;
    let kept = all["versions"].as_array().unwrap();
    assert!(
        kept.iter()
            .all(|v| v["revision"].as_u64().unwrap() >= oldest),
        "{oldest}"
    );
    // Restart again: the new state must persist too.
    assert!(cluster[0].stop().await.success());
    cluster[0].start().await;
    assert_eq!(
        value_at(&cluster[0], "k", revision).await.as_deref(),
        Some("after")
    );
}

#[tokio::test]
async fn the_command_offers_the_value_that_the_oldest_kept_change_replaced() {
    let cluster = Cluster::builder()
        .nodes(1)
        .args(&["-history-revisions", "20"])
        .start()
        .await;
    let node = &cluster[0];
    put(node, "changed", "good").await;
    put(node, "deleted", "good").await;
    let last = put(node, "quiet", "good").await;
    wait_for("a trimmed history", RECOVERED_WITHIN, async || {
        // Whole pages are trimmed, and this value fills one.
        put(node, "filler", &"x".repeat(20_000)).await;
        let read = node.get(&format!("/api/keys/quiet?revision={last}")).await;
        (read.status == 410)
            .then_some(())
            .ok_or(read.status.to_string())
    })
    .await;
    let changed = put(node, "changed", "wrong").await;
    let deleted = node.delete("/api/keys/deleted").await;
    let deleted = deleted.expect_number("conclave-revision");
    put(node, "created", "new").await;

    let address = format!("--addr={}", node.http_address());
    let conclave = async |words: &str| {
        let mut args: Vec<&str> = words.split(' ').collect();
        args.push(&address);
        run(cluster.folder(), &args, 0).await
    };
    for (key, change) in [("changed", changed), ("deleted", deleted)] {
        let get = format!("get KEY --revision {}", change - 1);
        let undo = format!("undo KEY --to {}", change - 1);
        for format in ["", " --json"] {
            let listed = conclave(&format!("history {key}{format}")).await;
            assert_eq!(listed.stdout.lines().count(), 1, "{listed:?}");
            for offer in [&get, &undo] {
                let offer = format!("`conclave {offer}`");
                assert!(listed.stderr.contains(&offer), "{listed:?}");
            }
        }
        assert_eq!(conclave(&get.replace("KEY", key)).await.stdout, "good");
        conclave(&undo.replace("KEY", key)).await;
        assert_eq!(conclave(&format!("get {key}")).await.stdout, "good");
    }
    for key in ["created", "quiet"] {
        let said = conclave(&format!("history {key}")).await.stderr;
        assert_eq!(said, "conclave: earlier versions are no longer kept\n");
    }
}

#[tokio::test]
async fn the_last_change_of_a_key_is_undone_after_other_keys_have_trimmed_it() {
    let builder = Cluster::builder().args(&["-history-revisions", "20"]);
    let mut cluster = builder.nodes(1).start().await;
    let node = &cluster[0];
    for key in ["changed", "deleted", "leased?ttl=1h"] {
        put(node, key, "good").await;
    }
    let changed = put(node, "changed", "wrong").await;
    node.delete("/api/keys/deleted").await.expect_status(200);
    let last = put(node, "leased?ttl=1h", "wrong").await;
    wait_for("a trimmed history", RECOVERED_WITHIN, async || {
        put(node, "filler", &"x".repeat(20_000)).await;
        let read = node.get(&format!("/api/keys/leased?revision={last}")).await;
        (read.status == 410)
            .then_some(())
            .ok_or(read.status.to_string())
    })
    .await;
    cluster[0].kill();
    cluster[0].start().await;

    let node = &cluster[0];
    let listed = history(node, "changed").await;
    assert_eq!(listed["versions"].as_array().unwrap().len(), 1, "{listed}");
    assert_eq!(listed["versions"][0]["record"]["value"], "wrong");
    assert_eq!(listed["complete"], false);
    assert_eq!(value_at(node, "changed", changed).await.unwrap(), "wrong");
    assert_eq!(
        value_at(node, "changed", changed - 1).await.unwrap(),
        "good"
    );
    for gone in [
        format!("/api/keys/changed?revision={}", changed - 2),
        format!("/api/keys?revision={changed}"),
        format!("/api/events?since={changed}"),
    ] {
        assert_problem(&node.get(&gone).await, 410, "revision_gone");
    }
    let address = format!("--addr={}", node.http_address());
    for key in ["changed", "deleted"] {
        // The repetition finds the same change, and is replayed.
        for _ in 0..2 {
            let id = format!("--id=undo-of-{key}-0123456789");
            run(cluster.folder(), &["undo", key, &id, &address], 0).await;
        }
        assert_eq!(node.get(&format!("/api/keys/{key}")).await.text(), "good");
    }
    run(cluster.folder(), &["undo", "leased", &address], 1).await;
}

#[tokio::test]
async fn bad_moments_are_refused() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    put(node, "k", "v").await;
    for query in [
        "revision=x",
        "revision=-1",
        "at=yesterday",
        "at=2026-13-01T00:00:00Z",
        "revision=1&at=2026-01-01T00:00:00Z",
        "revision=1&children=true",
        "history=true&limit=0",
        "history=true&limit=1001",
        "history=true&before=x",
    ] {
        let answer = node.get(&format!("/api/keys/k?{query}")).await;
        assert_problem(&answer, 400, "invalid_argument");
    }
    let ahead = node.get("/api/keys/k?revision=999999&wait=10ms").await;
    assert_problem(&ahead, 503, "not_caught_up");
    let never = node.get("/api/keys/never?history=true").await;
    assert_problem(&never, 404, "key_not_found");
    let restore = Request::post("/api/keys/k?restore=x", "");
    assert_problem(&node.send(&restore).await, 400, "invalid_argument");
}
