//! Rollbacks after random writes, and beside concurrent writers.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use conclave_client::{Conclave, Record, StreamExt as _, Update};
use conclave_tests::Random;
use conclave_tests::api::leases::{HOUR_MS, grant};
use conclave_tests::{Cluster, settings};
use serde_json::{Value, json};

use super::{client, write};

const KEYS: [&[u8]; 9] = [
    b"a", b"a/", b"a/1", b"a/2", b"a/b/1", b"a/b/2", b"a/\xff", b"a0", b"/b",
];

/// A value, its type, whether it has a TTL, and whether it has a lease.
type ListedValue = (Vec<u8>, String, bool, bool);
type ListedKeys = BTreeMap<Vec<u8>, ListedValue>;
/// One key at the target of a rollback, and now.
type KeySides = [Option<(Vec<u8>, ListedValue)>; 2];

fn entry(record: Record) -> (Vec<u8>, ListedValue) {
    let (has_ttl, is_leased) = (record.ttl.is_some(), record.lease.is_some());
    (
        record.key_bytes().to_vec(),
        (record.value.into(), record.content_type, has_ttl, is_leased),
    )
}

/// A diff does not tell a TTL from a lease.
fn is_in_diff(sides: &KeySides) -> bool {
    let [one, other] = sides.each_ref().map(|side| {
        let (_, (value, kind, has_ttl, is_leased)) = side.as_ref()?;
        Some((value, kind, *has_ttl || *is_leased))
    });
    one != other
}

/// Returns the keys after a rollback, those that differ, and the number of skipped ones.
fn modelled(now: &ListedKeys, then: &ListedKeys, prefix: &str) -> (ListedKeys, Vec<KeySides>, u64) {
    let (mut expected, mut differences, mut skipped) = (now.clone(), BTreeMap::new(), 0);
    for key in KEYS
        .into_iter()
        .filter(|key| key.starts_with(prefix.as_bytes()) && then.get(*key) != now.get(*key))
    {
        let sides = [then, now].map(|keys| keys.get(key).map(|it| (key.to_vec(), it.clone())));
        if sides
            .iter()
            .flatten()
            .any(|(_, (.., is_leased))| *is_leased)
        {
            skipped += 1;
        } else {
            expected.remove(key);
            expected.extend(sides[0].clone());
        }
        differences.insert(key, sides);
    }
    (expected, differences.into_values().collect(), skipped)
}

async fn listed(client: &Conclave) -> (u64, ListedKeys) {
    let page = client
        .list("")
        .next_page()
        .await
        .expect("a listing")
        .expect("a page");
    (page.revision, page.records.into_iter().map(entry).collect())
}

fn random_transaction(random: &mut Random, lease: &str) -> String {
    let operations = KEYS.iter().filter_map(|key| {
        let key = BASE64_STANDARD.encode(key);
        // The large value makes the history store pages on disk.
        let value = BASE64_STANDARD.encode(random.pick::<[u8]>(&[b"", b"1", b"2", b"\xfe\0", &[b'x'; 3_000]]));
        let mut put = json!({"op": "put", "key_base64": key, "value_base64": value, "content_type": random.pick(&["a/a", "b/b"])});
        match random.below(30) {
            0 => put["ttl_ms"] = json!(HOUR_MS),
            1 => put["lease"] = json!(lease),
            2..6 => return Some(json!({"op": "delete", "key_base64": key})),
            6..14 => {}
            _ => return None,
        }
        Some(put)
    });
    json!({"then": Value::from_iter(operations)}).to_string()
}

#[tokio::test]
async fn a_rollback_gives_the_earlier_listing_and_can_be_taken_back() {
    let mut cluster = Cluster::single().await;
    let (client, lease) = (client(&cluster[0]), grant(&cluster[0], HOUR_MS).await);
    let (mut random, mut past) = (Random::new(settings::seed()), vec![listed(&client).await]);
    for round in 1..settings::by_tier(60, 3_000) {
        if round % 400 == 30 {
            cluster[0]
                .post("/api/cluster/snapshot", "")
                .await
                .expect_status(200);
            cluster.restart_all().await;
        }
        client
            .transaction(random_transaction(&mut random, &lease))
            .send()
            .await
            .unwrap();
        let (now, before) = listed(&client).await;
        let ((to, then), prefix) = (
            &past[random.below(past.len())],
            random.pick(&["a/", "a/b/", "a", ""]),
        );
        let (expected, differences, skipped) = modelled(&before, then, prefix);
        let diff = client
            .diff(prefix, *to)
            .next_page()
            .await
            .unwrap()
            .unwrap()
            .keys;
        let diff = diff
            .into_iter()
            .map(|it| [it.before.map(entry), it.after.map(entry)]);
        assert!(
            diff.eq(differences.into_iter().filter(is_in_diff)),
            "round {round}"
        );
        let done = client
            .rollback(prefix, *to)
            .all()
            .allow_empty()
            .send()
            .await
            .unwrap();
        // A listing does not show whether two TTLs have the same deadline.
        let may_renew = before.values().any(|(_, _, has_ttl, _)| *has_ttl);
        assert_eq!(
            (done.summary.skipped, done.revision > now),
            (skipped, done.written)
        );
        assert!(done.written == (expected != before) || (done.written && may_renew));
        past.extend([(now, before.clone()), (done.revision, expected)]);
        assert!(past.last() == Some(&listed(&client).await), "round {round}");
        if done.written && !random.one_in(3) {
            client
                .rollback_revision(done.revision)
                .send()
                .await
                .unwrap();
            assert!(listed(&client).await.1 == before, "round {round}");
        }
    }
}

/// Writers give three keys one value. A rollback may replace only the revision that it has seen.
#[tokio::test]
async fn a_rollback_beside_writers_overwrites_no_newer_change_and_is_one_revision() {
    let cluster = Cluster::builder().nodes(2).start().await;
    let client = client(&cluster[1]);
    let set = async |n: usize| write(&cluster[0], &format!("a/1={n} a/2={n} a/3={n}")).await;
    let first = set(0).await;
    let (mut random, mut replaced, mut refused) =
        (Random::new(settings::seed()), BTreeMap::new(), 0);
    for round in 1..settings::by_tier(40, 1_000) {
        let last = set(2 * round).await;
        let (rollback, seen) = match random.below(3) {
            0 => (client.rollback("a/", first), None),
            1 => (client.rollback("a/", first).seen(last), Some(last)),
            _ => (client.rollback_revision(last), Some(last)),
        };
        // The first round forces a conflict, and the second has none.
        if round == 1 {
            set(3).await;
            refused += usize::from(client.rollback_revision(last).send().await.is_err());
        }
        let writer = async {
            for _ in 0..random.below(8) {
                listed(&client).await;
            }
            if round > 2 && !random.one_in(4) {
                set(2 * round + 1).await;
            }
        };
        match tokio::join!(rollback.send(), writer).0 {
            Ok(done) => drop(replaced.insert(done.revision, seen.or(done.seen))),
            Err(error) if error.code() == Some("condition_failed") => refused += 1,
            Err(error) => panic!("{error}"),
        }
    }
    assert!(refused > 0 && !replaced.is_empty(), "{refused} refused");
    let (last, mut previous) = (set(1).await, first);
    let mut revisions = client.watch("a/").resume(first).chunks(3);
    while previous < last {
        let updates = tokio::time::timeout(Duration::from_secs(20), revisions.next())
            .await
            .unwrap()
            .unwrap();
        let changes = Vec::from_iter(updates.into_iter().map(|update| match update.unwrap() {
            Update::Change(change) => (change.revision, change.record.unwrap().value),
            other => panic!("{other:?}"),
        }));
        assert_eq!(changes, vec![changes[0].clone(); 3]);
        assert_eq!(
            replaced.remove(&changes[0].0).flatten().unwrap_or(previous),
            previous
        );
        previous = changes[0].0;
    }
    assert!(replaced.is_empty());
}
