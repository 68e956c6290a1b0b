//! A program written for version 0.9.0 of `conclave-client`. With its modules, it uses every public
//! item and names every type, so it does not compile after an incompatible change. Add to it, but
//! change no line.

use std::fmt::{Debug, Display};
use std::future::{pending, ready};
use std::hash::Hash;
use std::time::Duration;

use bytes::Bytes;
use conclave_client::{
    Acquire, Builder, Change, ChangeKind, Conclave, Error, ErrorKind, Get, Grant, Held, HeldLease,
    Lease, LeaseListing, Listing, Page, Queued, ReadLevel, Record, Request, Response, Result,
    State, StreamExt, Update, Watch, WriteRequest, Written,
};
use conclave_tests::Cluster;
use serde_json::{Value, json};

const MINUTE: Duration = Duration::from_secs(60);

/// Requires that each type has the traits.
macro_rules! implement {
    ([$($bounds:tt)+]: $($name:ty),+) => {
        const _: () = {
            const fn check<T: $($bounds)+ + Debug + Send + Unpin + 'static>() {}
            $(check::<$name>();)+
        };
    };
}

mod v0_8_folders;
mod v0_8_grants;
mod v0_8_status;
mod v0_9_items;

implement!([Clone + Eq + Sync]: Change, Lease, Page, Queued, Record, State, Update, Written);
implement!([Copy + Eq + Sync]: ChangeKind, ErrorKind, ReadLevel);
implement!([Clone + Sync]: Conclave, Error, Request);
implement!([Sync]: Builder, Get, Grant, Held, HeldLease, LeaseListing, Listing, Response, WriteRequest);
implement!([Sized]: Acquire);
implement!([Display]: ChangeKind, ReadLevel);
implement!([Default + Hash]: ReadLevel);
implement!([std::error::Error]: Error);
implement!([StreamExt<Item = std::result::Result<Update, Error>>]: Watch);

#[tokio::test]
async fn a_program_for_the_released_client_crate_compiles_and_runs() {
    let cluster = Cluster::single().await;
    let address = cluster[0].http_address();
    // Spawning requires that every future of the crate is `Send`.
    let program = tokio::spawn(async move {
        let client = connect(&address)?;
        keys(&client).await?;
        listings(&client).await?;
        watches(&client).await?;
        locks(&client).await?;
        leases(&client).await?;
        requests(&client).await
    });
    let ended = tokio::time::timeout(MINUTE, program).await;
    ended
        .expect("in time")
        .expect("no panic")
        .expect("no error");
}

fn connect(address: &str) -> Result<Conclave> {
    let addresses: Vec<String> = Conclave::new(address)?.addresses();
    assert_eq!(addresses.len(), 1);
    let secured: Builder = Conclave::builder(address).token("t").certificates("no PEM");
    assert_eq!(
        secured.build().expect_err("no PEM").kind(),
        ErrorKind::Invalid
    );
    let levels: [ReadLevel; 3] = ReadLevel::ALL;
    for level in levels {
        let name: &'static str = match level {
            ReadLevel::Stale | ReadLevel::Default | ReadLevel::Consistent => level.as_str(),
        };
        assert_eq!(name.parse(), Ok(level));
        assert_eq!(serde_json::from_value(json!(level)).ok(), Some(level));
    }
    Conclave::builder(address)
        .timeout(MINUTE)
        .level(ReadLevel::Consistent)
        .label("program")
        .direct()
        .on_retry(|_error: &Error| {})
        .build()
}

async fn keys(client: &Conclave) -> Result<()> {
    let put: WriteRequest = client.put("a", "1").create().id("once");
    let first: Written = put.ttl(MINUTE).content_type("text/csv").send().await?;
    let (revision, _, _, _): (u64, bool, Option<u64>, String) =
        (first.revision, first.succeeded, first.count, first.json);
    let get: Get = client
        .get("a")
        .level(ReadLevel::Stale)
        .min_revision(revision);
    let record: Record = get.await?.expect("a record");
    let _: [String; 3] = [record.key, record.content_type, record.json];
    let numbers = [
        record.size,
        record.version,
        record.create_revision,
        record.mod_revision,
    ];
    assert_eq!(numbers, [1, 1, revision, revision]);
    let _: (Bytes, Option<Duration>, Option<u64>) = (record.value, record.ttl, record.lease);

    client
        .put("a", vec![b'2'])
        .if_revision(revision)
        .send()
        .await?;
    let earlier: Option<Record> = client.get("a").revision(revision).await?;
    assert_eq!(earlier.expect("a record").value, "1");
    client.get("a").at("yesterday").await.expect_err("no time");
    client.restore("a", revision).send().await?;

    let error: Error = client
        .put("a", Bytes::new())
        .create()
        .send()
        .await
        .expect_err("it exists");
    assert_eq!(
        (error.kind(), error.status()),
        (ErrorKind::Refused, Some(412_u16))
    );
    let _: [Option<&str>; 3] = [error.code(), error.json(), error.request_id()];
    let _: [ErrorKind; 3] = [
        ErrorKind::Unavailable,
        ErrorKind::OutcomeUnknown,
        ErrorKind::Denied,
    ];

    let transaction = json!({"then": [{"op": "put", "key": "dir/b", "value": "1"}]});
    assert!(
        client
            .transaction(transaction.to_string())
            .send()
            .await?
            .succeeded
    );
    assert_eq!(
        client.delete_prefix("dir/").dry_run().send().await?.count,
        Some(1)
    );
    Ok(())
}

async fn listings(client: &Conclave) -> Result<()> {
    let mut listing: Listing = client.list("").folders().without_values();
    let page: Page = listing.next_page().await?.expect("a page");
    let (_, records, folders): (u64, Vec<Record>, Vec<String>) =
        (page.revision, page.records, page.folders);
    assert_eq!((records.len(), folders), (1, vec!["dir/".to_owned()]));
    assert_eq!(client.count("").await?, 2_u64);
    Ok(())
}

async fn watches(client: &Conclave) -> Result<()> {
    let mut watch: Watch = client.watch("a").and("dir/").with_state();
    let Some(Update::Reset(state)) = watch.next().await.transpose()? else {
        panic!("no state");
    };
    let State {
        revision, records, ..
    } = state;
    assert_eq!(Vec::<Record>::len(&records), 2);
    let deleted = client.delete("a").send().await?;
    let mut watch = client
        .watch("a")
        .resume(revision)
        .with_progress()
        .without_values();
    let change: Box<Change> = loop {
        match watch.next().await.transpose()? {
            Some(Update::Change(change)) => break change,
            Some(Update::Progress(reached)) => assert!(reached < deleted.revision),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(
        (change.kind, change.revision),
        (ChangeKind::Delete, deleted.revision)
    );
    let _: (String, Option<Record>, String) = (change.key, change.record, change.json);
    let _: [ChangeKind; 2] = [ChangeKind::Put, ChangeKind::Expire];
    Ok(())
}

async fn locks(client: &Conclave) -> Result<()> {
    let acquire: Acquire = client.lock("l").ttl(MINUTE).owner("me").wait(MINUTE);
    let held: Held = acquire.acquire().await?;
    let (_, guard, fenced): (u64, &str, &Conclave) = (held.token(), held.guard(), held.fenced());
    let guarded: Conclave = client.guarded(guard);
    held.put("report", "1").send().await?;
    fenced.delete("report").send().await?;
    assert!(held.time_left() <= MINUTE);
    tokio::select! {
        () = held.lost() => panic!("the lock was lost"),
        () = held.expiring(MINUTE) => {}
    }
    let mut positions: Vec<(Option<String>, u64)> = Vec::new();
    let note = move |queued: &Queued| positions.push((queued.holder.clone(), queued.position));
    let waiter = client.lock("l").on_queued(note);
    let cancelled: Option<Held> = waiter.acquire_unless(ready(())).await?;
    assert!(cancelled.is_none());
    let () = held.release().await?;
    guarded.put("report", "2").send().await.expect_err("fenced");
    let _held = client.lock("broken").acquire_unless(pending()).await?;
    client.break_lock("broken").send().await?;
    Ok(())
}

async fn leases(client: &Conclave) -> Result<()> {
    let grant: Grant = client.grant_lease(MINUTE).with_id(7_u64);
    let id: u64 = grant.send().await?;
    client.put("leased", "1").lease(id).send().await?;
    assert_eq!(client.renew_lease(id).await?, MINUTE);
    let lease: Lease = client.lease(id).await?.expect("a lease");
    assert_eq!(
        (lease.id, lease.granted_ttl, lease.key_count),
        (id, MINUTE, 1_u64)
    );
    assert_eq!(lease.keys, Some(vec!["leased".to_owned()]));
    let _: (Duration, Option<String>, String) = (lease.ttl, lease.owner, lease.json);
    let mut listing: LeaseListing = client.leases();
    let page: Vec<Lease> = listing.next_page().await?.expect("a page");
    assert_eq!(page.len(), 1);
    assert_eq!(client.revoke_lease(id).send().await?.count, Some(1));

    let held: HeldLease = client.hold_lease(MINUTE).await?;
    held.put("leased", "2").send().await?;
    assert_eq!(
        client.get("leased").await?.and_then(|it| it.lease),
        Some(held.id())
    );
    assert!(held.time_left() <= MINUTE);
    tokio::select! {
        () = held.lost() => panic!("the lease was lost"),
        () = held.expiring(MINUTE) => {}
    }
    held.revoke().await
}

async fn requests(client: &Conclave) -> Result<()> {
    let request: Request = client.request("PUT", "/api/keys/raw").query("prev", true);
    let request = request
        .header("content-type", "text/csv")
        .body("1")
        .timeout(MINUTE);
    let response: Response = Request::send(&request).await?;
    let _: (Option<&str>, &Bytes) = (response.header("etag"), response.body());
    assert!(response.json::<Value>()?["revision"].is_u64());
    let mut response = client
        .request("GET", "/api/keys/raw")
        .download()
        .send()
        .await?;
    assert_eq!(response.chunk().await?, Some(Bytes::from("1")));
    Ok(())
}
