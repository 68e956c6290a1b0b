//! The rows of `--growth`. Their names have the usual size, which `scale` multiplies.

use std::time::Duration;

use conclave_tests::etcd::messages::{
    AnyResponse, GrantRequest, IdRequest, KeepAliveResponse, WatchResponse, create_watch, frame,
};
use conclave_tests::load::fleet::{FleetApi, FleetStream};

use super::Costs;
use super::subject::{PAGE_KEYS, Subject, VALUE_BYTES};

/// Each quiet SSE stream sends one progress message in this time. They count as cost of the puts.
const PUT_SECONDS: u64 = 5;
/// The time of a single delete varies widely, so a row is the mean of this many.
const DELETE_ROUNDS: u32 = 5;

fn names(folder: &str, count: usize, ending: &str) -> Vec<String> {
    (0..count)
        .map(|n| format!("{folder}{n:06}{ending}"))
        .collect()
}

async fn pages(subject: &Subject, keys: &[String], revision: Option<u64>) -> f64 {
    let read = async || {
        for page in keys.chunks(PAGE_KEYS) {
            subject.page("k/", &page[0], revision).await;
        }
    };
    subject.cost(1, read).await
}

pub(super) async fn listings(subject: &Subject, scale: usize) -> Costs {
    let keys = names("k/", 20_000 * scale, "");
    subject.grpc.load(&keys, 100, VALUE_BYTES).await;
    let count = async || assert_eq!(subject.count("k/").await, Some(keys.len() as u64));
    vec![
        (
            "all pages of 500; 20,000 keys",
            pages(subject, &keys, None).await,
        ),
        ("a count; 20,000 keys", subject.cost(1, count).await),
    ]
}

pub(super) async fn history(subject: &Subject, scale: usize) -> Costs {
    let (keys, quiet) = (names("k/", 20_000, ""), ["quiet/k".to_owned()]);
    subject.grpc.load(&keys, 100, VALUE_BYTES).await;
    let past = subject.grpc.put_all(&quiet, VALUE_BYTES).await;
    let change = async |keys: &[String]| {
        let scattered = (0..10_000 * scale).map(|n| keys[n * 7_919 % keys.len()].clone());
        subject
            .grpc
            .load(&Vec::from_iter(scattered), 10, VALUE_BYTES)
            .await
    };
    change(&names("other/", 5_000, "")).await;
    let last = subject.grpc.put_all(&quiet, VALUE_BYTES).await;
    let resume = async || {
        let mut streams = Vec::new();
        for _ in 0..50 {
            streams.push(subject.api.watch("quiet/", Some(past)).await);
        }
        for mut stream in streams {
            assert_eq!(stream.revisions(1).await, [last]);
        }
    };
    let mut costs = vec![
        (
            "one key, 10,000 changes back",
            subject
                .cost(1, async || subject.get_at("quiet/k", past).await)
                .await,
        ),
        (
            "40 pages, 10,000 changes of other keys back",
            pages(subject, &keys, Some(past)).await,
        ),
        (
            "one of 50 resumed streams, 10,000 changes back",
            subject.cost(1, resume).await / 50.0,
        ),
    ];
    change(&keys).await;
    costs.push((
        "40 pages, 10,000 changes of their keys back",
        pages(subject, &keys, Some(last)).await,
    ));
    costs
}

/// Watches all names in one gRPC stream. An SSE stream takes 32 prefixes at most.
async fn shared_streams(subject: &Subject, names: &[String]) -> Vec<(FleetStream, usize)> {
    if let FleetApi::Native(address) = &subject.api {
        let mut streams = Vec::new();
        for names in names.chunks(32) {
            streams.push((FleetStream::native(address, names, None).await, names.len()));
        }
        return streams;
    }
    let mut stream = subject.grpc.open("Watch/Watch");
    stream.send(
        names
            .iter()
            .flat_map(|name| create_watch(name, 0, 0))
            .collect(),
    );
    for _ in names {
        assert!(stream.next::<WatchResponse>().await.created);
    }
    vec![(FleetStream::Grpc(Box::new(stream)), names.len())]
}

/// Returns the mean cost of deleting `keys` at once, until all watches have their event.
async fn delete_cost(
    subject: &Subject,
    keys: &[String],
    mut streams: Vec<(FleetStream, usize)>,
) -> f64 {
    let mut total = 0.0;
    for round in 0..DELETE_ROUNDS {
        if round > 0 {
            subject.grpc.load(keys, 100, VALUE_BYTES).await;
            read_one_event_per_watch(&mut streams).await;
        }
        let delete = async || {
            subject.delete("w/").await;
            read_one_event_per_watch(&mut streams).await;
        };
        total += subject.cost(0, delete).await;
    }
    total / f64::from(DELETE_ROUNDS)
}

async fn read_one_event_per_watch(streams: &mut [(FleetStream, usize)]) {
    for (stream, watches) in streams {
        stream.revisions(*watches).await;
    }
}

/// Returns the watched keys, and the folder of each.
fn watched_names(scale: usize) -> [Vec<String>; 2] {
    ["/k", "/"].map(|ending| names("w/", 1_000 * scale, ending))
}

pub(super) async fn watched_puts(subject: &Subject, scale: usize) -> Costs {
    let put = async || {
        subject
            .cost(PUT_SECONDS, async || subject.put().await)
            .await
    };
    let [keys, folders] = watched_names(scale);
    let mut costs = vec![("a put, no watch", put().await)];
    subject.grpc.load(&keys, 100, VALUE_BYTES).await;
    for (names, row) in [
        (&keys, "a put; 1,000 key watches"),
        (&folders, "a put; 1,000 prefix watches"),
    ] {
        let _streams = shared_streams(subject, names).await;
        costs.push((row, put().await));
    }
    let (first, rest) = folders.split_at(200 * scale);
    let _first = subject.api.watch_each(first).await;
    costs.push(("a put; 200 streams", put().await));
    let _rest = subject.api.watch_each(rest).await;
    costs.push(("a put; 1,000 streams", put().await));
    costs
}

pub(super) async fn watched_deletes(subject: &Subject, scale: usize) -> Costs {
    let [keys, folders] = watched_names(scale);
    let mut costs = Costs::new();
    for (names, row) in [
        (&keys, "one delete; 1,000 key watches"),
        (&folders, "one delete; 1,000 prefix watches"),
    ] {
        subject.grpc.load(&keys, 100, VALUE_BYTES).await;
        let streams = shared_streams(subject, names).await;
        costs.push((row, delete_cost(subject, &keys, streams).await));
    }
    subject.grpc.load(&keys, 100, VALUE_BYTES).await;
    let streams = subject.api.watch_each(&folders).await;
    let streams = streams.into_iter().map(|it| (it, 1)).collect();
    let cost = delete_cost(subject, &keys, streams).await;
    costs.push(("one delete; 1,000 streams", cost));
    costs
}

/// Renews each lease every 3.3 s, as etcd's Go client does with a TTL of 10 s.
pub(super) async fn leases(subject: &Subject, scale: usize) -> Costs {
    if matches!(subject.api, FleetApi::Native(_)) {
        return Costs::new();
    }
    let ids = Vec::from_iter(1..=1_000 * scale as i64);
    for ids in ids.chunks(250) {
        let grant = |&id| {
            subject
                .grpc
                .begin("Lease/LeaseGrant", &GrantRequest { ttl: 60, id })
        };
        for call in Vec::from_iter(ids.iter().map(grant)) {
            call.only::<AnyResponse>().await;
        }
    }
    let mut stream = subject.grpc.open("Lease/LeaseKeepAlive");
    let renew = async || {
        let mut ticks = tokio::time::interval(Duration::from_secs(20) / 30);
        for ids in ids.chunks(ids.len() / 5).cycle().take(30) {
            ticks.tick().await;
            ids.iter()
                .for_each(|&id| stream.send(frame(&IdRequest { id })));
            for &id in ids {
                assert_eq!(KeepAliveResponse { id, ttl: 60 }, stream.next().await);
            }
        }
    };
    vec![(
        "20 s of renewals; 1,000 leases",
        subject.cost(0, renew).await,
    )]
}
