//! Locks with several holders, in the client crate and the commands.

use std::time::Duration;

use conclave_client::{Conclave, Held};
use conclave_tests::api::locks::waiting;
use conclave_tests::{Cluster, wait_for};
use tokio::time::timeout;

use super::{SOON, cells, command};

async fn hold(client: &Conclave, owner: &str, limit: u16) -> Held {
    let request = client.lock("l").owner(owner).limit(limit);
    let granted = request.wait(Duration::ZERO).acquire().await;
    granted.expect("room for a holder")
}

#[tokio::test]
async fn the_commands_show_every_holder_and_break_only_the_named_one() {
    let cluster = Cluster::single().await;
    let client = Conclave::new(&cluster[0].http_address()).unwrap();
    let first = hold(&client, "first", 3).await;
    let second = hold(&client, "second", 3).await;
    for (flags, status) in [
        ("--limit 3", 0),
        ("--shared", 0),
        ("--limit 2", 75),
        ("--ttl 15s", 75),
        ("--limit 0", 64),
        ("--limit 1001", 64),
        ("--limit 3 --shared", 64),
    ] {
        let exit = command(
            &cluster,
            &format!("lock l --wait 0 {flags} -- true"),
            status,
        )
        .await;
        assert_eq!(
            exit.stderr.contains("has 2 holders; `first`"),
            status == 75,
            "{exit:?}"
        );
    }
    let listing = command(&cluster, "locks", 0).await;
    let rows = Vec::from_iter(
        cells(&listing)
            .iter()
            .map(|it| (it[0].parse(), it[1], it[5])),
    );
    let expected = [
        (Ok(first.token()), "first", "l"),
        (Ok(second.token()), "second", "l"),
    ];
    assert_eq!(rows, expected);

    assert!(
        command(&cluster, "unlock l", 1)
            .await
            .stderr
            .contains("--if-token")
    );
    let line = format!("unlock l --if-token {}", second.token());
    command(&cluster, &line, 0).await;
    first.put("a", "1").send().await.unwrap();
    second.put("a", "2").send().await.unwrap_err();
    command(&cluster, "unlock l", 0).await;
    assert_eq!(command(&cluster, "get a", 0).await.stdout, "1");
}

#[tokio::test]
async fn a_writer_waits_for_the_readers_and_no_reader_passes_it() {
    let cluster = Cluster::single().await;
    let client = Conclave::new(&cluster[0].http_address()).unwrap();
    let read = || client.lock("l").shared().wait(Duration::ZERO).acquire();
    let readers = [read().await.unwrap(), read().await.unwrap()];
    let writer = tokio::spawn(client.lock("l").owner("writer").acquire());
    wait_for("a queued writer", SOON, async || {
        let lock = cluster[0].get("/api/locks/l?show=true").await.json();
        (lock["next"][0]["limit"] == 1)
            .then_some(())
            .ok_or(lock.to_string())
    })
    .await;
    assert_eq!(read().await.unwrap_err().code(), Some("lock_held"));
    for (flags, text) in [("--shared", "`writer` waits"), ("--limit 2", "2 holders")] {
        let exit = command(&cluster, &format!("lock l {flags} --wait 0 -- true"), 75).await;
        assert!(exit.stderr.contains(text), "{exit:?}");
    }
    let newest = readers[1].token();
    for reader in readers {
        reader.put("a", "read").send().await.unwrap();
        reader.release().await.unwrap();
    }
    let writer = timeout(SOON, writer).await.unwrap().unwrap().unwrap();
    assert!(writer.token() > newest);
}

#[tokio::test]
async fn a_younger_holder_renews_its_own_grant() {
    let cluster = Cluster::single().await;
    let client = Conclave::new(&cluster[0].http_address()).unwrap();
    let _oldest = hold(&client, "oldest", 2).await;
    let request = client.lock("l").limit(2).ttl(Duration::from_secs(3));
    let younger = request.acquire().await.unwrap();
    let first_deadline = younger.deadline();
    wait_for("a renewal", SOON, async || {
        let is_renewed = younger.deadline() > first_deadline;
        is_renewed.then_some(()).ok_or(format!("{younger:?}"))
    })
    .await;
    younger.release().await.unwrap();
}

#[tokio::test]
async fn both_of_two_nested_grants_of_one_lock_fence_a_write() {
    let cluster = Cluster::single().await;
    let client = Conclave::new(&cluster[0].http_address()).unwrap();
    let outer = hold(&client, "outer", 2).await;
    let inner = hold(outer.fenced(), "inner", 2).await;
    let line = format!(
        "put a 1 --outer-guards {} --guard {}",
        outer.guard(),
        inner.guard()
    );
    inner.put("a", "1").send().await.unwrap();
    command(&cluster, &line, 0).await;
    client.break_grant("l", outer.token()).send().await.unwrap();
    let refusal = inner.put("a", "2").send().await.unwrap_err();
    assert!(refusal.to_string().contains("outer lock"), "{refusal}");
    command(&cluster, &line, 1).await;
}

#[tokio::test]
async fn a_lock_inside_itself_is_tried_once_and_never_queues() {
    let cluster = Cluster::single().await;
    let client = Conclave::new(&cluster[0].http_address()).unwrap();
    let outer = hold(&client, "outer", 1_000).await;
    let inside = async |flags: &str, status| {
        let line = format!("lock l --guard {} {flags} -- true", outer.guard());
        let exit = command(&cluster, &line, status).await;
        assert_eq!(
            exit.stderr.contains("surrounding"),
            status == 75,
            "{exit:?}"
        );
    };
    inside("--shared", 0).await;
    inside("--limit 1", 75).await;
    inside("--wait 1h", 75).await;
    let nested = timeout(SOON, outer.fenced().lock("l").acquire()).await;
    assert_eq!(nested.unwrap().unwrap_err().code(), Some("lock_held"));

    // The same name under another token, as after a loss or in another cluster, is no reason to give up.
    let writer = tokio::spawn(client.guarded("l;token=1").lock("l").acquire());
    wait_for("one queued writer", SOON, async || {
        let queue = waiting(&cluster[0], "l").await;
        (queue.len() == 1).then_some(()).ok_or(format!("{queue:?}"))
    })
    .await;
    inside("--shared", 75).await;
    outer.release().await.unwrap();
    timeout(SOON, writer).await.unwrap().unwrap().unwrap();
}
