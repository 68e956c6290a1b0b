//! `POST /api/rollback`: previews, conflicts, retries, parts, guards and permissions.

use conclave_tests::api::leases::{HOUR_MS, attach, grant};
use conclave_tests::http::{Response, assert_problem};
use conclave_tests::secured::secret_at;
use conclave_tests::{Cluster, Request, TestNode};
use serde_json::{Value, json};

use super::{client, stored, write};

fn request(body: &Value) -> Request {
    Request::post("/api/rollback", body.to_string())
}

async fn roll_back(node: &TestNode, body: Value) -> Response {
    node.send(&request(&body)).await
}

fn assert_conflict(response: &Response, keys: &[&str]) {
    assert_problem(response, 409, "condition_failed");
    assert_eq!(response.json()["keys"], json!(keys));
}

#[tokio::test]
async fn a_preview_protects_every_change_of_its_plan() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    let to = write(node, "a/1=1 a/2=1 a/3=1 a/old=1~").await;
    write(node, "a/1=2 a/2 a/4=2 a/old").await;
    let rollback = client(node).rollback("a/", to);
    let preview = rollback.preview().await.unwrap();
    assert_eq!(
        json!(preview.summary),
        json!({"added": 2, "changed": 1, "removed": 1, "skipped": 0, "skipped_keys": []})
    );
    assert_eq!(
        (preview.written, &*stored(node).await),
        (false, "a/1=2 a/3=1 a/4=2")
    );
    for change in ["a/1=3", "a/2=3", "a/3=3", "a/4", "a/5=3"] {
        let seen = rollback.preview().await.unwrap().seen;
        write(node, change).await;
        assert_conflict(
            &roll_back(node, json!({"prefix": "a/", "to": to, "seen": seen})).await,
            &[&change[..3]],
        );
    }
    let seen = rollback.preview().await.unwrap().seen.unwrap();
    write(node, "b=1 conclave/x=1").await;
    assert!(rollback.seen(seen).send().await.unwrap().written);
    assert_eq!(
        stored(node).await,
        "a/1=1 a/2=1 a/3=1 a/old=1~ b=1 conclave/x=1"
    );
    for body in [
        json!({"prefix": "", "to": 0}),
        json!({"to": 0}),
        json!({"prefix": "a/"}),
        json!({"prefix": "a/", "to": -1}),
        json!({"prefix": "a/", "to": ""}),
        json!({"prefix": "a/", "to": 0, "dry_run": true}),
        json!({"prefix": "a/", "revision": to}),
        json!({"prefix": "a/", "to": "1h", "parts": true}),
        json!({"revision": 1}),
    ] {
        assert_problem(&roll_back(node, body).await, 400, "invalid_argument");
    }
    roll_back(node, json!({"all": true, "to": 0, "allow_empty": true}))
        .await
        .expect_status(200);
    assert_eq!(stored(node).await, "conclave/x=1");
}

#[tokio::test]
async fn a_rollback_that_would_empty_its_prefix_is_refused() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    let lease = grant(node, HOUR_MS).await;
    attach(node, &lease, &["a/leased"]).await;
    let early = write(node, "conclave/x=1").await;
    let good = write(node, "a/1=1~").await;
    write(node, "a/2=1").await;
    for body in [
        json!({"prefix": "a/", "to": early}),
        json!({"prefix": "a/", "to": "1h"}),
        json!({"prefix": "a/", "to": 0, "parts": true}),
        json!({"all": true, "to": early}),
    ] {
        for path in ["/api/rollback", "/api/rollback?dry_run=true"] {
            let refusal = node.post(path, &body.to_string()).await;
            assert_problem(&refusal, 409, "would_empty_folder");
        }
    }
    let partly = client(node).rollback("a/", good).send().await.unwrap();
    let wholly = client(node).rollback("a/", early).allow_empty();
    let wholly = wholly.send().await.unwrap();
    assert_eq!([partly.summary.removed, wholly.summary.removed], [1, 1]);
}

#[tokio::test]
async fn a_revision_is_taken_back_whole_or_not_at_all() {
    let cluster = Cluster::builder().nodes(1).secured().start().await;
    let node = &cluster[0];
    write(node, "a/old=1 a/ttl=1~").await;
    let moved = json!({"revision": write(node, "hidden=1 a/old a/ttl").await});
    let token = secret_at(&node.http_address())
        .unwrap()
        .token("create app write:a/");
    let refused = node
        .send(&request(&moved).token(&token))
        .await
        .expect_status(403);
    assert!(!refused.text().contains("hidden"), "{refused:?}");
    roll_back(node, moved).await.expect_status(200);
    assert_eq!(stored(node).await, "a/old=1 a/ttl=1~");
    let revision = write(node, "a/1=1 a/2=1 a/3=1 a/old").await;
    write(node, "a/1=2 a/2 a/old=2").await;
    let last = json!({"revision": write(node, "a/old").await});
    assert_conflict(
        &roll_back(node, json!({"revision": revision})).await,
        &["a/1", "a/2", "a/old"],
    );
    node.send(&request(&last).token(&token))
        .await
        .expect_status(200);
    assert_eq!(stored(node).await, "a/1=2 a/3=1 a/old=2 a/ttl=1~");
}

#[tokio::test]
async fn a_retry_gets_its_first_revision_and_undoes_nothing_newer() {
    let cluster = Cluster::builder().nodes(2).start().await;
    let node = &cluster[0];
    for id in ["prefix", "revision", "empty"] {
        let before = write(node, "a/1=1 a/2=1 a/3").await;
        let last = write(node, "a/3=2 a/2 a/1=2").await;
        let body = match id {
            "prefix" => json!({"prefix": "a/", "to": before}),
            "revision" => json!({"revision": last}),
            _ => json!({"prefix": "a/", "to": last}),
        };
        let named = request(&body).header("Idempotency-Key", id);
        let racing = futures::future::join_all((0..6).map(|n| cluster[n % 2].send(&named))).await;
        write(node, "a/1=newer").await;
        let retry = cluster[1].send(&named).await.expect_status(200);
        assert_eq!(retry.expect_header("Conclave-Replayed"), "true");
        assert_eq!(retry.json()["revision"] == last, id == "empty");
        for first in racing {
            for field in ["revision", "written", "keys"] {
                assert_eq!(first.json()[field], retry.json()[field], "{first:?}");
            }
        }
        let other = request(&json!({"prefix": "a/", "to": 0})).header("Idempotency-Key", id);
        assert_problem(&node.send(&other).await, 422, "idempotency_key_reused");
        assert!(stored(node).await.starts_with("a/1=newer"));
    }
}

#[tokio::test]
async fn a_plan_with_large_values_is_written_in_parts() {
    let cluster = Cluster::single().await;
    let (node, client) = (&cluster[0], client(&cluster[0]));
    // Eight of these fill a part.
    let entries = || (0..17_u8).map(|n| (format!("a/{n:02}"), vec![n; 1_000_000]));
    for (key, value) in entries() {
        client.put(&key, value).send().await.unwrap();
    }
    for is_by_revision in [false, true] {
        let deleted = client.delete_prefix("a/").send().await.unwrap().revision;
        let rollback = if is_by_revision {
            client.rollback_revision(deleted)
        } else {
            client.rollback("a/", deleted - 1).seen(deleted)
        };
        let refusal = rollback.clone().send().await.unwrap_err().to_string();
        assert!(
            refusal.contains("17 keys") && refusal.contains("8388608 bytes"),
            "{refusal}"
        );
        assert_eq!(rollback.preview().await.unwrap().parts, 3);
        // The first part's cursor is lost, as in an interrupted run.
        rollback.clone().part(None).send().await.unwrap();
        let mut cursor = None;
        for added in [8, 1, 0] {
            let named = rollback
                .clone()
                .part(cursor)
                .id(&format!("{deleted}-{added}"));
            let part = named.clone().send().await.unwrap();
            let retry = named.clone().send().await.unwrap();
            assert_eq!(
                (retry.revision, retry.more, &retry.next),
                (part.revision, part.more, &part.next)
            );
            let reused = named.part(part.next.clone()).send().await.unwrap_err();
            assert_eq!(reused.code(), Some("idempotency_key_reused"));
            assert_eq!((part.summary.added, part.more), (added, added > 0));
            cursor = part.next;
        }
        for (key, value) in entries() {
            let read = node.get(&format!("/api/keys/{key}")).await;
            assert!(read.expect_status(200).body == value, "{key}");
        }
    }
}

#[tokio::test]
async fn many_keys_end_a_part_too() {
    let cluster = Cluster::single().await;
    let client = client(&cluster[0]);
    let to = write(&cluster[0], "a/kept=1").await;
    let puts = String::from_iter((0..10_001).map(|n| format!("a/{n}=1 ")));
    write(&cluster[0], &puts).await;
    assert_eq!(
        client.rollback("a/", to).send().await.unwrap_err().code(),
        Some("too_large")
    );
    for removed in [10_000, 1, 0] {
        let part = client.rollback("a/", to).part(None).send().await.unwrap();
        assert_eq!(part.summary.removed, removed);
    }
    assert_eq!(stored(&cluster[0]).await, "a/kept=1");
}

#[tokio::test]
async fn every_lock_guards_a_rollback() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    let revision = write(node, "a=1").await;
    let held = format!(
        "l;token={}",
        node.post("/api/locks/l", r#"{"ttl_ms":60000}"#)
            .await
            .json()["token"]
    );
    for (header, listed, status) in [
        ("x;token=1", &*held, 423),
        (&*held, "x;token=1", 423),
        (&*held, &*held, 200),
    ] {
        let guarded = request(&json!({"revision": revision, "locks": [listed]}))
            .header("Conclave-Lock", header);
        node.send(&guarded).await.expect_status(status);
        assert_eq!(stored(node).await.is_empty(), status == 200);
    }
}

#[tokio::test]
async fn a_change_behind_the_cursor_fails_a_rollback_in_parts() {
    let cluster = Cluster::single().await;
    let node = &cluster[0];
    let to = write(node, "a/1=1 a/2=1").await;
    write(node, "a/2=2").await;
    let mut body = json!({"prefix": "a/", "to": to, "parts": true});
    body["cursor"] = roll_back(node, body.clone()).await.json()["next"].clone();
    attach(node, &grant(node, HOUR_MS).await, &["a/0"]).await;
    roll_back(node, body.clone()).await.expect_status(200);
    write(node, "a/1=2").await;
    let clash = roll_back(node, body).await;
    assert_conflict(&clash, &["a/1"]);
    assert_eq!(clash.json()["applied"], "yes");
}

#[tokio::test]
async fn a_token_that_only_reads_is_told_the_missing_permission() {
    let cluster = Cluster::builder().nodes(1).secured().start().await;
    let token = secret_at(&cluster[0].http_address())
        .unwrap()
        .token("create app read:a/");
    for (body, missing) in [
        (json!({"prefix": "a/", "to": 0}), "needs write:a/"),
        (
            json!({"revision": 1}),
            "needs write: for at least one prefix",
        ),
    ] {
        let refused = cluster[0]
            .send(&request(&body).token(&token))
            .await
            .expect_status(403);
        assert!(refused.text().contains(missing), "{refused:?}");
    }
}
