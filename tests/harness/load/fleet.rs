//! Many change streams on either API, each on a connection of its own.

use std::time::Duration;

use crate::api::watch::is_change;
use crate::etcd::messages::{WatchResponse, create_watch};
use crate::etcd::{GrpcClient, GrpcStream};
use crate::sse::{EventStream, Subscription};

const EVENT_TIMEOUT: Duration = Duration::from_secs(60);

/// An API and its `host:port`.
#[derive(Debug, Clone)]
pub enum FleetApi {
    Grpc(String),
    Native(String),
}

#[derive(Debug)]
pub enum FleetStream {
    Grpc(Box<GrpcStream>),
    Native(Box<EventStream>),
}

impl FleetApi {
    /// Watches a folder or a key, after a revision or from now on.
    pub async fn watch(&self, name: &str, after: Option<u64>) -> FleetStream {
        match self {
            Self::Grpc(address) => {
                let mut stream = GrpcClient::connect(address).await.open("Watch/Watch");
                stream.send(create_watch(name, 0, after.map_or(0, |after| after + 1)));
                assert!(stream.next::<WatchResponse>().await.created);
                FleetStream::Grpc(Box::new(stream))
            }
            Self::Native(address) => FleetStream::native(address, &[name.to_owned()], after).await,
        }
    }

    /// Opens a stream for each name, one after the other.
    pub async fn watch_each(&self, names: &[String]) -> Vec<FleetStream> {
        let mut streams = Vec::new();
        for name in names {
            streams.push(self.watch(name, None).await);
        }
        streams
    }
}

impl FleetStream {
    pub async fn native(address: &str, prefixes: &[String], after: Option<u64>) -> Self {
        let wanted = prefixes
            .iter()
            .fold(Subscription::all(), |all, it| all.prefix(it));
        let request = after.map_or(wanted.request(), |after| wanted.since(after));
        let mut stream = EventStream::expect_open(address, &request).await;
        stream.expect("hello", EVENT_TIMEOUT).await;
        Self::Native(Box::new(stream))
    }

    /// Reads at least `count` changes, and returns their revisions.
    pub async fn revisions(&mut self, count: usize) -> Vec<u64> {
        let mut revisions = Vec::new();
        while revisions.len() < count {
            match self {
                Self::Grpc(stream) => {
                    let response: WatchResponse = stream.next().await;
                    assert!(!response.canceled, "{response:?}");
                    revisions.extend(
                        response
                            .events
                            .into_iter()
                            .filter_map(|it| Some(it.kv?.mod_revision)),
                    );
                }
                Self::Native(stream) => {
                    let events = stream
                        .expect_until("a change", EVENT_TIMEOUT, is_change)
                        .await;
                    revisions.extend(events.last().and_then(|it| it.json()["revision"].as_u64()));
                }
            }
        }
        revisions
    }
}
